package session

import (
	"net/netip"
	"time"

	"github.com/lookupd/lookupd/internal/rate"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Limits bound the registry, so that one client cannot fill the memory of all peers.
// They are checked before a name is registered or created, and may be exceeded a little.
type Limits struct {
	Registrations int // topics and channels that one connection declares
	FromAddress   int // the same for all connections from one address
	NewNames      int // that one address creates at once, and then newNamesPerSecond
	Topics        int // in the whole registry
	Channels      int // of one topic
	InAll         int // registrations in the whole registry, and channels
}

const newNamesPerSecond = 10

// DefaultRegistrations is how many registrations a registry has at most, unless an
// operator decides otherwise.
const DefaultRegistrations = 2_000_000

// LeastRegistrations is the least that DefaultRegistrations can be replaced by.
const LeastRegistrations = 1000

// LimitsFor returns the limits of a registry with so many registrations, but at least LeastRegistrations:
// each limit is a share of them. The topics are more than one address can create at once on
// three peers.
func LimitsFor(registrations int) Limits {
	registrations = max(registrations, LeastRegistrations)
	return Limits{
		Registrations: registrations / 40, FromAddress: registrations / 4, NewNames: registrations / 40,
		Topics: registrations / 10, Channels: registrations / 200, InAll: registrations,
	}
}

// Room says which new names the registry has room for. It counts those that it allows.
type Room struct {
	limits Limits
	view   *store.View
	counts registry.Counts
	// Created counts the names that do not exist yet and are allowed.
	Created int

	topic    string // that was asked for last
	allowed  bool   // topic is
	channels int    // of topic: those that exist, and those allowed
}

// Room looks at the registry, for as long as v is valid.
func (l Limits) Room(v *store.View) *Room { return &Room{limits: l, view: v, counts: v.Counts()} }

// Allow reports whether a topic, and a channel of it unless that is "", exists or may
// be created. Ask for all names of a topic in a row.
func (r *Room) Allow(topic, channel string) bool {
	if topic != r.topic {
		r.topic, r.allowed, r.channels = topic, r.view.Exists(topic, ""), r.view.CountChannels(topic)
		if !r.allowed && r.counts.Topics < r.limits.Topics {
			r.allowed = true
			r.counts.Topics++
			r.Created++
		}
	}
	if !r.allowed || channel == "" || r.view.Exists(topic, channel) {
		return r.allowed
	}
	if r.counts.Channels >= r.limits.InAll || r.channels >= r.limits.Channels {
		return false
	}
	r.counts.Channels++
	r.channels++
	r.Created++
	return true
}

// register is Allow for a name that a producer is to hold.
func (r *Room) register(name registry.Name) bool {
	if r.counts.Registrations >= r.limits.InAll || !r.Allow(name.Topic, name.Channel) {
		return false
	}
	r.counts.Registrations++
	return true
}

// quota enforces the limits on what clients declare and create. Manager.mu guards it.
type quota struct {
	limits    Limits
	total     int // total counts the names of all connections.
	byAddress map[netip.Addr]int
	newNames  *rate.Addresses
}

func newQuota(limits Limits) quota {
	newNames := rate.ForAddresses(newNamesPerSecond, limits.NewNames)
	return quota{limits: limits, byAddress: map[netip.Addr]int{}, newNames: newNames}
}

// take counts n more names for a connection, unless that exceeds a limit.
func (q *quota) take(c *Connection, n int) bool {
	if n > 0 && !q.fits(c, n) {
		return false
	}
	q.release(c, -n)
	return true
}

// fits reports whether a connection may declare n more names. The total may reach twice the size of the registry,
// because half-open connections count too.
func (q *quota) fits(c *Connection, n int) bool {
	fitsConnection := c.declared.names+n <= q.limits.Registrations
	fitsAddress := q.byAddress[c.address]+n <= q.limits.FromAddress
	fitsPeer := q.total+n <= 2*q.limits.InAll
	return fitsConnection && fitsAddress && fitsPeer
}

func (q *quota) release(c *Connection, n int) {
	q.total -= n
	q.byAddress[c.address] -= n
	if q.byAddress[c.address] == 0 {
		delete(q.byAddress, c.address)
	}
}

// mayCreate applies the rate limit for new names. Ephemeral names disappear with their registration, so they count only
// if the address declares very many.
func (q *quota) mayCreate(address netip.Addr, name registry.Name) bool {
	isFree := !isDurable(name) && q.byAddress[address] <= q.limits.NewNames
	return isFree || q.newNames.Try(address, time.Now())
}

// MayCreate reports whether a client at the address may create one more name, and counts it.
func (m *Manager) MayCreate(address netip.Addr) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.quota.newNames.Try(address, time.Now())
}
