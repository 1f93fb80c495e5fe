package store

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strconv"

	"github.com/lookupd/lookupd/registry"
)

// awayRow is written from IdentityFormat on when a placement ends with its nsqd's connection, if the topic has no
// durable channel there or if other rows outlast it. It dates those rows, and lets a leader tell a reconnect from a
// restart. It stays until the topic has a durable channel there again, is unregistered, or is forgotten.
type awayRow struct {
	index uint64
	at    int64
	// resumable is set if the topic had no durable channel. bareSince is 0 if that is because they were deleted.
	resumable bool
	bareSince uint64
	startTime int64 // startTime is 0 if it is unknown.
	hostname  string
}

func (a awayRow) encode() []byte {
	b := binary.AppendUvarint(binary.AppendUvarint(nil, a.index), uint64(a.at))
	b = binary.AppendUvarint(appendBool(b, a.resumable), a.bareSince)
	return appendText(binary.AppendUvarint(b, uint64(a.startTime)), a.hostname)
}

func decodeAway(r reader) (a awayRow, ok bool) {
	a = awayRow{index: r.uvarint(), at: int64(r.uvarint()), resumable: r.byte() != 0, bareSince: r.uvarint()}
	a.startTime, a.hostname = int64(r.uvarint()), r.text()
	return a, !r.failed
}

func (v *View) away(at placement) (a awayRow, found bool) {
	found = v.readRow(placementKey(awayTag, at), func(r reader) (ok bool) {
		a, ok = decodeAway(r)
		return ok
	})
	return a, found
}

// recordAway writes the away rows for the topics of p whose last registration a peer has just released.
func (c *Change) recordAway(p registry.ProducerID, peer uint32) {
	if !c.hasFormat(IdentityFormat) || len(c.released) == 0 {
		return
	}
	nsqd, _, _ := c.Producer(p)
	var startTime int64
	if process, _ := c.process(p, peer); process.hostname == nsqd.Hostname {
		startTime = process.startTime
	}
	for _, name := range c.released {
		if name.Channel != "" || !c.Exists(name.Topic, "") {
			continue
		}
		at := placement{name.Topic, p}
		row := awayRow{index: c.meta.Index, at: c.at, startTime: startTime, hostname: nsqd.Hostname}
		switch earlier, _ := c.away(at); {
		case c.reviews[at] == mayBeBare: // A durable channel was released with the topic.
			if repair, _ := c.repair(at.topic, at.nsqd); !hasBegun(repair) && len(c.optOutsOf(at)) == 0 {
				c.discard(peersTable, placementKey(awayTag, at))
				continue
			}
		case earlier.resumable && earlier.startTime == row.startTime && earlier.hostname == row.hostname:
			row.resumable, row.bareSince = true, earlier.bareSince // No leader has resumed the earlier absence.
		default:
			row.resumable, row.bareSince = true, c.bareSince(at)
		}
		c.replace(peersTable, placementKey(awayTag, at), row.encode())
	}
}

// BareSince returns the log index since which an nsqd is known to have had a topic without a durable channel, or 0.
// That lasts while the nsqd is away, and follows its host name and TCP port to a new address. It is 0 once a repair
// has begun, because the topic is then about to get its channels.
func (v *View) BareSince(topic string, nsqd registry.ProducerInfo) uint64 {
	own := placement{topic, nsqd.ID()}
	if repair, _ := v.repair(topic, own.nsqd); hasBegun(repair) {
		return 0
	}
	if away, _ := v.away(own); away.resumable {
		return cmp.Or(away.bareSince, away.index)
	}
	since := cmp.Or(v.bareSinceElsewhere(topic, nsqd), v.bareSince(own))
	if since == 0 && v.isRegistered(own, "") && !v.offersDurableChannel(own) {
		return 1 // Its last channel was deleted, and no row says when.
	}
	return since
}

// bareSinceElsewhere is BareSince for the earlier addresses of an nsqd. It returns 0 for a topic without channels,
// which needs no repair.
func (v *View) bareSinceElsewhere(topic string, nsqd registry.ProducerInfo) uint64 {
	if v.CountChannels(topic) == 0 {
		return 0
	}
	for p := range v.indexes.under(awayByHost, topic, hostKey(nsqd.Hostname, strconv.Itoa(nsqd.TCPPort))) {
		at := placement{topic, registry.ProducerID(p)}
		if repair, _ := v.repair(topic, at.nsqd); !hasBegun(repair) {
			away, _ := v.away(at)
			return cmp.Or(away.bareSince, away.index)
		}
	}
	return 0
}

