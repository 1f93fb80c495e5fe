package nsqconn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

func TestEachOKAcknowledgesOnlyTheOldestMessage(t *testing.T) {
	t.Parallel()
	c := startConn(t, nsq.NewConfig(), nil)
	first := publish(c.Conn, "a", "first")
	probe := ping(c.Conn)
	requests := []*request{first, publish(c.Conn, "b", numbers(LargeSize)), publish(c.Conn, "a", "third")}
	wantPending(t, probe)
	c.nsqd.handshake()
	c.nsqd.expectRequests(requests...)
	must(t, probe.result(t))

	for i, r := range requests {
		c.nsqd.exchangeHeartbeat() // Neither a heartbeat nor its response may shift the order.
		wantPending(t, requests[i:]...)
		for j, other := range requests {
			if got := c.IsOldest(&other.Request); got != (i == j) {
				t.Errorf("after %d responses, IsOldest of request %d is %v", i, j, got)
			}
		}
		c.nsqd.send(okFrame)
		must(t, r.result(t))
	}
	later := publish(c.Conn, "a", "after the heartbeats")
	c.nsqd.expectRequests(later)
	c.nsqd.send(okFrame)
	must(t, later.result(t))
}

func TestWithdrawnMessageInFlightKeepsItsResponse(t *testing.T) {
	t.Parallel()
	for withdrawn := range 3 {
		t.Run(fmt.Sprint("position ", withdrawn), func(t *testing.T) {
			t.Parallel()
			c := establishConn(t)
			var published [4]atomic.Bool
			var requests []*request
			for i := range published {
				r := newRequest(c.Conn, "a", fmt.Append(nil, "message ", i))
				r.OnPublished = func() {
					isDone, _ := c.Result(&r.Request) // The callback must precede the result.
					published[i].Store(!isDone)
				}
				requests = append(requests, r.send())
			}
			c.nsqd.expectRequests(requests...)
			c.Withdraw(&requests[withdrawn].Request)

			for i := range requests {
				wantPending(t, requests[i:]...)
				c.nsqd.send(okFrame)
				c.nsqd.exchangeHeartbeat()
				if !published[i].Load() {
					t.Fatalf("response %d has not been matched to request %d", i, i)
				}
			}
		})
	}
}

func TestWithdrawDropsOnlyItsOwnQueuedMessage(t *testing.T) {
	t.Parallel()
	c := startConn(t, nsq.NewConfig(), nil)
	head, kept := publish(c.Conn, "a", "head"), publish(c.Conn, "a", "same")
	twin, last := publish(c.Conn, "a", "same"), publish(c.Conn, "a", "last")
	for _, r := range []*request{twin, head, twin} {
		c.Withdraw(&r.Request)
	}
	c.nsqd.handshake()
	c.nsqd.expectRequests(kept, last)
	for _, r := range []*request{kept, last} {
		c.nsqd.send(okFrame)
		must(t, r.result(t))
	}
	c.nsqd.exchangeHeartbeat()
	wantPending(t, head, twin)
}

// verdict says what the result of a request means for its message.
func verdict(err error) string {
	switch refusal := AsRefusal(err); {
	case err == nil:
		return "published"
	case errors.Is(err, ErrSkipped):
		return "skipped"
	case refusal.Scope == ScopeMessage:
		return "message refused"
	case refusal.Scope == ScopeTopic:
		return "topic " + refusal.Topic + " refused"
	case refusal.Scope == ScopeClient:
		return "client refused"
	default:
		return "failed"
	}
}

