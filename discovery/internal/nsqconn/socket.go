package nsqconn

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// maxWriteSize limits one write to the kernel, in bytes, so that the count of sent bytes grows during a long upload.
const maxWriteSize = 32 << 10

// socket is a TCP connection that counts the bytes it sends. Its writes have no deadline, because one that blocks may
// belong to an upload that is moving. Conn closes the socket if it is not.
type socket struct {
	net.Conn
	readTimeout time.Duration // readTimeout is 0 for none.
	sent        atomic.Int64  // sent includes the write that is in progress.
	writing     atomic.Bool   // writing is true during a write that may block.

	mu            sync.Mutex // mu is held during a write, because TLS may also write while it reads.
	isNonblocking bool
	backlog       []byte // backlog has the bytes of nonblocking writes that the kernel has not taken.
}

func dial(ctx context.Context, address string, config *nsq.Config) (*socket, error) {
	// Heartbeats are too rare to reveal a dead host before a message is sent to it, or to keep the state of a NAT.
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 4}
	dialer := net.Dialer{LocalAddr: config.LocalAddr, Timeout: config.DialTimeout, KeepAliveConfig: keepAlive}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if config.HeartbeatInterval == NoHeartbeats {
		return &socket{Conn: conn}, nil
	}
	return &socket{Conn: conn, readTimeout: config.ReadTimeout}, nil
}

func (s *socket) Read(p []byte) (int, error) {
	if s.readTimeout > 0 {
		if err := s.SetReadDeadline(time.Now().Add(s.readTimeout)); err != nil {
			return 0, err
		}
	}
	return s.Conn.Read(p)
}

// beginNonblocking makes Write add to the backlog instead of blocking or failing. That has to happen below TLS and
// compression, which cannot resume a partial write.
func (s *socket) beginNonblocking() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isNonblocking = true
}

// endNonblocking makes Write block again, and reports whether flushBacklog must be called.
func (s *socket) endNonblocking() (hasBacklog bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isNonblocking = false
	return len(s.backlog) > 0
}

func (s *socket) flushBacklog() error {
	_, err := s.Write(nil)
	return err
}

// Write writes p after the backlog.
func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isNonblocking {
		written := 0
		if len(s.backlog) == 0 {
			written = writeNonblocking(s.Conn, p)
		}
		s.sent.Add(int64(written))
		s.backlog = append(s.backlog, p[written:]...)
		return len(p), nil
	}
	if _, err := s.writeBlocking(s.backlog); err != nil {
		return 0, err
	}
	s.backlog = nil
	return s.writeBlocking(p)
}

func (s *socket) writeBlocking(p []byte) (written int, _ error) {
	s.writing.Store(true)
	defer s.writing.Store(false)
	for written < len(p) {
		size := min(len(p)-written, maxWriteSize)
		s.sent.Add(int64(size))
		n, err := s.Conn.Write(p[written : written+size])
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// sample is the state of a socket's upload at one moment.
type sample struct {
	// delivered is how many bytes nsqd's host has acknowledged. During a write, it is too high by what the kernel has
	// not taken yet. Where the kernel does not tell, it is the number of sent bytes.
	delivered      int64
	isAllDelivered bool
	isWriting      bool
}

func (s *socket) sample() sample {
	pending := unacknowledgedBytes(s.Conn)
	return sample{delivered: s.sent.Load() - pending, isAllDelivered: pending == 0, isWriting: s.writing.Load()}
}

// hasMovedSince reports whether nsqd's host has acknowledged bytes since an earlier sample, which may be nil.
func (s sample) hasMovedSince(earlier *sample) bool {
	if earlier == nil {
		return false
	}
	// A write that has begun to block raises the count without any acknowledgement.
	hasBegunToBlock := s.isWriting && !earlier.isWriting
	return s.delivered != earlier.delivered && !hasBegunToBlock
}
