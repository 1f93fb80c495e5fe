package discovery_test

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// fakeNSQD injects faults at exact points of the protocol. The tests with real nsqds are in the module test, because
// this module must not depend on nsqd.
type fakeNSQD struct {
	address string

	mu       sync.Mutex
	hook     func(topic string) (reason string)
	bodies   []string
	lines    []string // lines has the first line of the command of each body.
	attempts int      // attempts counts the PUBs, including those that have failed.
	open     int      // open counts the connections.
}

func nsqdThatAgrees(t *testing.T) (address string) { return newNSQD(t, nil).address }

// newNSQD starts an nsqd that calls identify, unless that is nil, before it responds to IDENTIFY.
func newNSQD(t *testing.T, identify func()) *fakeNSQD {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	n := &fakeNSQD{address: listener.Addr().String()}
	n.failWith("")
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go n.serve(conn, identify)
		}
	}()
	return n
}

// newNSQDs starts healthy nsqds, and also returns their addresses.
func newNSQDs(t *testing.T, count int) (nsqds []*fakeNSQD, addresses []string) {
	t.Helper()
	for range count {
		n := newNSQD(t, nil)
		nsqds, addresses = append(nsqds, n), append(addresses, n.address)
	}
	return nsqds, addresses
}

// onPublish sets a function that runs before the body of each PUB is read. If that returns a reason, the nsqd sends
// it as an error and closes the connection.
func (n *fakeNSQD) onPublish(hook func(topic string) (reason string)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hook = hook
}

// failWith makes each PUB fail, or succeed if the reason is empty.
func (n *fakeNSQD) failWith(reason string) { n.onPublish(func(string) string { return reason }) }

// refuseTopic makes each PUB fail whose topic is this one.
func (n *fakeNSQD) refuseTopic(refused, reason string) {
	n.onPublish(func(topic string) string {
		if topic == refused {
			return reason
		}
		return ""
	})
}

func (n *fakeNSQD) received() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.bodies)
}

// commands returns the first line and the body of each command that has succeeded.
func (n *fakeNSQD) commands() (commands []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, line := range n.lines {
		commands = append(commands, line+n.bodies[i])
	}
	return commands
}

func (n *fakeNSQD) attemptCount() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.attempts
}

func (n *fakeNSQD) connectionCount() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.open
}

func (n *fakeNSQD) countConnection(delta int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.open += delta
}

func (n *fakeNSQD) serve(conn net.Conn, identify func()) {
	n.countConnection(1)
	defer n.countConnection(-1)
	defer conn.Close()
	in := bufio.NewReader(conn)
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		command, _, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch command {
		case "NOP":
			continue
		case "V2IDENTIFY":
			_, err = readBody(in)
			if identify != nil {
				identify()
			}
			go sendHeartbeats(conn)
		case "PUB", "MPUB", "DPUB":
			err = n.publish(in, line)
		}
		if err != nil {
			_, _ = conn.Write(frame(nsq.FrameTypeError, err.Error()))
			// Closing with unread input would reset the connection, which can lose responses and cause duplicates.
			_ = conn.(*net.TCPConn).CloseWrite()
			_, _ = io.Copy(io.Discard, in)
			return
		}
		_, _ = conn.Write(frame(nsq.FrameTypeResponse, "OK"))
	}
}

func (n *fakeNSQD) publish(in io.Reader, line string) error {
	topic := strings.Fields(line)[1]
	n.mu.Lock()
	n.attempts++
	hook := n.hook
	n.mu.Unlock()
	if reason := hook(topic); reason != "" {
		return nsq.ErrProtocol{Reason: reason}
	}
	body, err := readBody(in)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lines, n.bodies = append(n.lines, line), append(n.bodies, body)
	return nil
}

func readBody(in io.Reader) (string, error) {
	var size uint32
	if err := binary.Read(in, binary.BigEndian, &size); err != nil {
		return "", err
	}
	body := make([]byte, size)
	_, err := io.ReadFull(in, body)
	return string(body), err
}

// sendHeartbeats runs until the connection is closed. As in nsqd, a PUB that hangs does not stop it.
func sendHeartbeats(conn net.Conn) {
	for {
		time.Sleep(2 * time.Second)
		if _, err := conn.Write(frame(nsq.FrameTypeResponse, "_heartbeat_")); err != nil {
			return
		}
	}
}

// hang returns a function that blocks until resume is called, or the test ends.
func hang(t *testing.T) (block, resume func()) {
	resumed := make(chan struct{})
	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)
	return func() { <-resumed }, resume
}

// eventually polls a condition, and fails the test if that does not hold within a minute.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}
