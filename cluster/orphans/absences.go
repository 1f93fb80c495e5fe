package orphans

import (
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Expectation says how sure it is that an nsqd tries to connect to the local peer.
type Expectation int

const (
	// Possible means that only one other peer has the nsqd, or that this peer had it before it left the registry or
	// connected to another peer.
	Possible Expectation = iota
	// Likely means that several other peers have the nsqd, so that it is probably configured with all of them, or that
	// it has not returned from an earlier restart of this peer.
	Likely
	// Due means that the peer had the nsqd when it stopped, and that the nsqd has made no new connection since.
	Due
)

// Absence is an nsqd that has not connected to the local peer since its start.
type Absence struct {
	NSQD        registry.ProducerID
	Source      string // Source is the IP address from which the nsqd last registered, or "" if that is unknown.
	Expectation Expectation
}

// Absences tracks the nsqds that the local peer had when it stopped, until they have reconnected. The registry does not
// show them for long, because the leader closes an orphan as soon as other peers know its nsqd. It is safe for
// concurrent use.
type Absences struct {
	own       Group  // own has the sessions of the peer's earlier starts.
	stoppedAt uint64 // stoppedAt is the last index that its log had when it stopped.

	mu sync.Mutex
	// had has the source address of each nsqd that has not returned. It can grow until isComplete is set.
	had        map[registry.ProducerID]string
	isComplete bool
	// moved has the nsqds with a new session at another peer. Either a load balancer has moved them, or they have
	// restarted or got new addresses.
	moved map[registry.ProducerID]bool
	// missed has the nsqds that the peer already lacked when it stopped, as far as its log shows.
	missed map[registry.ProducerID]bool
}

// NewAbsences returns the Absences of a peer that starts with an epoch, and with a log that ends at lastIndex.
func NewAbsences(peer registry.NodeID, epoch, lastIndex uint64) *Absences {
	return &Absences{
		own: Group{Peer: peer, Epoch: epoch}, stoppedAt: lastIndex,
		had: map[registry.ProducerID]string{}, moved: map[registry.ProducerID]bool{},
		missed: map[registry.ProducerID]bool{},
	}
}

// Observe must be called for each command that has changed the registry, including those that a start replays.
func (a *Absences) Observe(index uint64, command registry.Command) {
	if index <= a.stoppedAt {
		a.observeEarlier(command)
		return
	}
	switch c := command.(type) {
	case registry.OpenSession:
		a.mu.Lock()
		defer a.mu.Unlock()
		id := c.Producer.ID()
		if _, had := a.had[id]; had || !a.isComplete {
			a.moved[id] = true
		}
		if c.Session.Node == a.own.Peer && !a.own.Has(c.Session) {
			delete(a.had, id)
		}
	case registry.EndOrphan:
		a.mu.Lock()
		defer a.mu.Unlock()
		if !a.isComplete && a.own.Has(c.Session) {
			a.had[c.Producer] = ""
		}
	}
}

// observeEarlier follows the commands from before the peer's stop.
func (a *Absences) observeEarlier(command registry.Command) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch c := command.(type) {
	case registry.EndOrphan:
		if a.own.Has(c.Session) {
			a.missed[c.Producer] = true
		}
	case registry.OpenSession:
		delete(a.missed, c.Producer.ID())
	}
}

// List returns the absent nsqds that are not drained, sorted by ID. The peer must have caught up. Only withOthers
// includes nsqds that the peer did not have, for which it scans all sessions. They are all that a peer knows of if it
// is new, has been sent a snapshot, or has restarted again before its nsqds were back.
func (a *Absences) List(v *store.View, withOthers bool) (list []Absence) {
	absent := a.remembered(v)
	if withOthers {
		a.mu.Lock()
		missed := maps.Clone(a.missed)
		a.mu.Unlock()
		v.ProducersAfter("", "", func(info registry.ProducerInfo, sessions []registry.SessionState) bool {
			switch id := info.ID(); {
			case absent[id].Expectation == Due, a.isHere(sessions):
			case len(sessions) > 1, missed[id]:
				absent[id] = Absence{id, sourceOf(info), Likely}
			default:
				absent[id] = Absence{id, sourceOf(info), Possible}
			}
			return true
		})
	}
	for _, id := range slices.Sorted(maps.Keys(absent)) {
		if !v.IsDrained(id) {
			list = append(list, absent[id])
		}
	}
	return list
}

// remembered returns the nsqds that the peer had, and that have not returned. It holds the mutex only for copying,
// because Observe delays the application of the log.
func (a *Absences) remembered(v *store.View) map[registry.ProducerID]Absence {
	a.complete(v)
	a.mu.Lock()
	had, moved := maps.Clone(a.had), maps.Clone(a.moved)
	a.mu.Unlock()
	absent := map[registry.ProducerID]Absence{}
	for id, source := range had {
		info, sessions, isRegistered := v.Producer(id)
		switch {
		case a.isHere(sessions): // Observe misses what a snapshot brings.
		case !isRegistered:
			absent[id] = Absence{id, source, Possible}
		case moved[id]:
			absent[id] = Absence{id, sourceOf(info), Possible}
		default:
			absent[id] = Absence{id, sourceOf(info), Due}
		}
	}
	return absent
}

// complete adds the orphans that the leader has not closed yet, once.
func (a *Absences) complete(v *store.View) {
	a.mu.Lock()
	isComplete := a.isComplete
	a.mu.Unlock()
	if isComplete {
		return
	}
	open := map[registry.ProducerID]string{}
	for id := range a.own.NSQDs(v) {
		info, _, _ := v.Producer(id)
		open[id] = sourceOf(info)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.Copy(a.had, open)
	a.isComplete = true
}

// isHere reports whether one of an nsqd's sessions belongs to the peer's current start.
func (a *Absences) isHere(sessions []registry.SessionState) bool {
	return slices.ContainsFunc(sessions, func(s registry.SessionState) bool {
		return s.ID.Node == a.own.Peer && !a.own.Has(s.ID)
	})
}

func sourceOf(info registry.ProducerInfo) string {
	host, _, _ := net.SplitHostPort(info.RemoteAddress) // The host is empty after an error.
	return host
}