// A caller gives up a message that is refused, so a refusal must reach only the messages that it concerns.
func TestEndOfConnectionGivesEachMessageItsOwnVerdict(t *testing.T) {
	t.Parallel()
	type verdicts struct{ oldest, sameTopic, otherTopic string }
	allFail := verdicts{"failed", "failed", "failed"}
	oldestIsInvalid := verdicts{"message refused", "skipped", "skipped"}
	for name, test := range map[string]struct {
		last string // last is what nsqd sends before it closes the connection.
		want verdicts
	}{
		"no response":         {"", allFail},
		"half of a header":    {okFrame[:2], allFail},
		"an OK that is cut":   {okFrame[:len(okFrame)-1], allFail},
		"a frame too short":   {"\x00\x00\x00\x02OK" + okFrame, allFail},
		"an empty response":   {response("") + okFrame, allFail},
		"another response":    {response("OK?") + okFrame, allFail},
		"a message frame":     {encodeFrame(nsq.FrameTypeMessage, "OK") + okFrame, allFail},
		"an OK after failure": {errorFrame("E_PUB_FAILED PUB failed exiting") + okFrame, allFail},
		"a failed MPUB":       {errorFrame("E_MPUB_FAILED MPUB failed exiting"), allFail},
		"a failed DPUB":       {errorFrame("E_DPUB_FAILED DPUB failed exiting"), allFail},
		"a failed upload":     {errorFrame("E_BAD_MESSAGE PUB failed to read message body") + okFrame, allFail},
		"a failed MPUB count": {errorFrame("E_BAD_BODY MPUB failed to read message count"), allFail},
		"a large message":     {errorFrame("E_BAD_MESSAGE PUB message too big 9 > 8"), oldestIsInvalid},
		"a large batch":       {errorFrame("E_BAD_BODY MPUB body too big 9 > 8"), oldestIsInvalid},
		"a long delay":        {errorFrame("E_INVALID DPUB timeout 9 out of range 0-8"), oldestIsInvalid},
		"no permission": {
			errorFrame(`E_UNAUTHORIZED AUTH failed for PUB on "a" ""`),
			verdicts{"topic a refused", "topic a refused", "skipped"},
		},
		"no auth server": {errorFrame("E_AUTH_FAILED AUTH failed"), verdicts{"client refused", "skipped", "skipped"}},
		"no TLS": {
			errorFrame("E_INVALID cannot PUB in current state (TLS required)"),
			verdicts{"client refused", "client refused", "client refused"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := establishConn(t)
			acknowledged, oldest := publish(c.Conn, "b", "1"), publish(c.Conn, "a", "2")
			sameTopic, otherTopic := publish(c.Conn, "a", "3"), publish(c.Conn, "b", "4")
			c.nsqd.expectRequests(acknowledged, oldest, sameTopic, otherTopic)
			c.nsqd.send(okFrame + test.last)
			must(t, c.nsqd.socket.Close())
			await(t, c.ended, "the connection has ended")

			must(t, acknowledged.result(t))
			got := verdicts{verdict(oldest.result(t)), verdict(sameTopic.result(t)), verdict(otherTopic.result(t))}
			if got != test.want {
				t.Errorf("got %+v, want %+v", got, test.want)
			}
		})
	}
}

// The pool forgets a connection in OnClosed, so requests can arrive until that returns. They are never written.
func TestMessageSentWhileConnectionClosesFailsAndIsNotBlamed(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		hasOldest  bool
		last, want string
	}{
		"after a refused message": {true, errorFrame("E_BAD_MESSAGE PUB message too big 9 > 8"), "skipped"},
		"after a failed message":  {true, errorFrame("E_PUB_FAILED PUB failed exiting"), "failed"},
		"after a refused NOP":     {false, errorFrame("E_INVALID invalid command NOP"), "failed"},
		"after a stray refusal":   {false, errorFrame("E_UNAUTHORIZED AUTH failed"), "failed"},
		"after a stray OK":        {false, okFrame, "failed"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			closing, resume := make(chan struct{}), make(chan struct{})
			c := startConn(t, nsq.NewConfig(), func(error) {
				close(closing)
				<-resume
			})
			c.nsqd.handshake()
			var inFlight []*request
			if test.hasOldest {
				inFlight = append(inFlight, publish(c.Conn, "a", "oldest"))
			}
			c.nsqd.expectRequests(inFlight...)
			c.nsqd.send(test.last)
			await(t, closing, "OnClosed is called")
			wantPending(t, inFlight...) // A retry must not find the connection that has just failed.

			late := publish(c.Conn, "a", "late")
			close(resume)
			if err := late.result(t); verdict(err) != test.want {
				t.Errorf("got %s (%v), want %s", verdict(err), err, test.want)
			}
		})
	}
}