// resumeBare is called when the leader has found that the process which had a topic without a durable channel has
// only reconnected. The topic wants what it wanted before, and not the channels that consumers have created since.
func (c *Change) resumeBare(at placement, stepIndex uint64) registry.Result {
	away, _ := c.away(at)
	if g, _ := c.gap(at); !away.resumable || max(g.index, away.index) > stepIndex || !c.isRegistered(at, "") {
		return registry.ResultUnchanged
	}
	c.discard(peersTable, placementKey(awayTag, at))
	if away.bareSince == 0 {
		c.discard(peersTable, placementKey(bareTag, at))
	} else if c.bareSince(at) > 0 {
		c.setBareSince(at, away.bareSince)
	}
	c.review(at, mayClose)
	return registry.ResultChanged
}

// Leftovers returns what is kept about the nsqds that have left, by topic and nsqd.
func (v *View) Leftovers() []registry.Leftover {
	all := map[placement]*registry.Leftover{}
	of := func(at placement) *registry.Leftover {
		if all[at] == nil {
			all[at] = &registry.Leftover{Topic: at.topic, NSQD: at.nsqd}
		}
		return all[at]
	}
	for _, repair := range v.Repairs() {
		if !repair.Connected {
			l := of(placementOf(repair))
			l.Gap, l.Pause = true, l.Pause || repair.Pausing
		}
	}
	for d := range v.displacedPauses([]byte{displacedTag}) {
		l := of(placementOf(d.Repair))
		l.LeftAt = max(l.LeftAt, d.at)
	}
	for key := range v.rows(peersTable, []byte{optOutTag}) {
		topic, rest := splitKey(key)
		if _, p := splitKey(rest); !v.isConnected(registry.ProducerID(p)) {
			of(placement{string(topic), registry.ProducerID(p)}).OptOuts++
		}
	}
	for key := range v.rows(peersTable, []byte{awayTag}) {
		if at := parsePlacement(key); all[at] != nil || !v.isConnected(at.nsqd) {
			away, _ := v.away(at)
			l := of(at)
			l.LeftAt = max(l.LeftAt, away.at)
		}
	}
	leftovers := make([]registry.Leftover, 0, len(all))
	for _, at := range slices.SortedFunc(maps.Keys(all), comparePlacements) {
		leftovers = append(leftovers, *all[at])
	}
	return leftovers
}

func comparePlacements(a, b placement) int {
	return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.nsqd, b.nsqd))
}

func (v *View) isConnected(p registry.ProducerID) bool {
	return v.get(producersTable, []byte(p)) != nil
}

// Forget removes what is kept about a topic on the hosts that have left an ID. It does nothing if any of that is newer
// than log index m.ListedAt, and never touches the rows of the host that is connected.
func (c *Change) Forget(m registry.Forget) registry.Result {
	at := placement{m.Topic, m.Producer}
	var keys [][]byte
	var newest uint64
	add := func(key []byte, index uint64) { keys, newest = append(keys, key), max(newest, index) }

	for d := range c.displacedPauses(displacedKey(at, "")) {
		add(d.key(), d.Index)
	}
	connected := c.isConnected(at.nsqd)
	if repair, found := c.repair(at.topic, at.nsqd); found && (!connected || c.isForeign(repair)) {
		add(repairKey(at.topic, at.nsqd), repair.Index)
	}
	if !connected {
		if away, found := c.away(at); found {
			add(placementKey(awayTag, at), away.index)
		}
		for _, name := range c.optOutsOf(at) {
			add(optOutKey(name, at.nsqd), c.optOutIndex(name, at.nsqd))
		}
	}

	if len(keys) == 0 || newest > m.ListedAt {
		return registry.ResultUnchanged
	}
	for _, key := range keys {
		c.discard(peersTable, key)
	}
	c.review(at, mayClose) // This removes the bare row of the repair.
	return registry.ResultChanged
}
