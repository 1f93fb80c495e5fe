package store

import (
	"encoding/binary"
	"iter"

	"github.com/lookupd/lookupd/registry"
)

// nsqd stores a pause with its data, so a pause belongs to a host and not to an address. From IdentityFormat on, a
// pausing repair is displaced when another hostname takes its nsqd's ID: it moves to a row of its own, where it waits
// for its host. The newcomer can then have a repair of the same topic.

// displacedPause is a pausing repair whose nsqd's ID has been taken by another host.
type displacedPause struct {
	registry.Repair
	bareSince uint64
	at        int64 // at is when the pause was displaced, in Unix milliseconds.
}

func (d displacedPause) key() []byte { return displacedKey(placementOf(d.Repair), d.NSQD.Hostname) }

func (c *Change) putDisplaced(d displacedPause) {
	b := binary.AppendUvarint(binary.AppendUvarint(nil, d.bareSince), uint64(d.at))
	c.replace(peersTable, d.key(), append(b, encodeRepair(d.Repair)...))
}

func (v *View) decodeDisplaced(topic string, row []byte) displacedPause {
	r := reader{rest: row}
	d := displacedPause{bareSince: r.uvarint(), at: int64(r.uvarint())}
	d.Repair = v.decodeRepair(topic, r.rest)
	d.Displaced = true
	return d
}

func (v *View) displaced(at placement, hostname string) (_ displacedPause, found bool) {
	if row := v.get(peersTable, displacedKey(at, hostname)); row != nil {
		return v.decodeDisplaced(at.topic, row), true
	}
	return displacedPause{}, false
}

// displacedPauses yields the displaced pauses whose keys have a prefix.
func (v *View) displacedPauses(prefix []byte) iter.Seq[displacedPause] {
	return func(yield func(displacedPause) bool) {
		for suffix, row := range v.rows(peersTable, prefix) {
			_, rest := splitKey([]byte(string(prefix) + string(suffix)))
			topic, _ := splitKey(rest)
			if !yield(v.decodeDisplaced(string(topic), row)) {
				return
			}
		}
	}
}

// isForeign reports whether a leader has begun a repair on another host than the one that has its nsqd's ID now.
func (v *View) isForeign(repair registry.Repair) bool {
	if !hasBegun(repair) || !v.hasFormat(IdentityFormat) {
		return false
	}
	p := repair.NSQD.ID()
	_, info, connected := v.sessions(p)
	return connected && v.info(p, info).Hostname != repair.NSQD.Hostname
}

// displaceForeignRepair is called before the connected nsqd gets a placement, which must not inherit the repair of
// another host.
func (c *Change) displaceForeignRepair(at placement) {
	repair, _ := c.repair(at.topic, at.nsqd)
	if !c.isForeign(repair) {
		return
	}
	if repair.Pausing {
		repair.Index, repair.Hidden = c.meta.Index, false
		c.putDisplaced(displacedPause{Repair: repair, bareSince: c.bareSince(at), at: c.at})
	}
	c.endRepair(at)
	c.review(at, mayClose)
}

// hostArrived is called when an ID gets its first session, or one with another hostname.
func (c *Change) hostArrived(nsqd registry.ProducerInfo) {
	p := nsqd.ID()
	for _, topic := range c.topicsOf(p) {
		c.displaceForeignRepair(placement{topic, p})
	}
	var own []displacedPause
	for d := range c.displacedPauses(displacedPrefix(p)) {
		if d.NSQD.Hostname == nsqd.Hostname {
			own = append(own, d)
		}
	}
	for _, d := range own {
		c.discard(peersTable, d.key())
		c.adoptPause(d.Repair, d.bareSince, p)
	}
}

// advanceDisplaced applies a step to a displaced pause. A leader only follows such a pause to a new address.
func (c *Change) advanceDisplaced(d displacedPause, step registry.AdvanceRepair) registry.Result {
	switch {
	case d.Index > step.Index:
		return registry.ResultUnchanged
	case step.Step == registry.RepairPause && !step.Movable:
		d.Movable = false
		c.putDisplaced(d)
	case step.Step == registry.RepairMove && c.canMovePause(d.Repair, step.To):
		c.discard(peersTable, d.key())
		c.adoptPause(d.Repair, d.bareSince, step.To)
	default:
		return registry.ResultUnchanged
	}
	return registry.ResultChanged
}

// displaceForeignRepairs is called when the format rises to IdentityFormat.
func (c *Change) displaceForeignRepairs() {
	for _, repair := range c.Repairs() {
		c.displaceForeignRepair(placementOf(repair))
	}
}
