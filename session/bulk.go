package session

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// An nsqd that connects registers its names one round trip at a time, and creates topics without
// their channels until it has finished. A commit per name would make that take many seconds, so a
// session predicts the names and commits them in bulk. A prediction has one of three sources:
//
//   - what the nsqd had declared when it last disconnected from this peer,
//   - what other peers hold for it,
//   - what it lists over HTTP.
//
// Predicted names count as declared until nsqd has been quiet for quietPeriod. The sweep then
// removes those that it has not registered.
const (
	// departedTTL is how long a peer remembers the names of a disconnected nsqd.
	departedTTL = 5 * time.Minute
	// quietPeriod without a REGISTER ends the initial registration. nsqd waits up to a second for
	// each response, and does not pause between commands.
	quietPeriod = 1500 * time.Millisecond
	// bulkSize is the number of predicted names in one changeSet. A REGISTER may have to wait for
	// two changeSets, so they must commit well within registerTimeout.
	bulkSize = 500
	// fetchThreshold is the number of REGISTERs that need a commit before nsqd's list is fetched.
	fetchThreshold = 8
	fetchTimeout   = 2 * time.Second
	maxFetches     = 16
)

// nameLister fetches the names of an nsqd.
type nameLister interface {
	// ListNames returns the channels of each topic. The result is untrusted input.
	ListNames(ctx context.Context, nsqd registry.ProducerInfo) (map[string][]string, error)
}

// prediction is the set of names that an nsqd is expected to register.
type prediction struct {
	names   declared
	active  bool            // The names count as declared.
	backlog []registry.Name // These names have not been in a changeSet yet.

	// fetchedBy is set if nsqd itself has listed the names. Only then may they be created: a name
	// from another source that does not exist has been deleted.
	fetchedBy *Connection
	reserved  int // This many undeclared names count against the limits of fetchedBy.
}

// activate makes the names count as declared and queues them for reconcileAll.
func (p *prediction) activate() {
	p.active, p.backlog = true, slices.SortedFunc(p.names.all, compareNames)
}

// covers reports whether the name is to be registered ahead of nsqd's REGISTER.
func (p *prediction) covers(name registry.Name, exists bool) bool {
	return p.active && (exists || p.fetchedBy != nil) && p.names.has(name)
}

// releaseLocked stops counting up to n reserved names against the limits.
func (p *prediction) releaseLocked(n int) {
	if n = min(n, p.reserved); n > 0 {
		p.reserved -= n
		p.fetchedBy.countLocked(-n)
	}
}

// predictLocked replaces the session's prediction with an inactive one.
func (s *session) predictLocked(names declared) {
	s.predicted.releaseLocked(s.predicted.reserved)
	s.predicted = prediction{names: names}
}

// matchPredictionLocked is called before the connection declares a name. The first remembered name
// shows that nsqd has come back with its data, and activates the others.
func (c *Connection) matchPredictionLocked(name registry.Name) {
	p := &c.s.predicted
	if !p.names.has(name) {
		return
	}
	p.releaseLocked(c.declared.missing(name))
	if !p.active && !c.pinged {
		p.activate()
	}
}

// queueBulkLocked moves the next part of the backlog into the next changeSet.
func (s *session) queueBulkLocked() {
	p := &s.predicted
	for n := 0; n < bulkSize && len(p.backlog) > 0; p.backlog = p.backlog[1:] {
		// Registering a declared name a second time could undo a delete.
		if name := p.backlog[0]; !s.declaresLocked(name) {
			s.changeLocked(name, registry.Name{Topic: name.Topic})
			n++
		}
	}
}

// departed is what a peer remembers of a disconnected nsqd.
type departed struct {
	at       time.Duration
	hostname string // Another nsqd may take over the address.
	declared declared
}

// rememberLocked saves the names of the session's last connection, which has ended.
func (s *session) rememberLocked(c *Connection) {
	m, names := s.m, c.declared
	if s.predicted.active { // nsqd has left during its initial registration.
		for name := range s.predicted.names.all {
			names.add(name)
		}
	}
	m.forgetLocked(s.producer)
	if names.names > 0 && m.remembered+names.names <= m.cfg.Limits.InAll {
		m.departed[s.producer] = departed{m.now(), c.info.Hostname, names}
		m.remembered += names.names
	}
	s.predictLocked(declared{})
}

