package store

import (
	"bytes"
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/lookupd/lookupd/registry"
)

// table is a bucket whose rows are part of the state hash; the number goes into
// the hash and is never changed.
type table uint8

// The tables and their keys. 0 is a zero byte, which no name holds; it sorts
// before every byte of a name, so rows lie in the order of the names.
//
//	peers       'i' node id                    -> number
//	            'n' number (4 bytes)           -> node id
//	            'o' node id                    -> last batch of this origin
//	            'd' producer                   -> drain; one per nsqd that is to be left
//	            'e' number (8 bytes)           -> past; the last ones, numbered in order
//	            'l' topic                      -> departure; its last nsqd, outdated while it has one
//	            'a' network 0 producer         -> address; where clients in the network reach it
//	            'k' network                    -> flags; a network whose last address was removed
//	            'm' topic                      -> absence; why it has no undrained nsqd
//	            'u' topic 0 channel            -> unused; one per name without registrations
//	            'p' topic 0 producer           -> legacy gap; only in formats 5 and 6
//	            'r' topic 0 producer           -> repair; the leader is closing the gap
//	            'B' topic 0 producer           -> bare; the topic awaits its first durable channels there
//	            'G' topic 0 producer           -> gap; the nsqd lacks a wanted channel
//	            'C' topic 0 channel            -> channel; which nsqds should have it
//	            'O' topic 0 channel 0 producer -> opt-out; the channel was deleted on the nsqd
//	            'U' producer 0 topic 0 channel -> number; the peer that reported an unconfirmed opt-out
//	            'A' topic 0 producer           -> away; the nsqd has disconnected, and may return with the topic
//	            'P' producer 0 topic 0 host    -> repair; a pause on a host whose ID another one has taken
//	            'T'                            -> index; the latest deletion or relisting of any topic
//	            's' producer 0 number          -> process; the nsqd process whose names that peer holds
//	            'x' hash of a name (2 bytes)   -> deletion; the latest one of any name with that hash
//	            'w' hash of a key (2 bytes)    -> setting; when an operator last set such a drain or address
//	            'c'                            -> members; the cluster as a leader last recorded it
//	            'z' number (8 bytes)           -> past; operators' changes that were evicted from 'e'
//	producers   producer                       -> sessions, info
//	topics      topic 0                        -> name
//	            topic 0 'c' channel            -> name
//	            topic 0 'p' producer           -> registration
//	            topic 0 'r' channel 0 producer -> registration
//	tombstones  topic 0 producer               -> nothing; one per registration with a tombstone
//
// A lookup is the range topic 0 .. topic 0 'q'.
const (
	peersTable      table = 1
	producersTable  table = 2
	topicsTable     table = 3
	tombstonesTable table = 4

	lastTable = tombstonesTable
)

func (t table) String() string {
	return [...]string{"unknown", "peers", "producers", "topics", "tombstones"}[t]
}

const (
	channelTag      = 'c' // in topics: a channel
	producerTag     = 'p' // in topics: a registration of the topic
	registrationTag = 'r' // in topics: a registration of a channel

	numberTag = 'i' // in peers: number of a node id
	nodeTag   = 'n' // in peers: node id of a number
	originTag = 'o' // in peers: last batch
	drainTag  = 'd' // in peers: an nsqd that is to be left; there since DrainFormat

	pastTag      = 'e' // in peers: what happened lately; there since PastFormat
	departureTag = 'l' // in peers: the last nsqd of a topic; there since PastFormat
	addressTag   = 'a' // in peers: the address of an nsqd in a network; there since AddressFormat

	// These rows of peers exist since RetirementFormat.
	absenceTag = 'm'
	unusedTag  = 'u'
	// These rows of peers exist since SessionFormat.
	legacyGapTag = 'p'
	repairTag    = 'r'
	processTag   = 's'
	deletionTag  = 'x'
	// These rows of peers exist since ConditionFormat.
	membersTag = 'c'
	networkTag = 'k'
	settingTag = 'w'
	// These rows of peers exist since RepairFormat.
	bareTag        = 'B'
	channelRowTag  = 'C'
	gapTag         = 'G'
	optOutTag      = 'O'
	listingTag     = 'T'
	unconfirmedTag = 'U'
	// These rows of peers exist since IdentityFormat.
	awayTag      = 'A'
	displacedTag = 'P'
	// The archive must be the last range. View.latest steps back from the end of a range, and bbolt's cursor stops at
	// a page that the same transaction has emptied, so no rows that get deleted may directly follow a history.
	archiveTag = 'z'
)

