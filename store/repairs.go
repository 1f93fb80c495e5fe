package store

import (
	"encoding/binary"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// gapRow exists while an nsqd has registered a topic without any of the channels that the registry had for it.
type gapRow struct {
	at int64
	// intended is set if the nsqd's last durable channel was deleted there. Such a row outlives the registration,
	// so that a restart of the nsqd does not lead to a repair.
	intended bool
	failure  string
}

func (g gapRow) encode() []byte {
	return append(appendBool(binary.AppendUvarint(nil, uint64(g.at)), g.intended), g.failure...)
}

func (v *View) decodeGap(key, row []byte) gapRow {
	r := reader{rest: row}
	g := gapRow{at: int64(r.uvarint()), intended: r.byte() != 0, failure: string(r.rest)}
	if r.failed {
		v.damaged(peersTable, key)
	}
	return g
}

func (v *View) gap(topic string, p registry.ProducerID) (_ gapRow, found bool) {
	key := gapKey(topic, p)
	if row := v.get(peersTable, key); row != nil {
		return v.decodeGap(key, row), true
	}
	return gapRow{}, false
}

// ChannelGaps returns up to limit gaps that were opened before a time in Unix milliseconds, by topic and nsqd. It omits
// those that are intended, and those that consumers cannot find because they await a repair.
func (v *View) ChannelGaps(before int64, limit int) (gaps []registry.ChannelGap) {
	for key, row := range v.rows(peersTable, []byte{gapTag}) {
		first, rest := splitKey(key)
		topic, p, g := string(first), registry.ProducerID(rest), v.decodeGap(key, row)
		repair, repairing := v.repair(topic, p)
		if g.intended || g.at >= before || repair.Hidden || !v.hasDurableChannel(topic) {
			continue
		}
		gaps = append(gaps, registry.ChannelGap{
			Topic: topic, NSQD: p, At: g.at, Failure: g.failure, Repairing: repairing,
		})
		if len(gaps) >= limit {
			break
		}
	}
	return gaps
}

func encodeRepair(r registry.Repair) []byte {
	b := binary.AppendUvarint(binary.AppendUvarint(nil, r.Index), uint64(r.PausingAt))
	return append(appendBool(appendBool(b, r.Hidden), r.Pausing), encodeProducer(nil, r.NSQD)...)
}

func (v *View) decodeRepair(topic string, row []byte) registry.Repair {
	r := reader{rest: row}
	repair := registry.Repair{
		Topic: topic, Index: r.uvarint(), PausingAt: int64(r.uvarint()), Hidden: r.byte() != 0, Pausing: r.byte() != 0,
	}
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

// awaitsRepair reports whether lookups of the topic omit p until its channels are created.
func (v *View) awaitsRepair(topic string, p registry.ProducerID) bool {
	repair, _ := v.repair(topic, p)
	return repair.Hidden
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

// RegisterAndRepair is Register for a topic alone, and requests a repair if the nsqd lacks the topic's channels.
func (c *Change) RegisterAndRepair(id registry.SessionID, p registry.ProducerID, topic string) registry.Result {
	return c.register(id, p, Name{Topic: topic}, true)
}

// openGap is called before a peer registers a topic without a channel.
func (c *Change) openGap(peer uint32, p registry.ProducerID, topic string, wantsRepair bool) {
	if !c.hasFormat(SessionFormat) || !c.hasDurableChannel(topic) {
		return
	}
	h, _, registered := c.registration(registrationKey(topic, "", p))
	g, found := c.gap(topic, p)
	if g.intended || slices.Contains(h.peers, peer) || c.offersChannel(p, topic) {
		return
	}
	if !found {
		c.put(peersTable, gapKey(topic, p), nil, gapRow{at: c.at}.encode())
	}
	// Another peer may have registered the topic first, without requesting a repair. Consumers may then know the nsqd
	// already, so hiding it would be pointless.
	if repair, running := c.repair(topic, p); wantsRepair && g.failure == "" && (!registered || !running) {
		_, info, _ := c.sessions(p)
		repair.Index, repair.Hidden, repair.NSQD = c.meta.Index, !registered, c.info(p, info)
		c.replace(peersTable, repairKey(topic, p), encodeRepair(repair))
	}
}

// offersChannel reports whether p has registered a channel of the topic.
func (v *View) offersChannel(p registry.ProducerID, topic string) bool {
	return slices.ContainsFunc(v.Channels(topic), func(channel string) bool {
		return v.get(topicsTable, registrationKey(topic, channel, p)) != nil
	})
}

// noteChannelDeletedOnNSQD records that a gap is intended if the nsqd has deleted its last durable channel of a topic.
// Only the names of the reporting peer count, because another peer may have failed and never get that UNREGISTER.
func (c *Change) noteChannelDeletedOnNSQD(node registry.NodeID, name Name, p registry.ProducerID) {
	remains := func(channel string) bool { return isDurable(channel) && c.Holds(node, p, name.Topic, channel) }
	if c.hasFormat(SessionFormat) && isDurable(name.Channel) && !slices.ContainsFunc(c.Channels(name.Topic), remains) {
		c.replace(peersTable, gapKey(name.Topic, p), gapRow{at: c.at, intended: true}.encode())
	}
}

// closeGap removes a gap, and cancels its repair unless the topic may have to be unpaused. An intended gap is removed
// only if evenIntended is set.
func (c *Change) closeGap(topic string, p registry.ProducerID, evenIntended bool) {
	g, found := c.gap(topic, p)
	if !found {
		return
	}
	if evenIntended || !g.intended {
		c.discard(peersTable, gapKey(topic, p))
	}
	if repair, found := c.repair(topic, p); found {
		repair.Hidden = false
		c.updateRepair(repair, repair.Pausing)
	}
}

// dropGaps removes the intended gaps of a deleted topic. The others have gone with their registrations.
func (c *Change) dropGaps(topic string) {
	var producers []registry.ProducerID
	for p := range c.rows(peersTable, gapKey(topic, "")) {
		producers = append(producers, registry.ProducerID(p))
	}
	for _, p := range producers {
		c.closeGap(topic, p, true)
	}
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
	repair, found := c.repair(step.Topic, step.Producer)
	if !found && step.Step == registry.RepairDone {
		// If an operator had paused the topic, the repair has ended with the REGISTER of the first channel it created.
		c.remember(registry.ChannelsRepaired, Name{Topic: step.Topic}, step.Producer)
		return registry.ResultChanged
	}
	if !found || repair.Index != step.Index {
		return registry.ResultUnchanged
	}
	switch step.Step {
	case registry.RepairList:
		repair.Hidden = false
	case registry.RepairPause:
		repair.Pausing, repair.PausingAt = true, c.at
	case registry.RepairFailed:
		if g, found := c.gap(step.Topic, step.Producer); found {
			g.failure = step.Failure
			c.replace(peersTable, gapKey(step.Topic, step.Producer), g.encode())
		}
	case registry.RepairDone:
		c.remember(registry.ChannelsRepaired, Name{Topic: step.Topic}, step.Producer)
		fallthrough
	case registry.RepairUnneeded:
		c.closeGap(step.Topic, step.Producer, false)
	}
	c.updateRepair(repair, step.Step < registry.RepairDone)
	return registry.ResultChanged
}
