package store

import (
	"cmp"
	"encoding/binary"

	"github.com/lookupd/lookupd/registry"
)

// A repair row is in one of three states. docs/dev/repair.md shows the transitions.
//
//	requested  A peer has asked for the repair. The row lasts while the topic is bare and has a gap.
//	pausing    A leader may have paused the topic. The row lasts until a leader commits that it is unpaused.
//	filling    The topic may have only some of its first channels, and lookupd has no pause to undo. The row lasts
//	           while there is a gap, and under someone else's pause also while the nsqd is away.
//
// In each state, Hidden says whether lookups omit the nsqd. If Pausing and Filling are both set, the state is pausing.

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
	nsqd, ok := decodeInfo(rest)
	if !ok {
		v.damaged(peersTable, repairKey(topic, ""))
	}
	repair.NSQD = nsqd
	return repair
}

func (v *View) repair(topic string, p registry.ProducerID) (_ registry.Repair, found bool) {
	if row := v.get(peersTable, repairKey(topic, p)); row != nil {
		return v.decodeRepair(topic, row), true
	}
	return registry.Repair{}, false
}

// Repairs returns the unfinished repairs by topic and nsqd, followed by the pauses that have been displaced.
func (v *View) Repairs() (repairs []registry.Repair) {
	for key, row := range v.rows(peersTable, []byte{repairTag}) {
		topic, p := splitKey(key)
		repair := v.decodeRepair(string(topic), row)
		repair.Displaced = v.isForeign(repair)
		if _, info, connected := v.sessions(registry.ProducerID(p)); connected && !repair.Displaced {
			repair.NSQD, repair.Connected = v.info(registry.ProducerID(p), info), true
		}
		repairs = append(repairs, repair)
	}
	for d := range v.displacedPauses([]byte{displacedTag}) {
		repairs = append(repairs, d.Repair)
	}
	return repairs
}

// RepairTask is a repair, or a gap that has none yet. In that case its Index is 0.
type RepairTask struct {
	registry.Repair
	// Version is the log index of the latest change that the leader must act on. The leader returns it as
	// AdvanceRepair.Index, which tells the registry whether a step has taken that change into account.
	Version uint64
	// Failure is the reason of the gap's latest RepairFailed.
	Failure string
	// MayResume is set if the nsqd had the topic without a durable channel when it last disconnected. Earlier is the
	// process that it was then: the leader proposes RepairResume if that is still running.
	MayResume bool
	Earlier   EarlierProcess
}

// EarlierProcess is what the registry remembers of a process that has disconnected.
type EarlierProcess struct {
	Hostname  string
	StartTime int64 // StartTime is 0 if it is unknown.
}

// RepairTasks returns the leader's work. Before RepairFormat, that includes no gap without a repair.
func (v *View) RepairTasks() (tasks []RepairTask) {
	for _, repair := range v.Repairs() {
		if !repair.Connected && !repair.Pausing {
			continue
		}
		var g gapRow
		if repair.Connected { // Otherwise a gap is that of another host.
			g, _ = v.gap(placementOf(repair))
		}
		tasks = append(tasks, v.newTask(repair, g))
	}
	for at, g := range v.gaps() {
		if v.get(peersTable, repairKey(at.topic, at.nsqd)) == nil {
			_, info, _ := v.sessions(at.nsqd)
			repair := registry.Repair{Topic: at.topic, NSQD: v.info(at.nsqd, info), Connected: true}
			tasks = append(tasks, v.newTask(repair, g))
		}
	}
	return tasks
}

func (v *View) newTask(repair registry.Repair, g gapRow) RepairTask {
	task := RepairTask{Repair: repair, Version: max(repair.Index, g.index), Failure: g.failure}
	if g.index == 0 {
		return task
	}
	if away, _ := v.away(placementOf(repair)); away.resumable {
		task.MayResume, task.Earlier = true, EarlierProcess{Hostname: away.hostname, StartTime: away.startTime}
	}
	return task
}

