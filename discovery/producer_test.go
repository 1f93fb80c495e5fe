package discovery_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/discovery/discoverytest"
	nsq "github.com/nsqio/go-nsq"
)

// TestPublishAsync: the result comes with its arguments, whichever nsqd lookupd names meanwhile.
func TestPublishAsync(t *testing.T) {
	lookupd := discoverytest.NewServer()
	defer lookupd.Close()
	p, err := discovery.NewProducer(nsq.NewConfig(), lookupd.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop()
	done := make(chan *nsq.ProducerTransaction)
	if err := p.PublishAsync("orders", []byte("one"), done, "first", 1); err != nil {
		t.Fatal(err)
	}
	if err := p.PublishAsync("no topic", []byte("one"), done); !errors.Is(err, discovery.ErrInvalid) {
		t.Errorf("a bad topic: %v", err)
	}
	lookupd.Set("payments", nsqdThatAgrees(t)) // publishers use each nsqd
	select {
	case d := <-done:
		if d.Error != nil || len(d.Args) != 2 || d.Args[0] != "first" {
			t.Errorf("%+v", d)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("no result")
	}
	if err := p.Ping(); err != nil {
		t.Error(err)
	}
}

// TestStopWaitsForAsyncMessages: as go-nsq's own does.
func TestStopWaitsForAsyncMessages(t *testing.T) {
	nsqd := newNSQD(t, nil)
	p := producerOf(t, nsqd.address)
	if err := p.Publish("orders", []byte("first")); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		if err := p.PublishAsync("orders", []byte("x"), nil); err != nil {
			t.Fatal(err)
		}
	}
	p.Stop()
	if n := len(nsqd.received()); n != 101 {
		t.Errorf("%d of 101 messages have arrived", n)
	}
}

// TestBodyMayBeUsedAgain: an attempt outlives its call, and sends what the message was.
func TestBodyMayBeUsedAgain(t *testing.T) {
	hangs := make(chan struct{})
	nsqd := newNSQD(t, func() { <-hangs })
	p := producerOf(t, nsqd.address)
	defer p.Stop()
	ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel()
	body := []byte("orders 1")
	if err := p.PublishContext(ctx, "orders", body); err == nil {
		t.Fatal("published to an nsqd that hangs")
	}
	copy(body, "next one")
	close(hangs)
	for deadline := time.Now().Add(time.Minute); len(nsqd.received()) == 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the attempt has not gone on")
		}
	}
	if got := nsqd.received()[0]; got != "orders 1" {
		t.Errorf("%q arrived, which nobody published", got)
	}
}

// producerOf publishes to one nsqd.
func producerOf(t *testing.T, nsqd string) *discovery.Producer {
	t.Helper()
	lookupd := discoverytest.NewServer()
	t.Cleanup(lookupd.Close)
	lookupd.Set("orders", nsqd)
	p, err := discovery.NewProducer(nsq.NewConfig(), lookupd.URL)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func nsqdThatAgrees(t *testing.T) (address string) { return newNSQD(t, nil).address }

// fakeNSQD answers OK to each command.
type fakeNSQD struct {
	address string
	mu      sync.Mutex
	bodies  []string
	// authFails makes the nsqd refuse each PUB, as one does that cannot reach its auth server.
	authFails atomic.Bool
}

func (n *fakeNSQD) received() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.bodies)
}

// newNSQD starts one that calls identify, unless nil, before it answers IDENTIFY.
func newNSQD(t *testing.T, identify func()) *fakeNSQD {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	n := &fakeNSQD{address: listener.Addr().String()}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				n.serve(conn, identify)
			}()
		}
	}()
	return n
}

func (n *fakeNSQD) serve(conn net.Conn, identify func()) {
	in := bufio.NewReader(conn)
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		command := strings.TrimSpace(line)
		if command == "V2" || command == "NOP" {
			continue
		}
		size := make([]byte, 4)
		if _, err := io.ReadFull(in, size); err != nil {
			return
		}
		body := make([]byte, int(size[2])<<8|int(size[3]))
		if _, err := io.ReadFull(in, body); err != nil {
			return
		}
		if strings.HasPrefix(command, "PUB ") {
			if n.authFails.Load() {
				_, _ = conn.Write(frame(nsq.FrameTypeError, "E_AUTH_FAILED AUTH failed"))
				continue
			}
			n.mu.Lock()
			n.bodies = append(n.bodies, string(body))
			n.mu.Unlock()
		} else if identify != nil {
			identify()
		}
		_, _ = conn.Write(frame(nsq.FrameTypeResponse, "OK"))
	}
}
