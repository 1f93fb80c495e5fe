package store

import (
	"cmp"
	"encoding/binary"

	"github.com/lookupd/lookupd/registry"
)

// These are the flags of a repair row. Before RepairFormat, only pausingFlag is ever set.
const (
	pausingFlag = 1 << iota
	fillingFlag
	movableFlag
	pausedByOtherFlag
)

func encodeRepair(r registry.Repair) []byte {
	b := binary.AppendUvarint(binary.AppendUvarint(nil, r.Index), uint64(r.PausingAt))
	var flags byte
	if r.Pausing {
		flags |= pausingFlag
	}
	if r.Filling {
		flags |= fillingFlag
	}
	if r.PausedByOther {
		flags |= pausedByOtherFlag
	}
	if r.Movable {
		flags |= movableFlag
	}
	return append(append(appendBool(b, r.Hidden), flags), encodeProducer(nil, r.NSQD)...)
}

func (v *View) decodeRepair(topic string, row []byte) registry.Repair {
	r := reader{rest: row}
	repair := registry.Repair{Topic: topic, Index: r.uvarint(), PausingAt: int64(r.uvarint()), Hidden: r.byte() != 0}
	flags := r.byte()
	repair.Pausing, repair.Filling = flags&pausingFlag != 0, flags&fillingFlag != 0
	repair.Movable, repair.PausedByOther = flags&movableFlag != 0, flags&pausedByOtherFlag != 0
	_, rest, _ := decodeSessions(r.rest)
	var ok bool
	if repair.NSQD, ok = decodeInfo(rest); !ok {
		v.damaged(peersTable, repairKey(topic, ""))
	}
	return repair
}

func (v *View) repair(topic string, p registry.ProducerID) (_ registry.Repair, found bool) {
	if row := v.get(peersTable, repairKey(topic, p)); row != nil {
		return v.decodeRepair(topic, row), true
	}
	return registry.Repair{}, false
}

// Repairs returns the unfinished repairs, by topic and nsqd.
func (v *View) Repairs() (repairs []registry.Repair) {
	for key, row := range v.rows(peersTable, []byte{repairTag}) {
		topic, p := splitKey(key)
		repair := v.decodeRepair(string(topic), row)
		if _, info, connected := v.sessions(registry.ProducerID(p)); connected {
			repair.NSQD, repair.Connected = v.info(registry.ProducerID(p), info), true
		}
		repairs = append(repairs, repair)
	}
	return repairs
}

// RepairTask is a repair, or a gap that has none yet. In that case its Index is 0.
type RepairTask struct {
	registry.Repair
	// Version is the log index of the latest change that the leader must act on. It goes into AdvanceRepair.Index.
	Version uint64
	// Failure is the reason of the gap's latest RepairFailed.
	Failure string
}

// RepairTasks returns the leader's work. Before RepairFormat, that includes no gap without a repair.
func (v *View) RepairTasks() (tasks []RepairTask) {
	for _, repair := range v.Repairs() {
		if !repair.Connected && !repair.Pausing {
			continue
		}
		g, _ := v.gap(placement{repair.Topic, repair.NSQD.ID()})
		tasks = append(tasks, RepairTask{Repair: repair, Version: max(repair.Index, g.index), Failure: g.failure})
	}
	for at, g := range v.gaps() {
		if v.get(peersTable, repairKey(at.topic, at.nsqd)) == nil {
			_, info, _ := v.sessions(at.nsqd)
			repair := registry.Repair{Topic: at.topic, NSQD: v.info(at.nsqd, info), Connected: true}
			tasks = append(tasks, RepairTask{Repair: repair, Version: g.index, Failure: g.failure})
		}
	}
	return tasks
}

// RegisterAndRepair is Register for a topic alone, and requests a repair if the nsqd lacks the topic's channels.
func (c *Change) RegisterAndRepair(id registry.SessionID, p registry.ProducerID, topic string) registry.Result {
	return c.register(id, p, Name{Topic: topic}, true)
}

// requestRepair is called before a peer with -repair-channels registers a topic without a channel.
func (c *Change) requestRepair(at placement) {
	repair, running := c.repair(at.topic, at.nsqd)
	if c.isRegistered(at, "") {
		// A peer without the flag may have been first. Consumers may then know the nsqd, so hiding it is pointless.
		g, open := c.gap(at)
		if running || g.failure != "" || !open && c.reviews[at] == mayClose {
			return
		}
	} else if repair.Hidden = true; c.firstMissing(at, c.meta.Index) == "" {
		return
	}
	_, info, _ := c.sessions(at.nsqd)
	repair.Index, repair.NSQD = c.meta.Index, c.info(at.nsqd, info)
	c.replace(peersTable, repairKey(at.topic, at.nsqd), encodeRepair(repair))
	c.review(at, mayClose)
}