// recallLocked returns what the nsqd had declared when it left, if it is the same one.
func (m *Manager) recallLocked(info registry.ProducerInfo) declared {
	d := m.departed[info.ID()]
	m.forgetLocked(info.ID())
	if d.hostname != info.Hostname {
		return declared{}
	}
	return d.declared
}

func (m *Manager) forgetLocked(producer registry.ProducerID) {
	m.remembered -= m.departed[producer].declared.names
	delete(m.departed, producer)
}

// forgetOldLocked forgets nsqds that have not returned in time.
func (m *Manager) forgetOldLocked(now time.Duration) {
	for producer, d := range m.departed {
		if now-d.at > departedTTL && !m.leftDuringOutage(d) { // Fallback responses still need those.
			m.forgetLocked(producer)
		}
	}
}

// predictFromPeers predicts what other peers hold for the nsqd, if that is more than OpenSession adopts.
func (s *session) predictFromPeers() error {
	var names declared
	err := s.m.cfg.Cluster.View(func(v *store.View) error {
		if v.CountNames(s.producer, registry.MaxAdopted+1) > registry.MaxAdopted {
			for _, name := range v.Names(s.producer) {
				names.add(name)
			}
		}
		return nil
	})
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if names.names > 0 && !s.predicted.active {
		s.predictLocked(names)
		s.predicted.activate()
	}
	return err
}

// countMissLocked counts a REGISTER that needs a commit of its own, and starts to fetch nsqd's list
// after a few. REGISTERs do not wait for the fetch, so an unreachable HTTP port costs no time.
func (c *Connection) countMissLocked() {
	m := c.s.m
	if m.cfg.NSQDs == nil || c.fetched || len(c.s.predicted.backlog) > 0 {
		return
	}
	if c.misses++; c.misses >= fetchThreshold && m.fetches < maxFetches && m.startLocked(c.fetch) {
		c.fetched = true
		m.fetches++
	}
}

// fetch predicts the names that nsqd lists over HTTP.
func (c *Connection) fetch() {
	m := c.s.m
	names, err := c.listNames()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fetches--
	if err == nil {
		err = c.predictFetchedLocked(names)
	}
	if err != nil {
		m.log.Info("cannot use the /stats of an nsqd: registering its topics and channels one by one, which is slower",
			"producer", logring.Clip(c.s.producer), "err", logring.Clip(err.Error()))
	}
}

// listNames fetches and validates nsqd's list.
func (c *Connection) listNames() (declared, error) {
	m := c.s.m
	ctx, cancel := context.WithTimeout(m.ctx, fetchTimeout)
	defer cancel()
	topics, err := m.cfg.NSQDs.ListNames(ctx, c.info)
	if err != nil {
		return declared{}, err
	}
	var names declared
	invalid := func(name string) bool { return !registry.ValidName(name) }
	for topic, channels := range topics {
		if invalid(topic) || slices.ContainsFunc(channels, invalid) {
			return declared{}, errors.New("the list has an invalid name")
		}
		if names.names+1+len(channels) > m.cfg.Limits.Registrations {
			return declared{}, ErrLimit
		}
		names.add(registry.Name{Topic: topic})
		for _, channel := range channels {
			names.add(registry.Name{Topic: topic, Channel: channel})
		}
	}
	return names, nil
}

// predictFetchedLocked activates a fetched list, unless it is outdated, too large or another nsqd's.
func (c *Connection) predictFetchedLocked(names declared) error {
	s, undeclared := c.s, names.names-c.declared.names
	if !c.startingLocked() || undeclared <= 0 {
		return nil
	}
	for name := range c.declared.all {
		if !names.has(name) {
			return errors.New("the list lacks a name that this nsqd has registered")
		}
	}
	if c.exceedsLimitsLocked(undeclared) {
		return ErrLimit
	}
	s.predictLocked(names)
	s.predicted.fetchedBy, s.predicted.reserved = c, undeclared
	c.countLocked(undeclared)
	s.predicted.activate()
	s.changeLocked()
	return nil
}
