package store

import (
	"cmp"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// OpenSession stores info, latest wins, and makes id the one session that the
// producer has on id.Node. An older one there is replaced, a newer one refuses
// id; what the peer holds for the producer stays held. Before SessionFormat, the peer
// also holds what others hold for the producer if id is new.
func (c *Change) OpenSession(id registry.SessionID, info registry.ProducerInfo) registry.Result {
	p := info.ID()
	peer := c.assignNumber(id.Node)
	sessions, previous, found := c.sessions(p)
	if !found {
		c.meta.Producers++
	}
	isNewHost := c.hasFormat(IdentityFormat) && (!found || c.info(p, previous).Hostname != info.Hostname)
	opened := session{peer: peer, epoch: id.Epoch, seq: id.Seq}
	var before []session // if one is replaced, which may have been suspended
	i := slices.IndexFunc(sessions, func(s session) bool { return s.peer == peer })
	switch {
	case i < 0:
		c.meta.Sessions++
		sessions = append(sessions, opened)
		slices.SortFunc(sessions, func(a, b session) int { return cmp.Compare(a.peer, b.peer) })
	case sessions[i].id(id.Node) == id:
		changed := c.putProducer(p, sessions, info) // only the info can be new
		if isNewHost {
			c.hostArrived(info)
		}
		return result(changed)
	case sessions[i].id(id.Node).Newer(id):
		return registry.ResultSessionNotOpen
	default:
		before = slices.Clone(sessions)
		sessions[i] = opened
	}
	c.putProducer(p, sessions, info)
	if before != nil {
		c.noteHeard(p, before, sessions)
		c.lapseSessionOptOuts(peer, p)
	}
	if isNewHost {
		c.hostArrived(info)
	}
	// A new process may have lost channels that the leader saw before they were registered.
	for _, topic := range c.topicsOf(p) {
		c.review(placement{topic, p}, mayOpen)
	}
	if !c.hasFormat(SessionFormat) {
		c.adopt(peer, p)
	}
	return registry.ResultChanged
}

// adopt makes the peer hold the first registrations of p, each topic before its channels.
func (c *Change) adopt(peer uint32, p registry.ProducerID) {
	left := registry.MaxAdopted
	for _, topic := range c.topicsOf(p) {
		for _, channel := range append([]string{""}, c.candidates(channelsByNSQD, placement{topic, p})...) {
			switch {
			case c.get(topicsTable, registrationKey(topic, channel, p)) == nil:
			case left == 0:
				return
			default:
				c.hold(peer, p, Name{Topic: topic, Channel: channel})
				left--
			}
		}
	}
}

// CloseSession ends id, unless a newer session of the producer is open on that
// peer: the peer holds nothing more for the producer, and the producer goes
// with its last session. It also ends an older session, which id had replaced.
func (c *Change) CloseSession(id registry.SessionID, p registry.ProducerID) registry.Result {
	return c.closeSession(id, p, false)
}

// EndOrphan is CloseSession for a session whose peer has failed. If the nsqd has other sessions, it has given up the
// topics that only the orphan holds.
func (c *Change) EndOrphan(id registry.SessionID, p registry.ProducerID) registry.Result {
	return c.closeSession(id, p, true)
}

func (c *Change) closeSession(id registry.SessionID, p registry.ProducerID, orphan bool) registry.Result {
	peer := c.number(id.Node)
	sessions, info, _ := c.sessions(p)
	i := slices.IndexFunc(sessions, func(s session) bool { return s.peer == peer })
	if i < 0 || sessions[i].id(id.Node).Newer(id) {
		return registry.ResultUnchanged
	}
	for _, topic := range c.topicsOf(p) {
		c.releaseChannels(peer, p, topic)
		if name := (Name{Topic: topic}); c.release(peer, p, name) {
			c.dropIfUnused(name, p)
		}
	}
	c.lapseSessionOptOuts(peer, p)
	c.recordAway(p, peer)
	c.discard(peersTable, processKey(p, peer))
	sessions = slices.Delete(sessions, i, i+1)
	if orphan && len(sessions) > 0 {
		c.recordReleased(unregisteredIn(sessions[0], p))
	} else {
		c.recordReleased(absenceRow{cause: causeLeft, producer: p})
	}
	c.meta.Sessions--
	if len(sessions) > 0 {
		c.putProducer(p, sessions, c.info(p, info))
	} else {
		row := c.get(producersTable, []byte(p))
		c.noteNSQD(p, row, nil)
		c.remove(producersTable, []byte(p), row)
		c.meta.Producers--
	}
	return registry.ResultChanged
}

// SuspendSession marks id as silent: it shows its producer no longer.
func (c *Change) SuspendSession(id registry.SessionID, p registry.ProducerID) registry.Result {
	return c.suspend(id, p, true)
}

// ResumeSession ends SuspendSession.
func (c *Change) ResumeSession(id registry.SessionID, p registry.ProducerID) registry.Result {
	return c.suspend(id, p, false)
}

func (c *Change) suspend(id registry.SessionID, p registry.ProducerID, suspended bool) registry.Result {
	sessions, info, _ := c.sessions(p)
	i := c.find(sessions, id)
	switch {
	case i < 0:
		return registry.ResultSessionNotOpen
	case sessions[i].suspended == suspended:
		return registry.ResultUnchanged
	}
	before := slices.Clone(sessions)
	sessions[i].suspended = suspended
	c.putProducer(p, sessions, c.info(p, info))
	c.noteHeard(p, before, sessions)
	return registry.ResultChanged
}

// noteHeard notes what a session that is suspended, or no longer, changes for the topics of p.
func (c *Change) noteHeard(p registry.ProducerID, before, after []session) {
	mark := c.drain(p)
	was, is := nsqdRows{producerRow{sessions: before}, p, mark}, nsqdRows{producerRow{sessions: after}, p, mark}
	for _, topic := range c.topicsOf(p) {
		h, _, _ := c.registration(registrationKey(topic, "", p))
		c.noteShown(topic, p, c.hiddenBy(topic, was, h, 0) == 0, c.hiddenBy(topic, is, h, 0) == 0)
	}
}

// find returns where id is among the sessions, -1 if it is not open.
func (c *Change) find(sessions []session, id registry.SessionID) int {
	peer := c.number(id.Node)
	return slices.IndexFunc(sessions, func(s session) bool {
		return s.peer == peer && s.epoch == id.Epoch && s.seq == id.Seq
	})
}

// putProducer writes the producer's row and reports whether it is another one now.
func (c *Change) putProducer(p registry.ProducerID, sessions []session, info registry.ProducerInfo) bool {
	key := []byte(p)
	old := c.get(producersTable, key)
	row := encodeProducer(sessions, info)
	if string(old) == string(row) {
		return false
	}
	c.noteNSQD(p, old, row)
	c.put(producersTable, key, old, row)
	return true
}

// noteNSQD notes what a new row of p, nil if it goes, changes for publishers.
func (c *Change) noteNSQD(p registry.ProducerID, before, after []byte) {
	was, wasActive := toPublishers(before)
	is, isActive := toPublishers(after)
	switch {
	case isActive && (!wasActive || is != was):
		c.note(registry.NSQDAdded, Name{}, p)
		if wasActive { // lookups return it with other data now
			c.noteLookups(p, registry.ProducerAdded)
		}
	case wasActive && !isActive:
		c.note(registry.NSQDRemoved, Name{}, p)
	}
}

// toPublishers returns what matters to publishers, and whether they can use the nsqd. Its
// remote address changes with each connection.
func toPublishers(row []byte) (info registry.ProducerInfo, active bool) {
	sessions, rest, _ := decodeSessions(row)
	info, _ = decodeInfo(rest)
	info.RemoteAddress = ""
	return info, producerRow{sessions: sessions}.active()
}
