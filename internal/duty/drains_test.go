package duty_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/duty"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const drainInterval = 5 * time.Second

// drainedPeer watches the drain of nsqd, whose probes a test controls.
type drainedPeer struct {
	*peer
	registration registry.Register
	result       atomic.Int32 // result is what the next probe finds. See expect.
	duringProbe  atomic.Pointer[func()]
}

func (p *peer) drain() *drainedPeer {
	d := &drainedPeer{peer: p, registration: p.connect(nsqd)}
	p.cfg.EmptyProbe = func(registry.ProducerInfo) func(context.Context) (bool, error) {
		return func(context.Context) (bool, error) {
			if f := d.duringProbe.Swap(nil); f != nil {
				(*f)()
			}
			result := d.result.Load()
			if result == '-' {
				p.t.Error("unexpected probe")
			}
			return result == 'e', map[int32]error{'p': errInjected, 'u': nsqapi.ErrNoSample}[result]
		}
	}
	d.setDrain(true)
	p.start(duty.New(p.cfg).WatchDrains)
	return d
}

func (d *drainedPeer) setDrain(on bool) {
	d.commit(registry.Asked{Command: registry.SetDrain{Producer: nsqd.ID(), On: on}, By: "192.0.2.9"})
}

// expect lets one check pass for each letter of probes, and compares the states after them.
//
// A probe finds the nsqd empty (e), with messages (m), with a possible publisher (p) or unreachable (u), or must not
// happen (-). The nsqd is then listed although it drains (L), hidden (H), or has no mark (.).
func (d *drainedPeer) expect(probes, want string) {
	d.t.Helper()
	var got string
	for _, result := range probes {
		d.result.Store(result)
		got += after(d.peer, drainInterval, func(v *store.View) string {
			switch {
			case v.IsDrained(nsqd.ID()):
				return "H"
			case v.Draining(nsqd.ID()):
				return "L"
			}
			return "."
		})
	}
	if got != want {
		d.t.Errorf("probes %s: states %s, want %s", probes, got, want)
	}
}

func TestNSQDIsHiddenOnlyWhileEmpty(t *testing.T) {
	pings := func(registry.ProducerID) (time.Time, bool) { return time.Now().Add(-time.Second), true }
	silent := func(registry.ProducerID) (time.Time, bool) { return time.Now().Add(-time.Hour), true }
	elsewhere := func(registry.ProducerID) (time.Time, bool) { return time.Now().Add(time.Hour), false }
	for name, tt := range map[string]struct {
		lastPing     func(registry.ProducerID) (time.Time, bool)
		suspended    bool
		probes, want string
	}{
		"it becomes empty":       {probes: "mpuee", want: "LLLHH"},
		"it gets messages again": {probes: "emme", want: "HLLH"},
		"a single error":         {probes: "epepe", want: "HHHHH"},
		"a possible publisher":   {probes: "eppe", want: "HHLH"},
		"unreachable, but alive": {lastPing: pings, probes: "euue", want: "HHLH"},
		"switched off":           {lastPing: silent, probes: "euuuu", want: "HHHHH"},
		// After 50 s, which is 1.25 times InactiveTimeout, another peer would have suspended a silent nsqd.
		"alive at another peer":    {lastPing: elsewhere, probes: "euuuuuuuuuuuu", want: "HHHHHHHHHHHHL"},
		"silent at another peer":   {suspended: true, probes: "euuuuuuuuuuuuu", want: "HHHHHHHHHHHHHH"},
		"reachable in the interim": {probes: "euuuuuuuueuuuuuuuu", want: "HHHHHHHHHHHHHHHHHH"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p *peer) {
				p.cfg.LastPing = tt.lastPing
				d := p.drain()
				if tt.suspended {
					p.commit(registry.SuspendSession{Session: d.registration.Session, Producer: nsqd.ID()})
				}
				d.expect(tt.probes, tt.want)
			})
		})
	}
}