// updateRepair writes or removes a repair, and notes what that changes for lookups.
func (c *Change) updateRepair(repair registry.Repair, keep bool) {
	name, p := Name{Topic: repair.Topic}, repair.NSQD.ID()
	h, _, _ := c.registration(registrationKey(name.Topic, "", p))
	before := c.isShown(name, p, h)
	if keep {
		c.replace(peersTable, repairKey(name.Topic, p), encodeRepair(repair))
	} else {
		c.discard(peersTable, repairKey(name.Topic, p))
	}
	c.noteShown(name.Topic, p, before, c.isShown(name, p, h))
}

// AdvanceRepair applies a step of a repair. The caller checks its term. The result is ResultUnchanged if the repair was
// requested again, or if it has ended and the step is not RepairDone.
func (c *Change) AdvanceRepair(step registry.AdvanceRepair) registry.Result {
	if !c.hasFormat(RepairFormat) {
		return c.advanceLegacyRepair(step)
	}
	at := placement{step.Topic, step.Producer}
	g, open := c.gap(at)
	repair, found := c.repair(at.topic, at.nsqd)
	if repair.Index > step.Index {
		return registry.ResultUnchanged
	}
	if step.Step == registry.RepairDone { // The REGISTERs of the new channels may have closed the gap already.
		c.remember(registry.ChannelsRepaired, Name{Topic: at.topic}, at.nsqd)
	}
	if !found {
		nsqd, _, connected := c.Producer(at.nsqd)
		if !open || !connected || step.Step == registry.RepairList {
			return result(step.Step == registry.RepairDone)
		}
		repair = registry.Repair{Topic: at.topic, NSQD: nsqd, Index: step.Index}
	}

	keep := true
	switch step.Step {
	case registry.RepairList:
		repair.Hidden = false
	case registry.RepairPause:
		c.noteFoundBare(at)
		repair.Pausing, repair.PausingAt, repair.Movable = true, cmp.Or(repair.PausingAt, c.at), step.Movable
	case registry.RepairFill:
		c.noteFoundBare(at)
		repair.Filling, repair.PausedByOther = true, true
	case registry.RepairMove:
		if keep = false; !c.movePause(repair, step.To) {
			return registry.ResultUnchanged
		}
	case registry.RepairFailed:
		if g.failure = step.Failure; open {
			c.putGap(at, g)
		}
		keep = open && (repair.Pausing || repair.Filling)
		repair = stillFilling(repair)
	case registry.RepairDone, registry.RepairUnneeded:
		isCurrent := g.index <= step.Index // Otherwise a channel may be missing that the leader did not look for.
		if isCurrent {
			c.discard(peersTable, placementKey(gapTag, at))
		}
		keep = !isCurrent && repair.Hidden && step.Step == registry.RepairUnneeded
		if !isCurrent && !keep && (repair.Pausing || repair.Filling) {
			repair, keep = stillFilling(repair), true
		}
	}
	c.updateRepair(repair, keep)
	c.review(at, mayClose)
	return registry.ResultChanged
}

// stillFilling returns what remains of a repair that has no pause to undo, but may have more first channels to create.
func stillFilling(r registry.Repair) registry.Repair {
	return registry.Repair{Topic: r.Topic, NSQD: r.NSQD, Index: r.Index, Filling: true, PausedByOther: r.PausedByOther}
}

// movePause gives the pause of an nsqd that has left to its new ID, and reports whether that is still possible.
func (c *Change) movePause(from registry.Repair, to registry.ProducerID) bool {
	_, _, returned := c.sessions(from.NSQD.ID())
	nsqd, _, connected := c.Producer(to)
	own, _ := c.repair(from.Topic, to)
	if !from.Movable || returned || !connected || own.Pausing {
		return false
	}
	at := placement{from.Topic, to}
	if since := c.bareSince(placement{from.Topic, from.NSQD.ID()}); since > c.bareSince(at) {
		c.setBareSince(at, since)
	}
	from.NSQD, from.Index, from.Hidden = nsqd, c.meta.Index, own.Hidden
	c.updateRepair(from, true)
	c.review(at, mayOpen)
	return true
}
