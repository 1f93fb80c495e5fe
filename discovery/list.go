package discovery

import (
	"slices"
	"strings"

	nsq "github.com/nsqio/go-nsq"
)

// NSQD describes one nsqd. In the list of a topic, only Address is set.
type NSQD struct {
	// Address is the host and TCP port to connect to.
	Address string `json:"address"`
	// HTTPPort is the port of the nsqd's HTTP API on the same host.
	HTTPPort int `json:"http_port"`
	// Zone is the nsqd's -topology-zone, if it has one.
	Zone string `json:"zone"`
	// Draining is true if an operator wants publishers to leave the nsqd.
	Draining bool `json:"draining"`
}

// List is the set of nsqds at one moment.
type List struct {
	// NSQDs is sorted by address, and has each address once.
	NSQDs []NSQD
	// Stale is true if the list may be out of date, usually because no peer has a quorum.
	Stale bool
}

func (l List) equal(other List) bool {
	return l.Stale == other.Stale && slices.Equal(l.NSQDs, other.NSQDs)
}

// filtered returns the list with the addresses that filter returns, which may be others than it was given.
func (l List) filtered(filter nsq.DiscoveryFilter) List {
	if filter == nil {
		return l
	}
	addresses := make([]string, len(l.NSQDs))
	for i, n := range l.NSQDs {
		addresses[i] = n.Address
	}
	var selected []NSQD
	for _, address := range filter.Filter(addresses) {
		n := NSQD{Address: address}
		if i, found := l.search(address); found {
			n = l.NSQDs[i]
		}
		selected = append(selected, n)
	}
	return List{NSQDs: sortByAddress(selected), Stale: l.Stale}
}

// search returns the position that an address has or would have in the list, and whether it is there.
func (l List) search(address string) (int, bool) {
	return slices.BinarySearchFunc(l.NSQDs, NSQD{Address: address}, compareAddresses)
}

func compareAddresses(a, b NSQD) int { return strings.Compare(a.Address, b.Address) }

// sortByAddress sorts nsqds in place. Several that share an address become one, which is draining only if all are.
func sortByAddress(nsqds []NSQD) []NSQD {
	slices.SortStableFunc(nsqds, compareAddresses)
	unique := nsqds[:0]
	for _, n := range nsqds {
		last := len(unique) - 1
		if last < 0 || unique[last].Address != n.Address {
			unique = append(unique, n)
		} else if unique[last].Draining {
			unique[last] = n
		}
	}
	return unique
}
