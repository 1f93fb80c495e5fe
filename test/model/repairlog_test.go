package model_test

import (
	"fmt"
	"maps"
	"slices"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/test/model/reference"
)

// repairLog follows what peers have requested and what leaders have announced, from cluster format 7 on. The oracle
// takes its knowledge of repairs from here and never from the product's rows, or a stale row would excuse its own
// consequences.
//
// It does not know which channels are wanted, so it is a bound and not a second implementation: it says when lookups
// may omit an nsqd, and when a repair may be unfinished. Only the intent to pause is exact.
type repairLog struct {
	reference *reference.Registry
	format    int
	repairs   map[reference.Placement]loggedRepair
	// displaced has the repairs that were under way when another host took their nsqd's ID.
	displaced map[hostPlacement]loggedRepair
	// These have the last entry that may have added a missing channel, by its topic and by its nsqd.
	topicChanged map[string]uint64
	nsqdChanged  map[registry.ProducerID]uint64
}

// loggedRepair is what the log says about the repair of a topic on an nsqd. The zero value means that there is none.
type loggedRepair struct {
	hiddenSince uint64 // The entry whose request allows lookups to omit the nsqd, or 0.
	pausing     bool   // A leader's intent to pause was acknowledged, and no leader has withdrawn it.
	moved       bool   // That intent has followed its nsqd from an earlier address.
	filling     bool   // A leader may have created only some of the topic's first channels.
	otherPause  bool   // It began to create them under someone else's pause.
	hostname    string // The host on which it is under way. It is empty before cluster format 8.
}

// hostPlacement is a topic on the nsqd of one host.
type hostPlacement struct {
	reference.Placement
	hostname string
}

func newRepairLog(r *reference.Registry, format int) *repairLog {
	return &repairLog{
		reference: r, format: format,
		repairs: map[reference.Placement]loggedRepair{}, displaced: map[hostPlacement]loggedRepair{},
		topicChanged: map[string]uint64{}, nsqdChanged: map[registry.ProducerID]uint64{},
	}
}

// isUnderWay reports whether a leader has begun to create the first channels of a topic, and may not have finished.
func (r loggedRepair) isUnderWay() bool { return r.pausing || r.filling }

// apply is called before the reference applies a command.
func (l *repairLog) apply(index uint64, c registry.Command, result registry.Result) {
	if result.Err() != nil {
		return
	}
	switch c := unguarded(c).(type) {
	case registry.RegisterAndRepair:
		// Consumers may know an nsqd that has the topic already, so only a new one may be hidden.
		if !l.reference.Offers(c.Producer, registry.Name{Topic: c.Topic}) {
			at := reference.Placement{Topic: c.Topic, Producer: c.Producer}
			r := l.repairs[at]
			r.hiddenSince = index
			l.repairs[at], l.nsqdChanged[c.Producer] = r, index
		}
	case registry.AdvanceRepair:
		if result == registry.ResultChanged {
			l.advance(c)
		}
	case registry.Register:
		if len(l.reference.Names[registry.Name{Topic: c.Topic, Channel: c.Channel}]) == 0 {
			l.topicChanged[c.Topic] = index
		}
	case registry.CreateChannel:
		l.topicChanged[c.Topic] = index
	case registry.RequireChannel:
		l.topicChanged[c.Topic] = index
	case registry.OpenSession:
		l.nsqdChanged[c.Producer.ID()] = index
		if l.format >= store.IdentityFormat {
			l.changeHost(c.Producer)
		}
	case registry.Forget:
		if result == registry.ResultChanged {
			l.forget(reference.Placement{Topic: c.Topic, Producer: c.Producer})
		}
	case registry.CloseSession:
		l.nsqdChanged[c.Producer] = index
	case registry.EndOrphan:
		l.nsqdChanged[c.Producer] = index
	case registry.Release:
		l.nsqdChanged[c.Producer] = index
	}
}

// changeHost leaves each repair that is under way with its host.
func (l *repairLog) changeHost(nsqd registry.ProducerInfo) {
	for at, r := range l.repairs {
		if at.Producer == nsqd.ID() && r.isUnderWay() && r.hostname != nsqd.Hostname {
			l.displaced[hostPlacement{at, r.hostname}] = r
			l.repairs[at] = loggedRepair{hiddenSince: r.hiddenSince}
		}
	}
	for at, r := range l.displaced {
		if at.Producer == nsqd.ID() && at.hostname == nsqd.Hostname {
			r.hiddenSince = l.repairs[at.Placement].hiddenSince
			l.repairs[at.Placement] = r
			delete(l.displaced, at)
		}
	}
}

// forget ends the repairs of the hosts that are not connected.
func (l *repairLog) forget(at reference.Placement) {
	maps.DeleteFunc(l.displaced, func(d hostPlacement, _ loggedRepair) bool { return d.Placement == at })
	if !slices.ContainsFunc(slices.Collect(maps.Keys(l.reference.Sessions)), func(h holder) bool {
		return h.Producer == at.Producer
	}) {
		delete(l.repairs, at)
	}
}

