package store

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/lookupd/lookupd/registry"
)

// This file says which index entries follow from a row. Change.put and Change.remove call derive for every row that
// they write, and a snapshot's rows pass through it too, so a new command needs no change here.

// maxScannedChannels is how many channels of a topic a command reads one by one. A topic with more is crowded, and
// stays so while it has a channel. Indexing the channels of all topics would take a third more memory.
const maxScannedChannels = 32

func (v *View) isCrowded(topic string) bool { return v.summary(topic).crowded }

// buildIndexes derives the indexes from all rows.
func (v *View) buildIndexes() {
	v.indexes = newIndexes()
	// The drains come first. They find no registration yet, so none is subtracted twice.
	v.each(func(t table, key, row []byte) { v.derive(addEntries, t, key, row) })
	v.updateWithdrawals()
	v.flushSummary()
}

// derive adds or removes the entries that depend on a row, as the state has it now. row is nil if it does not exist.
func (v *View) derive(op indexOp, t table, key, row []byte) {
	switch {
	case t == peersTable:
		v.derivePeersRow(op, key[0], key[1:], row)
	case row == nil:
	case t == producersTable:
		v.deriveProducer(op, string(key), row)
	case t == topicsTable:
		v.deriveTopicsRow(op, key)
	}
}

// derivePeersRow takes a key without its tag.
func (v *View) derivePeersRow(op indexOp, tag byte, key, row []byte) {
	switch first, rest := splitKey(key); {
	case tag == channelRowTag:
		v.deriveChannel(op, string(first), rest)
	case tag == unconfirmedTag:
		topic, channel := splitKey(rest)
		v.deriveChannel(op, string(topic), channel)
	case row == nil:
	case tag == absenceTag, tag == unusedTag:
		v.reviewWithdrawal(first, rest)
	case tag == awayTag:
		if away, _ := decodeAway(reader{rest: row}); away.resumable {
			port := rest[bytes.LastIndexByte(rest, ':')+1:]
			v.indexes.update(op, awayByHost, string(first), hostKey(away.hostname, string(port)), string(rest))
		}
	case tag == bareTag && v.isCrowded(string(first)):
		since, _ := binary.Uvarint(row)
		v.indexes.update(op, bareByAge, string(first), sortable(since), string(rest))
	case tag == optOutTag && v.isCrowded(string(first)):
		channel, p := splitKey(rest)
		v.indexes.update(op, optOutsByNSQD, string(first), string(p), string(channel))
	case tag == drainTag && v.decodeDrain(registry.ProducerID(key), row).finished:
		for _, topic := range v.topicsOf(registry.ProducerID(key)) {
			v.countUndrained(-op, topic)
		}
	}
}

func (v *View) deriveProducer(op indexOp, p string, row []byte) {
	sessions, info, _ := decodeSessions(row)
	nsqd, _ := decodeInfo(info)
	for _, s := range sessions {
		v.indexes.update(op, nsqdsByPeer, sortable(uint64(s.peer)), sortable(s.epoch), p)
	}
	v.indexes.update(op, nsqdsByName, namesakeKey(nsqd), p, "")
	if !(producerRow{sessions: sessions}).active() {
		return
	}
	v.indexes.update(op, nsqdsByAddress, nsqd.HTTPAddress(), p, "")
	if source, err := nsqd.SourceHTTPAddress(); err == nil {
		v.indexes.update(op, nsqdsBySource, source.String(), p, "")
	}
}

func (v *View) deriveTopicsRow(op indexOp, key []byte) {
	first, rest := splitKey(key)
	switch topic := v.topicName(first); {
	case len(rest) == 0:
	case rest[0] == channelTag:
		v.reviewWithdrawal(first, rest[1:])
		v.deriveChannel(op, topic, rest[1:])
		v.countChannel(op, topic)
	case rest[0] == producerTag:
		p := registry.ProducerID(rest[1:])
		v.indexes.updateTopicsOf(op, p, topic)
		if !v.IsDrained(p) {
			v.countUndrained(op, topic)
		}
	case v.isCrowded(topic):
		channel, p := splitKey(rest[1:])
		v.indexes.update(op, channelsByNSQD, topic, string(p), string(channel))
	}
}

// deriveChannel updates the entry of a channel in channelsByAge, which depends on three rows.
func (v *View) deriveChannel(op indexOp, topic string, channel []byte) {
	if !v.isCrowded(topic) {
		return
	}
	name := Name{Topic: topic, Channel: string(channel)}
	if !isDurable(name.Channel) || !v.Exists(topic, name.Channel) {
		return
	}
	if row := v.channelRow(name); !v.isRetired(name, row) {
		v.indexes.update(op, channelsByAge, topic, channelAge(row), name.Channel)
	}
}

func (v *View) countUndrained(op indexOp, topic string) {
	s := v.summary(topic)
	s.undrained += int32(op)
	v.setSummary(topic, s)
}

// countChannel also decides whether the topic is crowded.
func (v *View) countChannel(op indexOp, topic string) {
	s := v.summary(topic)
	s.channels += int32(op)
	if s.crowded && s.channels == 0 {
		v.deriveCrowded(removeEntries, topic)
		s.crowded = false
	}
	becomesCrowded := !s.crowded && s.channels > maxScannedChannels
	s.crowded = s.crowded || becomesCrowded
	v.setSummary(topic, s)
	if becomesCrowded {
		v.deriveCrowded(addEntries, topic)
	}
}

// deriveCrowded adds or removes all entries that a topic has only because it is crowded.
func (v *View) deriveCrowded(op indexOp, topic string) {
	for channel := range v.rows(topicsTable, channelPrefix(topic)) {
		v.deriveChannel(op, topic, channel)
	}
	deriveAll := func(t table, prefix []byte) {
		for key, row := range v.rows(t, prefix) {
			v.derive(op, t, slices.Concat(prefix, key), row)
		}
	}
	deriveAll(topicsTable, channelRegistrationPrefix(topic))
	deriveAll(peersTable, placementKey(bareTag, placement{topic: topic}))
	deriveAll(peersTable, placementKey(optOutTag, placement{topic: topic}))
}

// channelAge sorts the required channels first, and the others by the arrival of their first REGISTER.
func channelAge(row channelRow) string {
	if row.required {
		return ""
	}
	return sortable(row.receivedAfter)
}

// sortable returns a string that sorts as the number does.
func sortable(number uint64) string { return string(binary.BigEndian.AppendUint64(nil, number)) }

// hostKey is what an away row knows of an nsqd that returns at another address.
func hostKey(hostname, tcpPort string) string { return hostname + "\x00" + tcpPort }

// namesakeKey is what an nsqd keeps when its address changes.
func namesakeKey(nsqd registry.ProducerInfo) string {
	return hostKey(nsqd.Hostname, strconv.Itoa(nsqd.TCPPort)) + "\x00" + strconv.Itoa(nsqd.HTTPPort)
}
