package front

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
)

const (
	minIdle     = 100 * time.Millisecond
	slotTimeout = 2 * time.Second
)

// rig is a limiter in a synctest bubble.
type rig struct {
	*limiter
	t         *testing.T
	memoryLow bool
	busy      bool
}

func runLimiter(t *testing.T, total, perAddress, reserve int, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(synctest.Wait) // Connections call OnCount as they close, which must not fail a test that has ended.
		r := &rig{t: t}
		r.limiter = newLimiter(Config{
			Limits:    Limits{Max: total, MaxPerAddress: perAddress, Reserve: reserve, MaxHeld: total * 4 / 5},
			Timeouts:  Timeouts{MinIdle: minIdle},
			MemoryLow: func(int) bool { return r.memoryLow },
			OnCount: func(open int) {
				if open > total+reserve {
					t.Errorf("%d connections are open", open)
				}
			},
			OnEvict: func(Shortage) {},
		}, func() bool { return r.busy })
		test(r)
	})
}

func (r *rig) tryAdmit(host byte) (c *limitedConn, err error) {
	r.t.Helper()
	server, client := net.Pipe()
	r.t.Cleanup(func() { client.Close() })
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
	defer cancel()
	from := netip.AddrFrom4([4]byte{192, 0, 2, host})
	testutil.Await(r.t, func() { c, err = r.Admit(ctx, server, server, from) }, "Admit to end with its context")
	return c, err
}

func (r *rig) admit(host byte, wantSlot bool) *limitedConn {
	r.t.Helper()
	c, err := r.tryAdmit(host)
	if err != nil {
		r.t.Fatalf("host %d was not admitted: %v", host, err)
	}
	if c.HasSlot() != wantSlot {
		r.t.Fatalf("host %d has a slot: %t", host, c.HasSlot())
	}
	return c
}

// awaitRequest reads as net/http does, and closes the connection and the returned channel when that fails.
func (r *rig) awaitRequest(c *limitedConn) <-chan struct{} {
	closed := make(chan struct{})
	go func() {
		_, _ = c.Read(make([]byte, 1))
		c.Close()
		close(closed)
	}()
	synctest.Wait()
	return closed
}

func (r *rig) idle(c *limitedConn) <-chan struct{} {
	c.SetState(http.StateIdle)
	return r.awaitRequest(c)
}

// awaitSlot serves a consumer's request, and closes the connection if that is refused.
func (r *rig) awaitSlot(c *limitedConn) <-chan Shortage {
	result := make(chan Shortage, 1)
	c.SetState(http.StateActive)
	go func() {
		shortage := c.AwaitSlot(r.t.Context(), slotTimeout)
		if shortage != "" {
			c.Close()
		}
		result <- shortage
	}()
	synctest.Wait()
	return result
}

// outcome waits for a result of awaitSlot. A plain receive could hang, because synctest sees no deadlock for as long
// as a request polls for a slot.
func (r *rig) outcome(result <-chan Shortage) Shortage {
	r.t.Helper()
	return testutil.Receive(r.t, result, "a request to get a slot or be refused")
}

