package check

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

const (
	// commitTimeout is how long a healthy peer may take to commit a change that it has queued.
	commitTimeout = int64(3 * time.Second)
	// A peer is healthy while it acknowledges an HTTP change and serves a linearizable read at least every
	// healthyInterval. Changes alone prove too little: a follower whose disk hangs still forwards them.
	healthyInterval = int64(500 * time.Millisecond)
	// never is an index that the log does not reach.
	never = math.MaxUint64
)

// deadlines tell by which index a peer must have committed what it has queued.
type deadlines struct {
	windows map[string][]window // windows has the periods in which each peer was healthy, by their start.
	losses  map[seating][]loss
}

// window is a period of commitTimeout. index is that of the change that was acknowledged at its end.
type window struct {
	start int64
	index uint64
}

// loss is a range of indexes in which a session was closed although its peer had not asked for that.
type loss struct{ from, to uint64 }

func newDeadlines(h *history.History, l *Log) *deadlines {
	d := &deadlines{windows: map[string][]window{}, losses: map[seating][]loss{}}
	writes := map[string][]*history.Op{} // These have no gap, and have not begun a window yet.
	lastRead := map[string]int64{}
	for _, op := range h.Ops {
		if op.Session != 0 || !op.Answered() || op.Stale || op.Return-op.Call > healthyInterval {
			continue
		}
		if op.Kind.Reads() {
			lastRead[op.Peer] = op.Call
			continue
		}
		if read, found := lastRead[op.Peer]; !found || op.Call-read > healthyInterval {
			continue
		}
		run := writes[op.Peer]
		if len(run) > 0 && op.Return-run[len(run)-1].Call > healthyInterval {
			run = nil
		}
		for ; len(run) > 0 && op.Call-run[0].Call >= commitTimeout; run = run[1:] {
			d.windows[op.Peer] = append(d.windows[op.Peer], window{run[0].Call, op.Index})
		}
		writes[op.Peer] = append(run, op)
	}
	for _, c := range l.Commands {
		var producer registry.ProducerID
		switch m := c.Command.(type) {
		case registry.EndOrphan:
			producer = m.Producer
		case registry.OpenSession:
			producer = m.Producer.ID()
			if losses := d.losses[seating{producer, m.Session.Node.Name()}]; len(losses) > 0 {
				losses[len(losses)-1].to = min(losses[len(losses)-1].to, c.Index)
			}
		}
		for _, id := range c.closes {
			at, lost := seating{producer, id.Node.Name()}, loss{c.Index, never}
			if m, opens := c.Command.(registry.OpenSession); opens && m.Session.Node == id.Node {
				lost.to = c.Index
			}
			d.losses[at] = append(d.losses[at], lost)
		}
	}
	return d
}

// of returns the deadline of a queued change that was sent after the index floor. There is none if the session is lost
// meanwhile, because the peer then waits for evidence that the connection is alive.
func (d *deadlines) of(c *connection, op *history.Op, floor uint64) uint64 {
	windows := d.windows[op.Peer]
	i := sort.Search(len(windows), func(i int) bool { return windows[i].start >= op.QueuedAt })
	if i == len(windows) || d.lost(c, floor, windows[i].index) {
		return never
	}
	return windows[i].index
}

// lost reports whether the connection's session was lost at any index of a range.
func (d *deadlines) lost(c *connection, from, to uint64) bool {
	return slices.ContainsFunc(d.losses[seating{c.Producer, c.Peer}], func(l loss) bool {
		return l.from <= to && l.to > from
	})
}

// judgeQueued checks that changes without an OK take effect in time and in order. Once a change is due, the registry
// must agree with it, unless the client has sent another one for the name or has left, or an operator has deleted the
// name. A withdrawn name that a new session has adopted since is left to the sweep, which stayed checks.
func (v *Verdict) judgeQueued(l *Log, d *causes) {
	for _, s := range d.cs.byLabel {
		for _, ops := range s.topics {
			for i, op := range ops {
				due := d.cs.settled[op]
				if !op.Queued || due > l.Last || s.opened == 0 || d.cs.deadlines.lost(s, d.cs.floors[op], due) {
					continue
				}
				name, by, registers := nameOf(op), d.bounds.doneBy(due), op.Kind == history.Register
				superseded := slices.ContainsFunc(ops[i+1:], func(later *history.Op) bool {
					return later.Call <= by && later.Kind != op.Kind && concerns(later.Kind, nameOf(later), name)
				})
				if superseded || s.End < by || registers && d.deletions.between(name, op.Index, due) ||
					!registers && d.cs.shared(s, name, due) {
					continue
				}
				at := place{s.holder(), name}
				if v.Queued++; !d.held.was(at, registers, due, due) && !d.held.adopted(at, d.cs.floors[op], due) {
					v.violation("%s: it is not in effect at index %d, by which it was due", describe(op), due)
				}
			}
		}
	}
}

// stayed looks at the connections that were alive to the end, all being healed: what was declared last must be in
// effect, whatever the response was, unless an operator has deleted it and not undone that.
func (v *Verdict) stayed(l *Log, d *causes) {
	cs := d.cs
	for _, s := range cs.byLabel {
		if !s.Alive {
			continue
		}
		if s.opened == 0 {
			v.violation("%s: its session was never opened", describeSession(s.Session))
			continue
		}
		last := map[registry.Name]*history.Op{}
		for _, op := range s.ops {
			for name := range last {
				if concerns(op.Kind, nameOf(op), name) {
					last[name] = op
				}
			}
			last[nameOf(op)] = op
			if op.Kind == history.Register {
				last[registry.Name{Topic: op.Topic}] = op
			}
		}
		for name, op := range last {
			from, registered := cs.floors[op], op.Kind == history.Register
			switch {
			case !registered:
			case name.Channel == "" && isDurable(name) && d.deletions.isUndone(name.Topic):
				from = l.Last
			case d.deletions.between(name, from, l.Last):
				continue
			default:
				from = l.Last
			}
			done := d.held.was(place{s.holder(), name}, registered, from, l.Last)
			if !done && (registered || !cs.shared(s, name, l.Last)) {
				v.violation("%s: its connection stayed, and for %v it was never done after index %d",
					describe(op), name, from)
			}
		}
		if !s.Swept {
			continue
		}
		for at, turns := range d.held.turns {
			if at.holder != s.holder() || !turns[len(turns)-1].held {
				continue
			}
			if op := last[at.name]; (op == nil || op.Kind == history.Unregister) && !cs.shared(s, at.name, l.Last) {
				v.violation("%s: its peer holds %v to the end, which it does not declare",
					describeSession(s.Session), at.name)
			}
		}
	}
}
