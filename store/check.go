package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/google/btree"

	"github.com/lookupd/lookupd/registry"
)

// Check reads the whole state and returns all that contradicts, joined, each
// wrapping ErrStateDamaged:
//
//   - the running hash and the counts are right
//   - the indexes are those that the rows give, and tombstones lists each tombstone
//   - a registration's topic, channel and producer exist, and each holder has a
//     session of the producer
//   - who holds a channel holds its topic; channels have no tombstones
//   - a producer has a session, and one at most per peer
//   - each peer's number leads back to it
//   - a name that is marked as unused exists and has no registration
//   - a topic with an absence exists and has no undrained nsqd
//   - the rows of channel repair meet the invariants in docs/dev/registry.md
//   - a legacy gap has its registration unless it is intended
//
// Only tests call it.
func (v *View) Check() error {
	errs := []error{v.checkSums()}
	report := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("%w: "+format, append([]any{ErrStateDamaged}, args...)...))
		}
	}
	for node := range v.rows(peersTable, []byte{numberTag}) {
		id := registry.NodeID(node)
		report(v.node(v.number(id)) == id, "number %d of peer %s is another's", v.number(id), id)
	}
	for p, row := range v.producers("") {
		report(v.info(p, row.info).ID() == p, "producer %q has the row of another", p)
		report(len(row.sessions) > 0, "producer %q has no session", p)
		for i, s := range row.sessions {
			report(i == 0 || row.sessions[i-1].peer < s.peer, "producer %q: sessions out of order", p)
			report(v.get(peersTable, nodeKey(s.peer)) != nil, "producer %q: session of unknown peer %d", p, s.peer)
		}
	}
	for key := range v.rows(peersTable, []byte{unusedTag}) {
		topic, channel := splitKey(key)
		report(v.Exists(string(topic), string(channel)) && !v.IsOffered(string(topic), string(channel)),
			"%q is marked as unused, but is deleted or registered", key)
	}
	for topic := range v.rows(peersTable, []byte{absenceTag}) {
		report(v.Exists(string(topic), "") && !v.hasUndrainedNSQD(string(topic)),
			"topic %q has an absence, but is deleted or has an nsqd", topic)
	}
	v.checkGaps(report)
	v.checkIndexes(report)
	tombstones := 0
	for key, row := range v.rows(topicsTable, nil) {
		first, rest := splitKey(key)
		name := Name{Topic: string(first)}
		report(v.get(topicsTable, nameKey(name)) != nil, "%q: there is no such topic", key)
		if len(rest) == 0 || rest[0] == channelTag {
			continue
		}
		p := registry.ProducerID(rest[1:])
		if rest[0] == registrationTag {
			channel, producer := splitKey(rest[1:])
			name.Channel, p = string(channel), registry.ProducerID(producer)
		} else {
			report(rest[0] == producerTag, "strange key %q", key)
		}
		h, ofTopic := v.decodeRegistration(key, row), registration{}
		sessions, _, _ := v.sessions(p)
		for _, peer := range h.peers {
			hasSession := slices.ContainsFunc(sessions, func(s session) bool { return s.peer == peer })
			report(hasSession, "%q: holder %d has no session", key, peer)
		}
		if name.Channel != "" {
			report(v.get(topicsTable, nameKey(name)) != nil, "%q: there is no such channel", key)
			ofTopic, _, _ = v.registration(registrationKey(name.Topic, "", p))
			lacksTopic := func(peer uint32) bool { return !slices.Contains(ofTopic.peers, peer) }
			report(!slices.ContainsFunc(h.peers, lacksTopic), "%q: a holder does not hold the topic", key)
			report(h.tombstonedAt == 0, "%q: tombstone of a channel", key)
		} else if h.tombstonedAt != 0 {
			tombstones++
			report(v.get(tombstonesTable, tombstoneKey(name.Topic, p)) != nil, "tombstones lacks %q", key)
		}
	}
	listed := len(v.Tombstones())
	report(listed == tombstones, "tombstones has %d rows for %d tombstones", listed, tombstones)
	return errors.Join(append(errs, v.err)...)
}