// RegisterAndRepair is Register for a topic alone, and requests a repair if the nsqd lacks the topic's channels.
func (c *Change) RegisterAndRepair(id registry.SessionID, p registry.ProducerID, topic string) registry.Result {
	return c.register(id, p, Name{Topic: topic}, true)
}

// requestRepair is called before a peer with -repair-channels registers a topic without a channel.
func (c *Change) requestRepair(at placement) {
	repair, exists := c.repair(at.topic, at.nsqd)
	if c.isRegistered(at, "") {
		// A peer without the flag may have been first. Consumers may then know the nsqd, so hiding it is pointless.
		if exists || !c.mayHaveUntriedGap(at) {
			return
		}
	} else {
		if c.firstMissing(at, c.meta.Index) == "" {
			return
		}
		repair.Hidden = true
	}
	_, info, _ := c.sessions(at.nsqd)
	repair.Index, repair.NSQD = c.meta.Index, c.info(at.nsqd, info)
	c.replace(peersTable, repairKey(at.topic, at.nsqd), encodeRepair(repair))
	c.review(at, mayClose)
}

// mayHaveUntriedGap reports whether a placement has a gap whose repair has not failed, or may get one in this entry.
func (c *Change) mayHaveUntriedGap(at placement) bool {
	if g, open := c.gap(at); open {
		return g.failure == ""
	}
	return c.reviews[at] > mayClose
}

// putRepair writes a repair, and notes what that changes for lookups.
func (c *Change) putRepair(repair registry.Repair) {
	at := placementOf(repair)
	before := c.IsListed(at.nsqd, at.topic)
	c.replace(peersTable, repairKey(at.topic, at.nsqd), encodeRepair(repair))
	c.noteShown(at.topic, at.nsqd, before, c.IsListed(at.nsqd, at.topic))
}

// endRepair removes a repair if there is one, and notes what that changes for lookups.
func (c *Change) endRepair(at placement) {
	before := c.IsListed(at.nsqd, at.topic)
	c.discard(peersTable, repairKey(at.topic, at.nsqd))
	c.noteShown(at.topic, at.nsqd, before, c.IsListed(at.nsqd, at.topic))
}

func placementOf(r registry.Repair) placement { return placement{r.Topic, r.NSQD.ID()} }

// hasBegun reports whether a leader has begun to create the topic's first channels.
func hasBegun(r registry.Repair) bool { return r.Pausing || r.Filling }

// AdvanceRepair applies a step of a repair. The caller checks its term. The result is ResultUnchanged if the repair was
// requested again, if the step is meant for another host, or if the repair has ended and the step is not RepairDone.
func (c *Change) AdvanceRepair(step registry.AdvanceRepair) registry.Result {
	if !c.hasFormat(RepairFormat) {
		return c.advanceLegacyRepair(step)
	}
	at := placement{step.Topic, step.Producer}
	if d, found := c.displaced(at, step.Hostname); found {
		return c.advanceDisplaced(d, step)
	}
	repair, exists := c.repair(at.topic, at.nsqd)
	nsqd, _, connected := c.Producer(at.nsqd)
	if connected && c.hasFormat(IdentityFormat) && !c.isForeign(repair) {
		repair.NSQD = nsqd // Until a leader has begun it, a repair belongs to whichever host has the ID.
	}
	isForOtherHost := step.Hostname != "" && step.Hostname != repair.NSQD.Hostname && (exists || connected)
	if repair.Index > step.Index || isForOtherHost {
		return registry.ResultUnchanged
	}
	if step.Step == registry.RepairResume {
		return c.resumeBare(at, step.Index)
	}
	if step.Step == registry.RepairDone { // The REGISTERs of the new channels may have closed the gap already.
		c.remember(registry.ChannelsRepaired, Name{Topic: at.topic}, at.nsqd)
	}
	if !exists { // A leader with -repair-channels also closes the gaps for which no peer has requested a repair.
		if _, open := c.gap(at); !open || !connected || step.Step == registry.RepairList {
			return result(step.Step == registry.RepairDone)
		}
		repair = registry.Repair{Topic: at.topic, NSQD: nsqd, Index: step.Index}
	}

	switch step.Step {
	case registry.RepairList:
		repair.Hidden = false
		c.putRepair(repair)
	case registry.RepairPause:
		c.noteFoundBare(at)
		repair.Pausing, repair.PausingAt, repair.Movable = true, cmp.Or(repair.PausingAt, c.at), step.Movable
		c.putRepair(repair)
	case registry.RepairFill:
		c.noteFoundBare(at)
		repair.Filling, repair.PausedByOther = true, true
		c.putRepair(repair)
	case registry.RepairMove:
		if !c.canMovePause(repair, step.To) {
			return registry.ResultUnchanged
		}
		c.adoptPause(repair, c.bareSince(at), step.To)
		c.endRepair(at)
	case registry.RepairFailed:
		c.failRepair(repair, step.Failure)
	case registry.RepairDone, registry.RepairUnneeded:
		c.finishRepair(repair, step)
	}
	c.review(at, mayClose)
	return registry.ResultChanged
}

