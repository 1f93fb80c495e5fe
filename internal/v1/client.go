// Package v1 is the client's side of the V1 protocol, which nsqds speak with
// lookupd: simulated producers, probes and tests use it. It sends what it is given,
// right or wrong, and keeps no session alive by itself.
package v1

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

const maxAnswer = 1 << 20

// Conn is a connection to lookupd. One goroutine at a time may use it.
type Conn struct {
	net.Conn
	In     *bufio.Reader
	within time.Duration
}

// Dial connects. Connecting, each request and each answer may take as long as within.
func Dial(ctx context.Context, address string, within time.Duration) (*Conn, error) {
	conn, err := (&net.Dialer{Timeout: within}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return New(conn, within), nil
}

// New returns a Conn over a connection.
func New(conn net.Conn, within time.Duration) *Conn {
	return &Conn{Conn: conn, In: bufio.NewReader(conn), within: within}
}

// Send sends text as it stands.
func (c *Conn) Send(text string) error {
	if err := c.SetWriteDeadline(time.Now().Add(c.within)); err != nil {
		return err
	}
	_, err := io.WriteString(c.Conn, text)
	return err
}

// Answer reads one answer.
func (c *Conn) Answer() (string, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.within)); err != nil {
		return "", err
	}
	var size uint32
	if err := binary.Read(c.In, binary.BigEndian, &size); err != nil {
		return "", err
	}
	if size > maxAnswer {
		return "", fmt.Errorf("an answer of %d bytes", size)
	}
	answer := make([]byte, size)
	_, err := io.ReadFull(c.In, answer)
	return string(answer), err
}

// Call sends a command, with its newline, and returns the answer.
func (c *Conn) Call(command string) (string, error) {
	if err := c.Send(command); err != nil {
		return "", err
	}
	return c.Answer()
}

// Identify begins the session of an nsqd, on a connection that has said nothing.
func (c *Conn) Identify(host, hostname, version string, tcpPort, httpPort int) error {
	return c.identify(fmt.Sprintf(`{"broadcast_address":%q,"hostname":%q,"tcp_port":%d,"http_port":%d,"version":%q}`,
		host, hostname, tcpPort, httpPort, version))
}

// IdentifyAsNSQD is Identify with the keys sorted, as nsqd writes them. If the version begins with a digit, a peer
// treats the client as an nsqd without verifying it.
func (c *Conn) IdentifyAsNSQD(host, hostname, version string, tcpPort, httpPort int) error {
	return c.identify(fmt.Sprintf(`{"broadcast_address":%q,"hostname":%q,"http_port":%d,"tcp_port":%d,"version":%q}`,
		host, hostname, httpPort, tcpPort, version))
}

func (c *Conn) identify(body string) error {
	answer, err := c.Call("  V1" + Identify(body))
	if err == nil && !strings.HasPrefix(answer, "{") {
		err = fmt.Errorf("answer %.100q", answer)
	}
	if err != nil {
		return fmt.Errorf("IDENTIFY: %w", err)
	}
	return nil
}

// Identify returns the command with a body.
func Identify(body string) string {
	return "IDENTIFY\n" + string(binary.BigEndian.AppendUint32(nil, uint32(len(body)))) + body
}