// checkGaps is the part of Check that concerns channel repair.
func (v *View) checkGaps(report func(ok bool, format string, args ...any)) {
	for key, row := range v.rows(peersTable, []byte{legacyGapTag}) {
		at, intended := parsePlacement(key), v.decodeLegacyGap(key, row).intended
		report(v.isRegistered(at, "") || intended && v.Exists(at.topic, ""), "gap %q is outdated", key)
	}
	for at := range v.gaps() {
		report(v.isRegistered(at, "") && v.firstMissing(at, v.bareSince(at)) != "", "gap %v is outdated", at)
	}
	for _, repair := range v.Repairs() {
		at := placement{repair.Topic, repair.NSQD.ID()}
		_, open := v.gap(at)
		open = open || v.get(peersTable, legacyGapKey(at.topic, at.nsqd)) != nil
		report(open || (repair.Pausing || repair.Filling) && !repair.Hidden, "the repair of %v is outdated", at)
		own, _ := v.repair(at.topic, at.nsqd)
		report(!v.isForeign(own) || !v.isRegistered(at, ""), "%v has the repair of another host", at)
	}
	for key := range v.rows(peersTable, []byte{awayTag}) {
		report(v.Exists(parsePlacement(key).topic, ""), "the away row %q has no topic", key)
	}
	for key := range v.rows(peersTable, []byte{bareTag}) {
		at := parsePlacement(key)
		repair, _ := v.repair(at.topic, at.nsqd)
		report(v.isRegistered(at, "") && !v.offersDurableChannel(at) || repair.Pausing || repair.Filling,
			"%v is not bare", at)
	}
	for _, tag := range []byte{channelRowTag, optOutTag} {
		for key := range v.rows(peersTable, []byte{tag}) {
			topic, rest := splitKey(key)
			channel, _ := splitKey(rest)
			report(v.Exists(string(topic), string(channel)), "row %c %q has no channel", tag, key)
		}
	}
	for _, o := range v.UnconfirmedOptOuts() {
		_, _, connected := v.sessions(o.Producer)
		report(connected && o.UnregisteredAt != 0, "the opt-out %+v is outdated", o)
	}
}

// checkIndexes compares the indexes with those that a peer would derive from a snapshot of the same rows.
func (v *View) checkIndexes(report func(ok bool, format string, args ...any)) {
	built := &View{tx: v.tx, meta: v.meta, format: v.format}
	built.buildIndexes()
	v.flushSummary()
	for _, s := range elements(v.indexes.summaries) {
		// A topic stays crowded when it loses channels, which the rows do not show.
		if counts := built.summary(s.topic); s.crowded && !counts.crowded {
			counts.crowded = true
			built.setSummary(s.topic, counts)
			built.deriveCrowded(addEntries, s.topic)
		}
	}
	built.flushSummary()
	haveSameTopics := func(a, b nsqdTopics) bool {
		return a.nsqd == b.nsqd && slices.Equal(elements(a.topics), elements(b.topics))
	}
	report(slices.EqualFunc(elements(v.indexes.nsqds), elements(built.indexes.nsqds), haveSameTopics),
		"the topics of the nsqds differ from the rows")
	for kind, tree := range v.indexes.entries {
		want := elements(built.indexes.entries[kind])
		report(slices.Equal(elements(tree), want), "index %d differs from the rows", kind)
	}
	got, want := elements(v.indexes.summaries), elements(built.indexes.summaries)
	report(slices.Equal(got, want), "the summaries of the topics are %v, their rows give %v", got, want)
	report(v.Counts() == built.Counts(), "the counts are %+v, the rows give %+v", v.Counts(), built.Counts())
}

func elements[T any](tree *btree.BTreeG[T]) (all []T) {
	tree.Ascend(func(element T) bool {
		all = append(all, element)
		return true
	})
	return all
}