func TestFirstProbeDoesNotListADrainedNSQD(t *testing.T) {
	reconnectFrom := func(address string) func(*drainedPeer) {
		return func(d *drainedPeer) {
			moved := nsqd
			moved.RemoteAddress = address
			d.connect(moved)
		}
	}
	for name, tt := range map[string]struct {
		event func(*drainedPeer)
		want  string
	}{
		"another source port": {reconnectFrom("192.0.2.1:5001"), "LL"},
		"another source host": {reconnectFrom("192.0.2.2:5000"), "HL"},
		"a new term": {func(d *drainedPeer) {
			d.follows.Store(true)
			d.expect("-", "H")
			d.follows.Store(false)
		}, "HL"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p *peer) {
				d := p.drain()
				d.expect("e", "H")
				tt.event(d)
				d.expect("mm", tt.want)
			})
		})
	}
}

// A leader must not count the time in which it did not probe as time in which the nsqd was unreachable.
func TestUnreachableTimeRestartsWithATerm(t *testing.T) {
	run(t, func(p *peer) {
		d := p.drain()
		d.expect("euu", "HHH")
		p.follows.Store(true)
		d.expect("----------", "HHHHHHHHHH")
		p.follows.Store(false)
		d.expect("uuu", "HHH")
	})
}

func TestDrainBelongsToTheFirstHost(t *testing.T) {
	second := nsqd
	second.Hostname = "second"
	run(t, func(p *peer) {
		p.follows.Store(true)
		d := p.drain()
		d.expect("-", "L")
		d.connect(second)
		d.expect("-", "L")
		p.follows.Store(false) // The new leader has seen the first host while it followed.
		d.expect("-", ".")
		d.expectLog("another host has taken the address")

		d.setDrain(true)
		d.expect("me", "LH")
		d.connect(nsqd)
		d.setDrain(false) // An operator drains the next host before the leader has noticed it.
		d.setDrain(true)
		d.expect("me", "LH")
	})
}

func TestDrainIsForgottenADayAfterTheNSQDHasLeft(t *testing.T) {
	run(t, func(p *peer) {
		d := p.drain()
		d.expect("ee", "HH")
		d.disconnect(d.registration)
		d.result.Store('-')
		after(p, 24*time.Hour-2*drainInterval, (*store.View).Drained)
		d.expect("--", "H.")
	})
}

func TestDrainExpiresOnlyAfterNSQDHasLeft(t *testing.T) {
	run(t, func(p *peer) {
		d := p.drain()
		d.expect("e", "H")
		after(p, 25*time.Hour, (*store.View).Drained)
		d.expect("e", "H")
		d.disconnect(d.registration)
		d.expect("-", "H") // The day begins only now.
		after(p, 24*time.Hour, (*store.View).Drained)
		d.expect("-", ".")
	})
}

func TestDrainWaitsUntilItCanBeCommitted(t *testing.T) {
	run(t, func(p *peer) {
		d := p.drain()
		d.expect("m", "L")
		d.expectLog()
		d.expect("pp", "LL")
		d.expectLog("cannot tell whether a draining nsqd is empty")
		p.unavailable.Store(true)
		d.expect("-", "L")
		p.unavailable.Store(false)
		p.failsCommits.Store(true)
		d.expect("e", "L")
		d.expectLog("cannot update the drain")
		p.failsCommits.Store(false)
		d.expect("eep", "HHH")
		d.expectLog("nsqd is drained")
	})
}

func TestLateProbeDoesNotOverrideAnOperator(t *testing.T) {
	for _, tt := range []struct{ operator, want string }{{"undrain", "."}, {"undrain drain", "L"}} {
		run(t, func(p *peer) {
			d := p.drain()
			d.expect("e", "H")
			d.expectLog("nsqd is drained")
			d.duringProbe.Store(new(func() {
				for command := range strings.FieldsSeq(tt.operator) {
					d.setDrain(command == "drain")
				}
			}))
			d.expect("m", tt.want)
			d.expectLog()
		})
	}
}
