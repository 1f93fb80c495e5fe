package nsqconn

import (
	"bufio"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// pipedConn is an established Conn in a synctest bubble. Its loops run on a pipe, because Run would dial.
type pipedConn struct {
	*Conn
	nsqd            *nsqdSide
	stalls, resumes atomic.Int64
	isInterrupted   atomic.Bool
}

func newPipedConn(t *testing.T) *pipedConn {
	t.Helper()
	client, server := net.Pipe()
	c := &pipedConn{nsqd: newNSQDSide(t, server)}
	c.Conn = New("", nsq.NewConfig(), &Uplink{}, Callbacks{
		OnStalled: func() { c.stalls.Add(1) }, OnResumed: func() { c.resumes.Add(1) },
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	pipe := &socket{Conn: client}
	s, readEnded := &stream{socket: pipe, reader: pipe, writer: bufio.NewWriter(pipe)}, make(chan struct{})
	c.stream, c.interrupt = s, func() { c.isInterrupted.Store(true) }

	go func() { _ = c.writeLoop(s, readEnded) }()
	go func() {
		defer close(readEnded)
		_ = c.readLoop(s) // This ends when the test closes the pipe.
	}()
	return c
}

func (c *pipedConn) wantStalls(t *testing.T, when string, stalls, resumes int64) {
	t.Helper()
	synctest.Wait()
	if c.stalls.Load() != stalls || c.resumes.Load() != resumes || c.Stalled() != (stalls > resumes) {
		t.Fatalf("%s: %d stalls have begun and %d have ended, and Stalled is %v, want %d and %d",
			when, c.stalls.Load(), c.resumes.Load(), c.Stalled(), stalls, resumes)
	}
}

func (c *pipedConn) wantInterrupted(t *testing.T, when string, want bool) {
	t.Helper()
	synctest.Wait()
	if got := c.isInterrupted.Load(); got != want {
		t.Fatalf("%s: the connection is being closed: %v, want %v", when, got, want)
	}
}

func TestStallWakesEveryRequestButEndsNone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newPipedConn(t)
		time.Sleep(3 * StallTimeout)
		c.wantStalls(t, "while idle", 0, 0)

		oldest := publish(c.Conn, "a", "oldest")
		c.nsqd.expectRequests(oldest)
		time.Sleep(StallTimeout - time.Millisecond)
		c.nsqd.exchangeHeartbeat() // Neither heartbeats nor further requests are progress.
		halfWritten, queued := publish(c.Conn, "a", numbers(LargeSize)), publish(c.Conn, "a", "queued")
		c.wantStalls(t, "just before the timeout", 0, 0)
		time.Sleep(time.Millisecond)
		c.wantStalls(t, "at the timeout", 1, 0)
		for _, r := range []*request{oldest, halfWritten, queued} {
			await(t, r.woken, "the request can try another nsqd")
		}

		time.Sleep(3 * StallTimeout)
		c.wantStalls(t, "later", 1, 0)
		c.wantInterrupted(t, "during the stall", false)
		wantPending(t, oldest, halfWritten, queued)

		c.nsqd.send(okFrame)
		must(t, oldest.result(t))
		c.wantStalls(t, "after a response", 1, 1)
		time.Sleep(StallTimeout)
		c.wantStalls(t, "without another response", 2, 1)
		wantPending(t, halfWritten, queued)
	})
}

func TestShutdownWaitsForQueuedAndWrittenMessages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newPipedConn(t)
		halfWritten, queued := publish(c.Conn, "a", numbers(LargeSize)), publish(c.Conn, "a", "queued")
		c.Shutdown()
		c.wantInterrupted(t, "with two messages", false)
		c.nsqd.expectRequests(halfWritten, queued)
		for _, r := range []*request{halfWritten, queued} {
			time.Sleep(StallTimeout - time.Millisecond)
			c.wantInterrupted(t, "before a response", false)
			c.nsqd.send(okFrame)
			must(t, r.result(t))
		}
		c.wantInterrupted(t, "after the last response", true)
	})
}

func TestShutdownDoesNotWaitForAStalledNSQD(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newPipedConn(t)
		r := publish(c.Conn, "a", "first")
		c.nsqd.expectRequests(r)
		c.Shutdown()
		time.Sleep(StallTimeout)
		c.wantInterrupted(t, "after a stall", true)
		wantPending(t, r)
	})
}

func TestUploadIsProgressOnlyWhileItIsThatOfTheOldestMessage(t *testing.T) {
	t.Parallel()
	// A pipe cannot be sampled. This socket stands in for it, with a send queue that is always empty.
	idle := establishConn(t).nsqd.socket
	for name, test := range map[string]struct {
		oldest     string
		isUploaded bool
		wantStalls int64
	}{
		"the oldest message":         {numbers(LargeSize), false, 0},
		"one behind a small message": {"small", true, 1},
		"one behind a large message": {numbers(LargeSize), true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, sampled := newPipedConn(t), &socket{Conn: idle}
				c.mu.Lock()
				c.progress.socket = sampled
				c.mu.Unlock()
				oldest := publish(c.Conn, "a", test.oldest)
				if test.isUploaded {
					c.nsqd.expectRequests(oldest)
					sampled.sent.Store(int64(len(oldest.Command)))
				}
				publish(c.Conn, "a", numbers(LargeSize))
				for range 2 * minWriteTimeout / sampleInterval {
					sampled.sent.Add(1)
					time.Sleep(sampleInterval)
					synctest.Wait()
				}
				c.wantStalls(t, "while the upload moves", test.wantStalls, 0)
				if c.uplink.IsBusyFor(nil) == test.isUploaded || c.uplink.IsBusyFor(c.Conn) {
					t.Error("the uplink must be busy only during the oldest upload, and only for other connections")
				}

				time.Sleep(StallTimeout)
				c.wantStalls(t, "after the upload has stopped", 1, 0)
				if c.uplink.IsBusyFor(nil) {
					t.Error("the uplink is still busy")
				}
				time.Sleep(minWriteTimeout)
				c.wantInterrupted(t, "while nsqd's host has acknowledged all bytes", false)
			})
		})
	}
}