// failRepair records the failure in the gap, which stays open so that the leader retries.
func (c *Change) failRepair(repair registry.Repair, failure string) {
	at := placementOf(repair)
	g, open := c.gap(at)
	if open {
		g.failure = failure
		c.putGap(at, g)
	}
	if open && hasBegun(repair) {
		c.putRepair(stillFilling(repair))
	} else {
		c.endRepair(at)
	}
}

// finishRepair is called when the leader has seen all channels on the nsqd that were wanted at log index step.Index.
func (c *Change) finishRepair(repair registry.Repair, step registry.AdvanceRepair) {
	at := placementOf(repair)
	g, _ := c.gap(at)
	switch sawLatestGap := g.index <= step.Index; {
	case sawLatestGap:
		c.discard(peersTable, placementKey(gapTag, at))
		c.endRepair(at)
	// In the remaining cases, a channel may be missing that the leader did not look for.
	case repair.Hidden && step.Step == registry.RepairUnneeded:
		c.putRepair(repair)
	case hasBegun(repair):
		c.putRepair(stillFilling(repair))
	default:
		c.endRepair(at)
	}
}

// stillFilling returns what remains of a repair that has no pause to undo, but may have more first channels to create.
func stillFilling(r registry.Repair) registry.Repair {
	return registry.Repair{Topic: r.Topic, NSQD: r.NSQD, Index: r.Index, Filling: true, PausedByOther: r.PausedByOther}
}

// canMovePause reports whether the pause of an nsqd can still be given to a new ID.
func (c *Change) canMovePause(from registry.Repair, to registry.ProducerID) bool {
	hasLeft := from.Displaced || c.isForeign(from) || !c.isConnected(from.NSQD.ID())
	successor, _, hasArrived := c.Producer(to)
	if c.hasFormat(IdentityFormat) && successor.Hostname != from.NSQD.Hostname {
		return false
	}
	own, _ := c.repair(from.Topic, to)
	return from.Movable && hasLeft && hasArrived && (!own.Pausing || c.isForeign(own))
}

// adoptPause gives a pause to the ID that its host has now. The caller removes the pause from where it was.
func (c *Change) adoptPause(repair registry.Repair, bareSince uint64, to registry.ProducerID) {
	at := placement{repair.Topic, to}
	c.displaceForeignRepair(at)
	if bareSince > c.bareSince(at) {
		c.setBareSince(at, bareSince)
	}
	own, _ := c.repair(at.topic, at.nsqd)
	repair.NSQD, _, _ = c.Producer(to)
	repair.Index, repair.Hidden = c.meta.Index, own.Hidden
	c.putRepair(repair)
	c.review(at, mayOpen)
}