// all yields the repairs of all hosts.
func (l *repairLog) all(yield func(reference.Placement, loggedRepair) bool) {
	for at, r := range l.repairs {
		if !yield(at, r) {
			return
		}
	}
	for at, r := range l.displaced {
		if !yield(at.Placement, r) {
			return
		}
	}
}

// advance follows a step that was acknowledged to the leader.
func (l *repairLog) advance(step registry.AdvanceRepair) {
	at := reference.Placement{Topic: step.Topic, Producer: step.Producer}
	r, isDisplaced := l.displaced[hostPlacement{at, step.Hostname}]
	if !isDisplaced {
		r = l.repairs[at]
	}
	switch step.Step {
	case registry.RepairList:
		r.hiddenSince = 0
	case registry.RepairPause:
		r.pausing, r.hostname = true, step.Hostname
	case registry.RepairFill:
		r.filling, r.otherPause, r.hostname = true, true, step.Hostname
	case registry.RepairMove:
		to := reference.Placement{Topic: step.Topic, Producer: step.To}
		r.hiddenSince, r.moved = l.repairs[to].hiddenSince, true
		l.repairs[to], r = r, loggedRepair{}
	case registry.RepairFailed:
		r = loggedRepair{filling: r.isUnderWay(), otherPause: r.otherPause, hostname: r.hostname}
	case registry.RepairDone, registry.RepairUnneeded:
		sawEverything := max(l.topicChanged[at.Topic], l.nsqdChanged[at.Producer]) <= step.Index
		r.pausing, r.moved, r.filling = false, false, r.isUnderWay() && !sawEverything
		if step.Step == registry.RepairDone {
			r.hiddenSince = 0
		}
	}
	if isDisplaced {
		l.displaced[hostPlacement{at, step.Hostname}] = r
	} else {
		l.repairs[at] = r
	}
}

// endEntry ends what the registrations have made pointless. It is called after the reference has applied an entry.
func (l *repairLog) endEntry() {
	for at, r := range l.repairs {
		registered := l.reference.Offers(at.Producer, registry.Name{Topic: at.Topic})
		has, lacks := l.durableChannels(at)
		if !registered || has > 0 || lacks == 0 {
			r.hiddenSince = 0
		}
		if registered && lacks == 0 {
			r.filling = false
		}
		// A pause survives a restart of the nsqd, and so do the messages that wait for the remaining channels.
		if !registered && !r.otherPause {
			r.filling = false
		}
		r.otherPause = r.otherPause && r.isUnderWay()
		if !r.isUnderWay() {
			r.hostname = ""
		}
		l.repairs[at] = r
		if r == (loggedRepair{}) {
			delete(l.repairs, at)
		}
	}
	maps.DeleteFunc(l.displaced, func(_ hostPlacement, r loggedRepair) bool { return !r.isUnderWay() })
}

// durableChannels counts the durable channels of a topic that an nsqd has registered, and those that it has not.
func (l *repairLog) durableChannels(at reference.Placement) (has, lacks int) {
	for name := range l.reference.Names {
		switch {
		case name.Topic != at.Topic || !isDurableChannel(name):
		case l.reference.Offers(at.Producer, name):
			has++
		default:
			lacks++
		}
	}
	return has, lacks
}

// checkIntents returns an error unless the product shows exactly the acknowledged intents to pause.
func (l *repairLog) checkIntents(v *store.View) error {
	shown, logged := map[hostPlacement]bool{}, map[hostPlacement]bool{}
	for _, r := range v.Repairs() {
		at := hostPlacement{Placement: reference.Placement{Topic: r.Topic, Producer: r.NSQD.ID()}}
		if l.format >= store.IdentityFormat {
			at.hostname = r.NSQD.Hostname
		}
		if r.Pausing {
			shown[at] = true
		}
	}
	for at, r := range l.all {
		if r.pausing {
			logged[hostPlacement{at, r.hostname}] = true
		}
	}
	if !maps.Equal(shown, logged) {
		return fmt.Errorf("the registry has the intents to pause %v, but leaders have %v", shown, logged)
	}
	return nil
}

// checkHidden returns an error if lookups omit an nsqd for a repair that does not allow it. Once lookups have returned
// an nsqd, they may omit it only after a new request.
func (l *repairLog) checkHidden(v *store.View) error {
	for listing := range v.Listings(0, l.reference.Topics()...) {
		at := reference.Placement{Topic: listing.Topic, Producer: listing.NSQD}
		r, found := l.repairs[at]
		hidden := listing.Hidden&store.ByRepair != 0
		if hidden && r.hiddenSince == 0 {
			return fmt.Errorf("lookups of %s omit %s for a repair that nobody waits for", at.Topic, at.Producer)
		}
		if found && !hidden {
			r.hiddenSince = 0
			l.repairs[at] = r
		}
	}
	return nil
}

// withoutHidden removes the nsqds that lookups of a topic may omit.
func (l *repairLog) withoutHidden(topic string, t registry.Topic) registry.Topic {
	t.Producers = slices.DeleteFunc(t.Producers, func(p registry.ProducerInfo) bool {
		return l.repairs[reference.Placement{Topic: topic, Producer: p.ID()}].hiddenSince != 0
	})
	return t
}
