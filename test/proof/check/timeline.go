package check

import (
	"slices"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
)

// timeline says when each peer held what for whom, by the reference.
type timeline struct {
	turns  map[place][]turn
	topics map[string][]place
}

type place struct {
	holder reference.Holder
	name   registry.Name
}

// turn is the index from which a name was held, or not held any more.
type turn struct {
	index uint64
	held  bool
	// adopted is set if a new session has taken the name from another peer, as it does before sessionFormat.
	adopted bool
}

func newTimeline() *timeline {
	return &timeline{turns: map[place][]turn{}, topics: map[string][]place{}}
}

// note compares with the registry what a command can have changed.
func (t *timeline) note(r *reference.Registry, c Command) {
	var places []place
	ofSession := func(id registry.SessionID, p registry.ProducerID) {
		h := reference.Holder{Producer: p, Node: id.Node}
		for _, name := range r.Held(h) {
			places = append(places, place{h, name})
		}
		for at := range t.turns {
			if at.holder == h {
				places = append(places, at)
			}
		}
	}
	switch m := c.plain().(type) {
	case registry.OpenSession:
		ofSession(m.Session, m.Producer.ID())
		for _, id := range c.closes {
			ofSession(id, m.Producer.ID())
		}
	case registry.CloseSession:
		ofSession(m.Session, m.Producer)
	case registry.EndOrphan:
		ofSession(m.Session, m.Producer)
	case registry.Register:
		h := reference.Holder{Producer: m.Producer, Node: m.Session.Node}
		places = []place{{h, registry.Name{Topic: m.Topic}}, {h, registry.Name{Topic: m.Topic, Channel: m.Channel}}}
	case registry.Unregister:
		places = slices.Clone(t.topics[m.Topic])
	case registry.Release:
		places = slices.Clone(t.topics[m.Topic])
	case registry.DeleteTopic:
		places = slices.Clone(t.topics[m.Topic])
	case registry.DeleteChannel:
		places = slices.Clone(t.topics[m.Topic])
	case registry.DeletePendingChannel:
		places = slices.Clone(t.topics[m.Topic])
	}
	for _, at := range places {
		turns := t.turns[at]
		held := r.Names[at.name][at.holder]
		if was := len(turns) > 0 && turns[len(turns)-1].held; was == held {
			continue
		}
		if len(turns) == 0 {
			t.topics[at.name.Topic] = append(t.topics[at.name.Topic], at)
		}
		_, opens := c.Command.(registry.OpenSession)
		t.turns[at] = append(turns, turn{c.Index, held, held && opens})
	}
}

// lost reports whether the registry lacks a name that the holder has held up to the last note.
func (t *timeline) lost(r *reference.Registry, h reference.Holder) bool {
	for at, turns := range t.turns {
		if at.holder == h && turns[len(turns)-1].held && !r.Names[at.name][h] {
			return true
		}
	}
	return false
}

// adopted reports whether a name is held at an index only because a session has adopted it after an earlier index.
func (t *timeline) adopted(at place, after, index uint64) bool {
	for _, turn := range slices.Backward(t.turns[at]) {
		if turn.index <= index {
			return turn.adopted && turn.index > after
		}
	}
	return false
}

// was reports whether a name was held, or not held, at any index of a range.
func (t *timeline) was(at place, held bool, from, to uint64) bool {
	before := false
	for _, turn := range t.turns[at] {
		switch {
		case turn.index <= from:
			before = turn.held
		case turn.index <= to && turn.held == held:
			return true
		}
	}
	return before == held
}
