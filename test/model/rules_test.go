package model_test

import (
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// rules is what the world knows beside the log, and holds the log against: who is
// connected where, what was declared there, and which peers were heard. The world's
// lock guards it.
type rules struct {
	turn        uint64 // counts declarations and proposals
	connections map[holder][]*simConn
	acted       map[holder]time.Time // the latest event that needs some time to take effect
	swept       map[holder]time.Time // the first PING that surely sweeps
	opened      map[holder]time.Time // the latest OpenSession
	gap         map[holder]bool      // it was silent for so long that it may be suspended
	// must is what a peer must hold for a producer: it was committed, and since
	// then there was no reason for it to go.
	must map[holder]map[store.Name]bool
	// returned is when a name was registered because its nsqd had declared it before it left.
	returned map[holder]map[store.Name]time.Time
	lastHeld map[heldName]time.Time
}

func newRules() rules {
	return rules{
		connections: map[holder][]*simConn{}, acted: map[holder]time.Time{}, swept: map[holder]time.Time{},
		opened: map[holder]time.Time{}, gap: map[holder]bool{}, must: map[holder]map[store.Name]bool{},
		returned: map[holder]map[store.Name]time.Time{}, lastHeld: map[heldName]time.Time{},
	}
}

func (w *simWorld) peer(node registry.NodeID) *simPeer {
	return w.peers[slices.IndexFunc(w.peers, func(p *simPeer) bool { return p.node == node })]
}

// liveLocked returns the connections of a producer to a living peer.
func (w *simWorld) liveLocked(h holder) (live []*simConn) {
	for _, c := range w.connections[h] {
		if c.live() {
			live = append(live, c)
		}
	}
	return live
}

func (w *simWorld) declaredLocked(h holder, name store.Name) bool {
	return slices.ContainsFunc(w.liveLocked(h), func(c *simConn) bool { return c.declared[name] != nil })
}

// heardLocked returns when a producer last said something, and when it last
// identified itself or registered a name.
func (w *simWorld) heardLocked(h holder) (heard, declared time.Time) {
	for _, c := range w.connections[h] {
		declared = latest(declared, c.last)
		if c.live() {
			heard = latest(heard, c.heard)
		}
	}
	return heard, declared
}

// before is what the registry had before a command.
type before struct {
	session registry.SessionState
	open    bool
	held    map[store.Name]bool
}

func (w *simWorld) beforeLocked(command registry.Command) (b before) {
	switch m := command.(type) {
	case registry.Register:
		h := holderOf(m.Producer, m.Session.Node)
		b.held = map[store.Name]bool{}
		for _, name := range []store.Name{{Topic: m.Topic}, {Topic: m.Topic, Channel: m.Channel}} {
			b.held[name] = w.model.Names[name][h]
		}
	case registry.EndOrphan:
		b.session, b.open = w.model.Sessions[holderOf(m.Producer, m.Session.Node)]
	}
	return b
}

// observeLocked is told of each command that was not refused.
func (w *simWorld) observeLocked(command registry.Command, b before, by *simProposal) {
	switch m := command.(type) {
	case registry.OpenSession:
		h := holderOf(m.Producer.ID(), m.Session.Node)
		w.opened[h] = time.Now()
		delete(w.swept, h)
		delete(w.returned, h) // the session may take over names from other peers
	case registry.Register:
		w.registeredLocked(m, b, by)
	case registry.Unregister:
		for name := range w.returned[holderOf(m.Producer, m.Session.Node)] {
			if name.Topic == m.Topic && (m.Channel == "" || m.Channel == name.Channel) {
				delete(w.returned[holderOf(m.Producer, m.Session.Node)], name)
			}
		}
	case registry.EndOrphan:
		h := holderOf(m.Producer, m.Session.Node)
		if _, open := w.model.Sessions[h]; b.open && !open {
			w.orphanEndedLocked(h, b.session.ID)
		}
	case registry.SuspendSession:
		h := holderOf(m.Producer, m.Session.Node)
		if heard, _ := w.heardLocked(h); !heard.IsZero() && time.Since(heard) < simInactive && !w.gap[h] {
			w.failLocked("%v is suspended %s after its last command", h, time.Since(heard))
		}
	case registry.ResumeSession:
		delete(w.gap, holderOf(m.Producer, m.Session.Node))
	case registry.DeleteTopic:
		w.deletedLocked(func(n store.Name) bool { return n.Topic == m.Topic })
	case registry.DeleteChannel:
		w.deletedLocked(func(n store.Name) bool { return n == store.Name(m) })
	}
}

// registeredLocked: what is held now is declared, or was when it was proposed.
func (w *simWorld) registeredLocked(m registry.Register, b before, by *simProposal) {
	h := holderOf(m.Producer, m.Session.Node)
	if len(w.liveLocked(h)) == 0 || m.Session.Epoch != w.peer(h.Node).epoch {
		return // it was sent before the last connection ended, and goes
	}
	for name, had := range b.held {
		for _, c := range w.liveLocked(h) {
			if d := c.declared[name]; d != nil {
				d.deleted = false
				w.mustLocked(h, name)
			}
		}
		withdrawnSince := slices.ContainsFunc(w.connections[h], func(c *simConn) bool {
			return c.dropped[name] > by.turn || c.overSince > by.turn
		})
		if had || w.declaredLocked(h, name) || withdrawnSince {
			continue
		}
		// When nsqd returns, its peer registers all that it had declared before, or that it lists.
		returns := slices.ContainsFunc(w.connections[h], func(c *simConn) bool {
			predicted := c.over && c.declared[name] != nil || slices.Contains(c.listed, name)
			return predicted &&
				slices.ContainsFunc(w.liveLocked(h), func(now *simConn) bool { return now.info == c.info })
		})
		if !returns {
			w.failLocked("%v did not declare %v", h, name)
			return
		}
		if w.returned[h] == nil {
			w.returned[h] = map[store.Name]time.Time{}
		}
		w.returned[h][name] = time.Now()
	}
}

func (w *simWorld) mustLocked(h holder, name store.Name) {
	if w.must[h] == nil {
		w.must[h] = map[store.Name]bool{}
	}
	w.must[h][name] = true
}

// releaseLocked: names that no connection declares any more may go.
func (w *simWorld) releaseLocked(h holder) {
	for name := range w.must[h] {
		if !w.declaredLocked(h, name) {
			delete(w.must[h], name)
		}
	}
}

// deletedLocked: nobody has to hold the names until they are registered again. They
// may come back earlier, when a session is opened again.
func (w *simWorld) deletedLocked(has func(store.Name) bool) {
	for _, names := range w.must {
		for name := range names {
			if has(name) {
				delete(names, name)
			}
		}
	}
	for _, connections := range w.connections {
		for _, c := range connections {
			for name, d := range c.declared {
				d.deleted = d.deleted || has(name)
			}
		}
	}
}

// orphanEndedLocked: a leader may end a session when it has missed the peer for
// the whole time, or the session is of an earlier start and its nsqd had time
// enough to come back.
func (w *simWorld) orphanEndedLocked(h holder, id registry.SessionID) {
	p := w.peer(h.Node)
	delete(w.must, h)
	told := w.reign.told[p]
	if told.lost() {
		return
	}
	back := told.back(id.Epoch)
	if back < simGrace {
		w.failLocked("the session %s is ended, its peer was lost at %s, heard at %s, for %s in all since its return, and the leader leads since %s",
			id, w.at(p.lost), w.at(p.heard), back, w.at(w.reign.since))
	}
	for _, c := range w.liveLocked(h) {
		if c.began.Sub(p.started) < 30*time.Second {
			w.failLocked("the session %s is ended, but %s is there since %s and its peer again since %s", id, c, w.at(c.began), w.at(p.heard))
		}
	}
}

func (w *simWorld) at(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Sub(w.began).String()
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// checkMustLocked: what is alive does not vanish.
func (w *simWorld) checkMustLocked() {
	for h, names := range w.must {
		for name := range names {
			if !w.model.Names[name][h] {
				w.failLocked("%s does not hold %v for %s any more", h.Node, name, h.Producer)
			}
		}
	}
}

// wellLocked is for how long nothing is in p's way.
func (w *simWorld) wellLocked(p *simPeer) time.Duration {
	if !p.inContact() || w.reign == nil || w.slow {
		return 0
	}
	return time.Since(latest(latest(p.heard, p.started), latest(w.reign.since, w.wellAt)))
}

// check holds the registry against what should be there by now.
func (w *simWorld) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.peers {
		for _, n := range w.nsqds {
			w.checkHolderLocked(p, holderOf(n.info.ID(), p.node))
		}
	}
}

func (w *simWorld) checkHolderLocked(p *simPeer, h holder) {
	s, open := w.model.Sessions[h]
	held := w.model.Held(h)
	well := w.wellLocked(p)
	if !open && len(held) > 0 {
		w.failLocked("%v holds %v without a session", h, held)
	}
	switch {
	case !p.inContact():
		if open && w.reign != nil && time.Since(latest(p.lost, latest(w.reign.since, w.wellAt))) > simInactive+simLate {
			w.failLocked("%s is lost since %s, the leader leads since %s, and %s is open", p.node, w.at(p.lost), w.at(w.reign.since), s.ID)
		}
	case well < simSettle || time.Since(w.acted[h]) < simSettle:
	case len(w.liveLocked(h)) > 0:
		w.checkLiveLocked(p, h)
	case open && s.ID.Epoch == p.epoch:
		w.failLocked("%v has no connection since %s, and %s is open", h, w.at(w.acted[h]), s.ID)
	case open && well > simGrace+6*simLate: // one look in twenty hears nothing
		w.failLocked("%s is back since %s, the leader leads since %s, and %s is open", p.node, w.at(p.heard), w.at(w.reign.since), s.ID)
	}
}

// checkLiveLocked: the registry has what the connections declared, and, once it has
// been swept, nothing else.
func (w *simWorld) checkLiveLocked(p *simPeer, h holder) {
	s, open := w.model.Sessions[h]
	heard, _ := w.heardLocked(h)
	silence := time.Since(heard)
	switch {
	case !open || s.ID.Epoch != p.epoch:
		w.failLocked("%v has no session (%v)", h, s)
		return
	case silence < simInactive && s.Suspended, silence > simInactive+simSettle && !s.Suspended:
		w.failLocked("%v was heard %s ago, suspended: %v", h, silence, s.Suspended)
	}
	for _, c := range w.liveLocked(h) {
		for name, d := range c.declared {
			if !d.deleted && !w.model.Names[name][h] {
				w.failLocked("%s declared %v, and it is not there (%+v)", c, name, *d)
			}
		}
	}
	_, last := w.heardLocked(h)
	for name, at := range w.returned[h] {
		if quiet := min(time.Since(latest(at, last)), w.wellLocked(p)); quiet > simForget+simSettle && w.model.Names[name][h] && !w.declaredLocked(h, name) {
			w.failLocked("%v has returned, and did not declare %v again for %s, but it is there", h, name, quiet)
		}
	}
	swept := w.swept[h]
	if swept.IsZero() || time.Since(swept) < simSettle {
		return
	}
	if time.Since(swept) > w.wellLocked(p) {
		delete(w.swept, h) // something may have been in its way
		return
	}
	for _, name := range w.model.Held(h) {
		if !w.declaredLocked(h, name) {
			w.failLocked("%v did not declare %v, and it is there", h, name)
		}
	}
}