func TestCancelFailsEveryRequestAndClosesTheSocket(t *testing.T) {
	t.Parallel()
	for _, isEstablished := range []bool{false, true} {
		t.Run(fmt.Sprint("established ", isEstablished), func(t *testing.T) {
			t.Parallel()
			c := startConn(t, nsq.NewConfig(), nil)
			requests := []*request{publish(c.Conn, "a", "first"), publish(c.Conn, "a", "second")}
			c.nsqd.expectCommand("  V2IDENTIFY")
			if isEstablished {
				c.nsqd.send(okFrame)
				c.nsqd.expectRequests(requests...)
			}
			c.cancel()
			await(t, c.ended, "the connection has ended")
			for _, r := range requests {
				if err := r.result(t); !errors.Is(err, ErrNoResponse) {
					t.Errorf("got %v, want ErrNoResponse", err)
				}
			}
			if rest, err := io.ReadAll(c.nsqd.reader); len(rest) > 0 || err != nil {
				t.Errorf("nsqd has read %q and %v, want the end of the connection", rest, err)
			}
		})
	}
}

// The test takes StallTimeout, for which the connection waits for a refusal that would explain the failure.
func TestFailedWriteFailsTheMessageAlthoughNSQDIsSilent(t *testing.T) {
	t.Parallel()
	c := establishConn(t)
	must(t, ping(c.Conn).result(t))
	must(t, c.progress.socket.Conn.(*net.TCPConn).CloseWrite())
	if err := publish(c.Conn, "a", "first").result(t); !errors.Is(err, nsq.ErrNotConnected) {
		t.Errorf("got %v, want ErrNotConnected", err)
	}
}

func TestFailedDialFailsEveryRequest(t *testing.T) {
	t.Parallel()
	c := New("an address without a port", nsq.NewConfig(), &Uplink{}, Callbacks{
		OnStalled: func() {}, OnClosed: func(error) {},
	})
	requests := []*request{publish(c, "a", "first"), ping(c)}
	go c.Run(context.Background())
	for _, r := range requests {
		if err := r.result(t); verdict(err) != "failed" {
			t.Errorf("got %s (%v), want a failure", verdict(err), err)
		}
	}
}

func TestReadTimeoutEndsTheConnectionToASilentNSQD(t *testing.T) {
	t.Parallel()
	config := nsq.NewConfig()
	config.ReadTimeout = time.Millisecond
	var reason error
	c := startConn(t, config, func(err error) { reason = err })
	await(t, c.ended, "the connection has ended")
	if !errors.Is(reason, os.ErrDeadlineExceeded) {
		t.Errorf("got %v, want a timeout", reason)
	}
}

func TestShutdownEndsAnIdleConnection(t *testing.T) {
	t.Parallel()
	c := establishConn(t)
	must(t, ping(c.Conn).result(t))
	c.Shutdown()
	await(t, c.ended, "the connection has ended")
}

func TestMessageThatAShutdownCutsOffIsNotPublished(t *testing.T) {
	t.Parallel()
	c := establishConn(t)
	r := publish(c.Conn, "a", "first")
	c.nsqd.expectRequests(r)
	c.Shutdown()
	c.cancel() // A stall ends the connection in the same way, but only after a second.
	if err := r.result(t); !errors.Is(err, ErrNoResponse) {
		t.Errorf("got %v, want ErrNoResponse", err)
	}
}