func numberKey(node registry.NodeID) []byte { return append([]byte{numberTag}, node...) }
func originKey(node registry.NodeID) []byte { return append([]byte{originTag}, node...) }

func drainKey(p registry.ProducerID) []byte { return append([]byte{drainTag}, p...) }

// pastKey is the key of a row of the history. The tag is pastTag or archiveTag.
func pastKey(tag byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{tag}, number)
}

func absenceKey(topic string) []byte { return append([]byte{absenceTag}, topic...) }

func unusedKey(n Name) []byte { return []byte(string(unusedTag) + n.Topic + "\x00" + n.Channel) }

func placementKey(tag byte, at placement) []byte {
	return []byte(string(tag) + at.topic + "\x00" + string(at.nsqd))
}

// parsePlacement reads a placementKey without its tag.
func parsePlacement(key []byte) placement {
	topic, p := splitKey(key)
	return placement{string(topic), registry.ProducerID(p)}
}

func legacyGapKey(topic string, p registry.ProducerID) []byte {
	return placementKey(legacyGapTag, placement{topic, p})
}

func repairKey(topic string, p registry.ProducerID) []byte {
	return placementKey(repairTag, placement{topic, p})
}

func displacedPrefix(p registry.ProducerID) []byte {
	return []byte(string(displacedTag) + string(p) + "\x00")
}

func displacedKey(at placement, hostname string) []byte {
	return append(displacedPrefix(at.nsqd), at.topic+"\x00"+hostname...)
}

func channelKey(n Name) []byte { return []byte(string(channelRowTag) + n.Topic + "\x00" + n.Channel) }

func optOutKey(n Name, p registry.ProducerID) []byte {
	return []byte(string(optOutTag) + n.Topic + "\x00" + n.Channel + "\x00" + string(p))
}

func unconfirmedPrefix(p registry.ProducerID) []byte {
	return []byte(string(unconfirmedTag) + string(p) + "\x00")
}

func unconfirmedKey(n Name, p registry.ProducerID) []byte {
	return append(unconfirmedPrefix(p), n.Topic+"\x00"+n.Channel...)
}

func processKey(p registry.ProducerID, peer uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte(string(processTag)+string(p)+"\x00"), peer)
}

func deletionKey(n Name) []byte {
	return binary.BigEndian.AppendUint16([]byte{deletionTag}, uint16(xxhash.Sum64(nameKey(n))))
}

func settingKey(key []byte) []byte {
	return binary.BigEndian.AppendUint16([]byte{settingTag}, uint16(xxhash.Sum64(key)))
}

func membersKey() []byte { return []byte{membersTag} }

func departureKey(topic string) []byte { return append([]byte{departureTag}, topic...) }

func addressKey(network string, p registry.ProducerID) []byte {
	return []byte(string(addressTag) + network + "\x00" + string(p))
}

func networkKey(network string) []byte { return append([]byte{networkTag}, network...) }

func nodeKey(number uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{nodeTag}, number)
}

// nameKey is the key of a topic or a channel.
func nameKey(n Name) []byte {
	if n.Channel == "" {
		return []byte(n.Topic + "\x00")
	}
	return []byte(n.Topic + "\x00c" + n.Channel)
}

// channelPrefix is what the keys of a topic's channels begin with.
func channelPrefix(topic string) []byte { return []byte(topic + "\x00" + string(channelTag)) }

// channelRegistrationPrefix is what the keys of the registrations of all channels of a topic begin with.
func channelRegistrationPrefix(topic string) []byte {
	return []byte(topic + "\x00" + string(registrationTag))
}

// registrationKey is the key of a registration of the topic, or of the channel unless it
// is "". Without a producer it is what all these keys begin with.
func registrationKey(topic, channel string, p registry.ProducerID) []byte {
	key := make([]byte, 0, len(topic)+len(channel)+len(p)+3)
	key = append(append(key, topic...), 0)
	if channel == "" {
		return append(append(key, producerTag), p...)
	}
	key = append(append(key, registrationTag), channel...)
	return append(append(key, 0), p...)
}

func tombstoneKey(topic string, p registry.ProducerID) []byte {
	return []byte(topic + "\x00" + string(p))
}

// splitKey cuts key at its first zero byte.
func splitKey(key []byte) (first, rest []byte) {
	first, rest, _ = bytes.Cut(key, []byte{0})
	return first, rest
}