func isClosed(c <-chan struct{}) bool {
	synctest.Wait()
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestLimitsApplyUntilASlotIsReleased(t *testing.T) {
	runLimiter(t, 3, 2, 8, func(r *rig) {
		first := r.admit(1, true)
		r.admit(1, true)
		r.admit(1, false)
		r.admit(2, true)
		r.admit(3, false)
		first.Close()
		first.Close() // This must not release a second slot.
		r.admit(3, true)
		r.admit(3, false)
	})
}

func TestLongestIdleConnectionIsEvicted(t *testing.T) {
	runLimiter(t, 3, 2, 1, func(r *rig) {
		older, newer := r.idle(r.admit(1, true)), r.idle(r.admit(1, true))
		r.admit(1, false) // Both may be about to send their next request.
		time.Sleep(minIdle)
		r.admit(1, true)
		if !isClosed(older) || isClosed(newer) {
			r.t.Errorf("older closed: %t, newer closed: %t", isClosed(older), isClosed(newer))
		}
	})
}

func TestRequestsGetSlotsInOrderOrTimeOut(t *testing.T) {
	runLimiter(t, 8, 1, 1, func(r *rig) {
		start, holder := time.Now(), r.admit(1, true)
		first, second := r.awaitSlot(r.admit(1, false)), r.awaitSlot(r.admit(1, false))
		r.idle(holder)
		if shortage := r.outcome(first); shortage != "" || time.Since(start) > 2*minIdle {
			r.t.Errorf("the first request lacks %q after %v", shortage, time.Since(start))
		}
		if shortage := r.outcome(second); shortage != Connections || time.Since(start) != slotTimeout {
			r.t.Errorf("the second request lacks %q after %v", shortage, time.Since(start))
		}
	})
}

func TestOneAddressCannotKeepOthersOut(t *testing.T) {
	runLimiter(t, 4, 1, 1, func(r *rig) {
		r.admit(1, true)
		var waiting []<-chan Shortage
		for range 4 { // These use the reserve and all unused capacity.
			waiting = append(waiting, r.awaitSlot(r.admit(1, false)))
		}
		r.admit(2, true)
		if shortage := r.outcome(waiting[0]); shortage != Connections || len(waiting[1]) > 0 {
			r.t.Errorf("the oldest request lacks %q, and the next one has ended: %t", shortage, len(waiting[1]) > 0)
		}
	})
}

func TestDisplacementIsPacedOnlyAtTheTotalLimitOfABusyServer(t *testing.T) {
	for _, test := range []struct {
		total int
		busy  bool
		want  time.Duration
	}{
		{total: 1, busy: true, want: 100 * time.Millisecond},
		{total: 1},
		{total: 2, busy: true}, // Only the limit of the address is reached.
	} {
		runLimiter(t, test.total, 1, 1, func(r *rig) {
			r.busy = test.busy
			r.admit(1, true)
			start := time.Now()
			for range 125 {
				r.awaitSlot(r.admit(1, false))
			}
			if took := time.Since(start); (took - test.want).Abs() > 5*time.Millisecond {
				r.t.Errorf("%+v: 125 connections took %v", test, took)
			}
		})
	}
}

func TestEvictionIsPacedUnlessClientsAreDormant(t *testing.T) {
	for idle, paced := range map[time.Duration]bool{minIdle: true, time.Second: false} {
		runLimiter(t, 8, 2, 1, func(r *rig) {
			r.idle(r.admit(1, true))
			r.idle(r.admit(1, true))
			time.Sleep(idle)
			r.admit(1, true)
			r.admit(1, !paced)
		})
	}
}

func TestSilentClientsCannotBlockTheReserve(t *testing.T) {
	runLimiter(t, 1, 1, 1, func(r *rig) {
		r.admit(1, true)
		silent, start := r.awaitRequest(r.admit(1, false)), time.Now()
		r.admit(1, false)
		if !isClosed(silent) || time.Since(start) == 0 {
			r.t.Errorf("closed: %t, after %v to send a request", isClosed(silent), time.Since(start))
		}
	})
}

func TestRequestOfAnNSQDIsNotDisplaced(t *testing.T) {
	runLimiter(t, 1, 1, 1, func(r *rig) {
		r.admit(1, true)
		nsqd := r.admit(1, false)
		nsqd.SetState(http.StateActive)
		if _, err := r.tryAdmit(1); err == nil {
			r.t.Error("a connection was admitted beyond the reserve")
		}
		time.AfterFunc(time.Millisecond, func() { nsqd.Close() })
		r.admit(1, false)
	})
}

func TestLowMemoryStopsGrowthAboveAMinimum(t *testing.T) {
	runLimiter(t, 64, 64, 1, func(r *rig) {
		r.memoryLow = true
		r.admit(1, true)
		r.admit(1, true)
		first := r.awaitSlot(r.admit(1, false))
		r.admit(1, false) // Unused capacity does not count now.
		if shortage := r.outcome(first); shortage != Memory {
			r.t.Errorf("the request lacks %q", shortage)
		}
	})
}

func TestShedClosesIdleConnectionsAndThenConsumers(t *testing.T) {
	runLimiter(t, 3, 3, 1, func(r *rig) {
		operator, consumer, idle := r.admit(1, true), r.admit(1, true), r.idle(r.admit(1, true))
		operator.SetState(http.StateActive)
		r.outcome(r.awaitSlot(consumer))
		isOpen := func(c *limitedConn) bool { return !errors.Is(c.SetDeadline(time.Time{}), io.ErrClosedPipe) }
		if r.Shed(); !isClosed(idle) || !isOpen(consumer) {
			r.t.Errorf("first: idle closed: %t, consumer open: %t", isClosed(idle), isOpen(consumer))
		}
		if r.Shed(); isOpen(consumer) || !isOpen(operator) {
			r.t.Errorf("second: consumer open: %t, operator open: %t", isOpen(consumer), isOpen(operator))
		}
	})
}

// holdAll opens connections whose requests are held, until one is refused. That one is closed again.
func (r *rig) holdAll() (held []*limitedConn, _ Shortage) {
	r.t.Helper()
	for range r.cfg.Max {
		c := r.admit(1, true)
		r.outcome(r.awaitSlot(c))
		if shortage := c.BeginHold(); shortage != "" {
			c.Close()
			return held, shortage
		}
		held = append(held, c)
	}
	r.t.Fatalf("held requests have taken all %d slots, want one to be refused", r.cfg.Max)
	return nil, ""
}

func TestHeldRequestsLeaveAReserve(t *testing.T) {
	for _, test := range []struct {
		total, perAddress int
		shortage          Shortage
		held, reserve     int
	}{
		{total: 20, perAddress: 100, shortage: Connections, held: 16, reserve: 4},
		{total: 100, perAddress: 10, shortage: Connections, held: 10, reserve: 5},
		{total: 100, perAddress: 1, shortage: Connections, held: 1, reserve: 1},
		{total: 320, perAddress: 100, shortage: Memory, held: 10, reserve: 3},
	} {
		runLimiter(t, test.total, test.perAddress, 3, func(r *rig) {
			r.memoryLow = test.shortage == Memory
			held, shortage := r.holdAll()
			if len(held) != test.held || shortage != test.shortage {
				r.t.Fatalf("%+v: %d requests are held, and the next lacks %q", test, len(held), shortage)
			}
			for range test.reserve {
				if r.admit(1, true).BeginHold() == "" {
					r.t.Errorf("%+v: a held request has taken the reserve", test)
				}
			}
			r.admit(1, false)
			held[0].EndHold()
			if shortage := held[0].BeginHold(); shortage != "" {
				r.t.Errorf("%+v: the next long poll on a connection lacks %q", test, shortage)
			}
			for _, c := range held {
				c.Close()
				c.EndHold() // This must not count a second time.
			}
			if r.all.held != 0 {
				r.t.Errorf("%+v: %d requests are still held", test, r.all.held)
			}
		})
	}
}

// The idle connections of go-nsq use up whatever memory consumers get.
func TestHeldRequestsReplaceIdleConnectionsWhileMemoryIsLow(t *testing.T) {
	const fit, reserve = 20, 3
	runLimiter(t, 64, 64, reserve, func(r *rig) {
		for range fit {
			r.idle(r.admit(1, true))
		}
		time.Sleep(dormantAfter)
		r.memoryLow = true
		if held, _ := r.holdAll(); len(held) != fit-reserve {
			r.t.Errorf("%d requests are held", len(held))
		}
	})
}

func TestShedClosesHeldRequestsBeforeTheReserve(t *testing.T) {
	runLimiter(t, 32, 4, 2, func(r *rig) {
		r.holdAll()
		idle, lookup := r.idle(r.admit(1, true)), r.admit(1, true)
		r.outcome(r.awaitSlot(lookup))
		if shed := r.chooseToShed(); len(shed) != 1 || !shed[0].isHeld || isClosed(idle) {
			r.t.Errorf("%d busy connections are shed, and the idle one: %t", len(shed), isClosed(idle))
		}
	})
}
