package discovery

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/discovery/internal/nsqconn"
)

func newOrdersDelivery() *delivery {
	return newDelivery(message{topic: "orders", command: []byte("m")})
}

// nextAttempt returns the attempt that the pool adds to a delivery, or an empty one if the message must wait.
func nextAttempt(t *testing.T, p *pool, d *delivery) *attempt {
	t.Helper()
	changed, err := p.send(d)
	if err != nil {
		t.Fatal(err)
	}
	if changed != nil {
		return &attempt{}
	}
	return d.attempts[len(d.attempts)-1]
}

func TestMessageIsRetriedUntilItsDeadlineWithoutAFlood(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newOfflineProducer(t, Options{})
		p.pool.applyList(List{NSQDs: []NSQD{{Address: undialable}}})
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		result := inBackground(func() error { return p.PublishContext(ctx, "t", []byte("m")) })
		err := resultAfter(t, time.Minute, result)
		if !errors.Is(err, context.DeadlineExceeded) || !errors.As(err, new(*net.AddrError)) {
			t.Errorf("got %v, want a timeout with the reason of the last failure", err)
		}
		p.pool.close()
		if dials := p.pool.targets[undialable].failures; dials < 60 || dials > 120 {
			t.Errorf("the nsqd was dialed %d times in a minute, want once or twice a second", dials)
		}
	})
}

func TestMessageTriesAWorkingNSQDFirstAndADoubtfulOneOnlyOnce(t *testing.T) {
	t.Parallel()
	refusal := &nsqconn.Refusal{Scope: nsqconn.ScopeClient, Err: errors.New("TLS required")}
	for name, doubt := range map[string]func(*pool, *target){
		"it has failed":             func(p *pool, nsqd *target) { p.ejectLocked(nsqd, errStalled) },
		"it has refused the client": func(p *pool, nsqd *target) { p.ejectLocked(nsqd, refusal) },
		"it is in another zone": func(p *pool, nsqd *target) {
			nsqd.Zone = "elsewhere"
			p.regroupLocked(nsqd)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newOfflineProducer(t, Options{Zone: "here"}, "doubtful", "working").pool
				doubt(p, p.targets["doubtful"])
				for range 2 { // The nsqds take turns, which must not matter.
					d := newOrdersDelivery()
					for _, want := range []string{"working", "doubtful", ""} {
						if got := nextAttempt(t, p, d).address; got != want {
							t.Fatalf("the message has gone to %q, want %q", got, want)
						}
					}
				}
			})
		})
	}
}

// A drain ends when the publishers have left, and the nsqd is then shut down with whatever it gets later.
func TestNSQDThatHasLeftGetsNoMessageEvenAfterALateEvent(t *testing.T) {
	t.Parallel()
	for name, list := range map[string][]NSQD{
		"unlisted": {{Address: "stays"}},
		"draining": {{Address: "leaves", Draining: true}, {Address: "stays"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newOfflineProducer(t, Options{}, "leaves", "stays").pool
				left, conn := p.targets["leaves"], p.targets["stays"].conns[mainLane]
				p.applyList(List{NSQDs: []NSQD{{Address: "leaves"}, {Address: "stays"}}})
				p.applyList(List{NSQDs: list})

				d := newOrdersDelivery()
				if a := nextAttempt(t, p, d); a.conn != conn {
					t.Errorf("the message has gone to %q, want the connection of the nsqd that stays", a.address)
				}
				if a := nextAttempt(t, p, d); a.conn != nil {
					t.Errorf("a copy has gone to %q, want it to wait", a.address)
				}
				p.update(left, func() { p.ejectLocked(left, errStalled) })
				if a := nextAttempt(t, p, d); a.conn != nil {
					t.Errorf("after the late event, a copy has gone to %q, want it to wait", a.address)
				}
			})
		})
	}
}

func TestOnlyAMessageSentSinceTheLastFailureEndsAnEjection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newOfflineProducer(t, Options{}, "a").pool
		nsqd := p.targets["a"]
		p.ejectLocked(nsqd, errStalled)
		early := nextAttempt(t, p, newOrdersDelivery())
		p.ejectLocked(nsqd, errStalled)
		late := nextAttempt(t, p, newOrdersDelivery())
		early.request.OnPublished()
		if !nsqd.hasFailed() {
			t.Error("a response that follows a stall has ended the ejection")
		}
		late.request.OnPublished()
		if nsqd.hasFailed() {
			t.Error("a response in time has not ended the ejection")
		}
	})
}

func TestQueuedMessageIsCopiedOnlyToAnNSQDWithLessThanHalfOfTheLoad(t *testing.T) {
	t.Parallel()
	for otherLoad, wantAttempts := range []int{2, 2, 1} {
		synctest.Test(t, func(t *testing.T) {
			p, d := newOfflineProducer(t, Options{}, "slow").pool, newOrdersDelivery()
			for range 3 {
				nextAttempt(t, p, newOrdersDelivery())
			}
			nextAttempt(t, p, d)
			other := addSilentNSQD(p, "other")
			for range otherLoad {
				other.Send(&nsqconn.Request{})
			}
			if d.needsHedge(context.Background(), p) {
				p.hedge(d)
			}
			if len(d.attempts) != wantAttempts || other.Load() != otherLoad+wantAttempts-1 {
				t.Errorf("with loads of 4 and %d: got %d attempts, want %d", otherLoad, len(d.attempts), wantAttempts)
			}
		})
	}
}

// nsqd closes the connection after a refusal, which can lose the responses to other messages.
func TestMessageThatNSQDMayRefuseTakesItsOwnConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newOfflineProducer(t, Options{}, "a").pool
		nsqd, orders := p.targets["a"], newOrdersDelivery().message
		wantLane := func(what string, m message, want lane) {
			t.Helper()
			if got := p.laneLocked(nsqd, m); got != want {
				t.Errorf("%s takes lane %d, want %d", what, got, want)
			}
		}
		deferred, err := limits{maxMessageSize: 1}.newDeferredMessage("orders", 2*time.Hour, []byte("m"))
		if err != nil {
			t.Fatal(err)
		}
		wantLane("an ordinary message", orders, mainLane)
		wantLane("a long delay", deferred, isolatedLane)
		nsqd.noteRefusedTopic("orders")
		nsqd.noteRefusedTopic("other")
		wantLane("a refused topic", orders, isolatedLane)
		p.onPublishedLocked(nsqd, orders)()
		wantLane("a topic that is accepted again", orders, mainLane)
	})
}
