package check

import (
	"math/bits"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

// Most holders, producers and channels of one topic in a round. A holder is a
// producer and a peer through which it declares the topic.
const (
	maxHolders   = 96 // of 8 producers: 3 peers, and 9 that took the place of one
	maxProducers = 32
	maxChannels  = 8
)

// holderSet is a set of holders. It is comparable.
type holderSet [(maxHolders + 63) / 64]uint64

func (s *holderSet) add(h uint8)      { s[h/64] |= 1 << (h % 64) }
func (s *holderSet) remove(h uint8)   { s[h/64] &^= 1 << (h % 64) }
func (s *holderSet) has(h uint8) bool { return s[h/64]&(1<<(h%64)) != 0 }
func (s *holderSet) empty() bool      { return *s == holderSet{} }

func (s *holderSet) meets(o holderSet) bool {
	for i := range s {
		if s[i]&o[i] != 0 {
			return true
		}
	}
	return false
}

// state is one topic, as its clients may know it. It is comparable, so porcupine
// can tell whether it has been in a state before.
type state struct {
	raised   bool // The cluster has sessionFormat.
	exists   bool
	tombs    uint32 // producers
	channels uint8
	awaited  uint8     // awaited has the durable channels of an ephemeral topic that were created for its next nsqd.
	open     holderSet // holders whose newest session is open
	holders  holderSet // of the topic
	channel  [maxChannels]holderSet
	newest   [maxHolders]uint16 // the latest session of each holder that was opened or ended
	logged   uint32             // how many changes that only the log knows are done
}

// action is what an operation does to the state or asks of it; what does not
// change in a partition, such as which producer a holder is of, is in it.
type action struct {
	kind      actionKind
	holder    uint8
	session   uint16    // counts the holder's sessions from 1, 0: never opened
	channel   int8      // -1: the topic itself
	producers uint32    // that a tombstone names
	logged    uint32    // which change it is of those that only the log knows, from 1; 0: none of them
	closes    holderSet // the holders whose sessions an OpenSession closes, because they are of an earlier process
	// vacuous and drops are as in Command.
	vacuous, drops bool
	topic          *topic
	op             *history.Op // for messages; nil if only the log knows it
}

type actionKind uint8

const (
	doRegister actionKind = iota + 1
	doUnregister
	doIdentify
	doEnd
	doCreateTopic
	doDeleteTopic
	doCreateChannel
	doDeleteChannel
	doTombstone
	doEndTombstone
	doRaiseFormat
	doConfirmDeletion
	askLookup
	askChannels
	askExists // a projection of /topics
	askNodes  // a projection of /nodes
)

// answer is what the client was told.
type answer struct {
	found     bool
	producers uint32
	tombs     uint32 // of /nodes: which of the producers are marked
	channels  uint8
	bad       bool // shows what no state can: a foreign or a double producer
}

// topic is what is fixed in a partition.
type topic struct {
	name              string
	ephemeral         bool
	producerOf        [maxHolders]uint8
	family            [maxHolders]holderSet // all holders of the same producer
	ephemeralChannels uint8
}

func newTopic(name string, n *numbers) *topic {
	t := &topic{name: name, ephemeral: registry.IsEphemeral(name)}
	for i, holder := range n.holderOf {
		t.producerOf[i] = uint8(n.producers[holder.Producer])
		for j, other := range n.holderOf {
			if other.Producer == holder.Producer {
				t.family[i].add(uint8(j))
			}
		}
	}
	return t
}

// producers returns whose holders these are.
func (t *topic) producers(holders holderSet) (set uint32) {
	for i, word := range holders {
		for ; word != 0; word &= word - 1 {
			set |= 1 << t.producerOf[64*i+bits.TrailingZeros64(word)]
		}
	}
	return set
}

// step returns whether the answer is right in a state, and the next state.
func (s state) step(a *action, got answer) (bool, state) {
	if a.logged > 0 {
		if a.logged != s.logged+1 {
			return false, s
		}
		s.logged = a.logged
	}
	if a.vacuous { // It must take effect while its name does not exist.
		return !s.exists || a.channel >= 0 && s.channels&(1<<a.channel) == 0, s
	}
	switch a.kind {
	case doIdentify:
		s.identify(a)
	case doEnd:
		s.end(a)
	case doRegister:
		if !s.isOpen(a) {
			return false, s
		}
		s.register(a)
	case doUnregister:
		if !s.isOpen(a) {
			return false, s
		}
		s.unregister(a)
	case doRaiseFormat:
		s.raised = true
	case doCreateTopic:
		s.exists = true
	case doCreateChannel:
		s.exists = true
		s.channels |= 1 << a.channel
		if a.topic.ephemeral && s.channel[a.channel].empty() {
			s.awaited |= 1 << a.channel &^ a.topic.ephemeralChannels
		}
	case doConfirmDeletion: // It can only drop the topic.
	case doDeleteTopic:
		s.drop()
	case doDeleteChannel:
		present := s.channels&(1<<a.channel) != 0
		if present != got.found {
			return false, s
		}
		s.dropChannel(int(a.channel))
	case doTombstone:
		s.tombs |= a.producers & a.topic.producers(s.holders)
	case doEndTombstone:
		s.tombs &^= a.producers
	default:
		return s.shows(a, got), s
	}
	if a.drops {
		if !a.topic.ephemeral || !s.holders.empty() || s.awaited != 0 {
			return false, s
		}
		s.drop()
	}
	return true, s
}

func (s *state) shows(a *action, got answer) bool {
	offers := a.topic.producers(s.holders)
	switch a.kind {
	case askLookup:
		return got.found == s.exists && !got.bad && got.producers == offers&^s.tombs && got.channels == s.channels
	case askChannels:
		return got.channels == s.channels && !got.bad
	case askExists:
		return got.found == s.exists
	case askNodes:
		return !got.bad && got.producers == offers && got.tombs == s.tombs
	}
	return false
}

// isOpen reports whether a change can be done. The log says for which session it is. A
// client knows its connection, whose session may have been opened anew meanwhile.
func (s *state) isOpen(a *action) bool {
	newest := s.newest[a.holder]
	return a.session != 0 && s.open.has(a.holder) && (newest == a.session || a.op != nil && newest > a.session)
}

// identify opens a session; one that was replaced before stays so. Before sessionFormat, the
// holder takes over what others hold for its producer.
func (s *state) identify(a *action) {
	if newest := s.newest[a.holder]; a.session < newest || a.session == newest && s.open.has(a.holder) {
		return
	}
	for holder := range uint8(maxHolders) {
		if a.closes.has(holder) {
			s.end(&action{holder: holder, session: s.newest[holder], topic: a.topic})
		}
	}
	s.newest[a.holder] = a.session
	if s.open.add(a.holder); s.raised {
		return
	}
	family := a.topic.family[a.holder]
	if s.holders.meets(family) {
		s.holders.add(a.holder)
	}
	for c := range s.channel {
		if s.channel[c].meets(family) {
			s.channel[c].add(a.holder)
		}
	}
}

// end ends a session, unless a newer one has replaced it.
func (s *state) end(a *action) {
	if a.session < s.newest[a.holder] {
		return
	}
	if s.newest[a.holder] == a.session && !s.open.has(a.holder) {
		return
	}
	held := s.holders.has(a.holder)
	s.newest[a.holder] = a.session
	s.open.remove(a.holder)
	s.letGo(a)
	if held {
		s.dropIfLeft(a.topic)
	}
}

func (s *state) register(a *action) {
	s.exists = true
	s.holders.add(a.holder)
	if a.channel >= 0 {
		s.channels |= 1 << a.channel
		s.awaited &^= 1 << a.channel
		s.channel[a.channel].add(a.holder)
	}
}

func (s *state) unregister(a *action) {
	if a.channel < 0 {
		s.letGo(a)
		s.dropIfLeft(a.topic)
		return
	}
	s.channel[a.channel].remove(a.holder)
	if a.topic.ephemeralChannels&(1<<a.channel) != 0 && s.channel[a.channel].empty() {
		s.dropChannel(int(a.channel))
	}
}

// letGo takes the holder off the topic and its channels. Only a channel that it
// held can go with it; a tombstone goes with the producer's last holder.
func (s *state) letGo(a *action) {
	for c := range s.channel {
		held := s.channel[c].has(a.holder)
		s.channel[c].remove(a.holder)
		if held && s.channel[c].empty() && a.topic.ephemeralChannels&(1<<c) != 0 {
			s.dropChannel(c)
		}
	}
	s.holders.remove(a.holder)
	s.tombs &= a.topic.producers(s.holders)
}

func (s *state) dropIfLeft(t *topic) {
	hasDurableChannel := s.channels&^t.ephemeralChannels != 0
	if t.ephemeral && s.holders.empty() && (!s.raised || !hasDurableChannel) {
		s.drop()
	}
}

func (s *state) dropChannel(c int) {
	s.channels &^= 1 << c
	s.awaited &^= 1 << c
	s.channel[c] = holderSet{}
}

// drop removes the topic with all that belongs to it; sessions stay.
func (s *state) drop() {
	*s = state{raised: s.raised, open: s.open, newest: s.newest, logged: s.logged}
}
