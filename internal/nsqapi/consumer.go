package nsqapi

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// This file has the part of nsqd's TCP protocol that a peek needs. nsqd sends frames:
//
//	frame:   | size of the rest (4) | type (4) | data |
//	message: | timestamp (8) | attempts (2) | ID (16) | body |
const (
	frameTypeSize     = 4
	frameError        = 1
	frameMessage      = 2
	messageIDOffset   = 8 + 2
	messageHeaderSize = messageIDOffset + 16
	// maxFrameData is how much of a frame is kept. It is enough for an error, and for the header of a message.
	maxFrameData = 256
)

const (
	// connectTimeout is short, so that a firewall that drops packets delays a drain little.
	connectTimeout = 2 * time.Second
	// requeueGrace is how long a connection outlives its context, so that Ctrl-C leaves no message in flight.
	requeueGrace = time.Second
)

// errorFrame is an error that nsqd has sent, such as "E_AUTH_FIRST AUTH required before SUB".
type errorFrame string

func (e errorFrame) Error() string { return fmt.Sprintf("nsqd responds %q", string(e)) }

// consumerConn is a connection to an nsqd's TCP port that receives at most one message.
type consumerConn struct {
	conn      *net.TCPConn
	reader    *bufio.Reader
	stopGrace func() bool
	clientID  string // clientID identifies the connection in nsqd's statistics.
	messageID string // messageID is empty until a message has arrived.
}

// dialConsumer connects and identifies itself. The connection works for requestTimeout, and the caller closes it.
func dialConsumer(ctx context.Context, address string) (*consumerConn, error) {
	deadline := time.Now().Add(connectTimeout)
	conn, err := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c := &consumerConn{conn: conn.(*net.TCPConn), reader: bufio.NewReader(conn), clientID: rand.Text()}
	_ = conn.SetDeadline(deadline) // This fails only for a closed connection, and so does the next write.
	if err := c.call(greeting(c.clientID), "OK"); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("IDENTIFY at %s: %w", address, withoutAddresses(err))
	}
	_ = conn.SetDeadline(time.Now().Add(requestTimeout))
	c.stopGrace = context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now().Add(requeueGrace)) })
	return c, nil
}

// greeting returns the first bytes that lookupctl sends to an nsqd's TCP port. nsqd responds with OK.
func greeting(clientID string) string {
	identity := fmt.Sprintf(`{"user_agent":"lookupctl","client_id":%q}`, clientID)
	return string(binary.BigEndian.AppendUint32([]byte("  V2IDENTIFY\n"), uint32(len(identity)))) + identity
}

// withoutAddresses removes the source port from the error of a connection, so that equal failures read the same.
func withoutAddresses(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}

// call sends commands and reads up to their response. It records a message that arrives first.
func (c *consumerConn) call(commands, want string) error {
	if _, err := io.WriteString(c.conn, commands); err != nil {
		return err
	}
	for {
		switch kind, data, err := c.readFrame(); {
		case err != nil:
			return err
		case kind == frameError:
			return errorFrame(data)
		case kind == frameMessage && len(data) >= messageHeaderSize:
			c.messageID = data[messageIDOffset:messageHeaderSize]
		case data == want:
			return nil
		case data != "_heartbeat_":
			return errNotNSQD
		}
	}
}

// readFrame returns the type of the next frame and the beginning of its data.
func (c *consumerConn) readFrame() (kind uint32, data string, _ error) {
	var header struct{ Size, Kind uint32 }
	if err := binary.Read(c.reader, binary.BigEndian, &header); err != nil {
		return 0, "", err
	}
	if header.Size < frameTypeSize || header.Kind > frameMessage {
		return 0, "", errNotNSQD
	}
	size := int64(header.Size - frameTypeSize)
	kept := make([]byte, min(size, maxFrameData))
	if _, err := io.ReadFull(c.reader, kept); err != nil {
		return 0, "", err
	}
	_, err := io.CopyN(io.Discard, c.reader, size-int64(len(kept)))
	return header.Kind, string(kept), err
}

// close requeues the message, if one has arrived, and waits until nsqd has closed its side. nsqd has then handled all
// commands, and no longer counts the connection. After a failure, nsqd requeues the message when it times out.
func (c *consumerConn) close(requeueDelay time.Duration) {
	defer c.conn.Close()
	defer c.stopGrace()
	if c.messageID != "" {
		_, _ = fmt.Fprintf(c.conn, "REQ %s %d\n", c.messageID, requeueDelay.Milliseconds())
	}
	_ = c.conn.CloseWrite()
	_, _ = io.Copy(io.Discard, c.reader)
}
