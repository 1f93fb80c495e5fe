package nsqapi

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// A request that changes an nsqd cannot say which one it is meant for, and its response does not say who sent it. So
// an address gets no such request if it may lead to several nsqds. This file has the two kinds of evidence for that:
// what the connected nsqds have announced, and who has responded at the address.

// Sharing names another connected nsqd for each HTTP address of an nsqd that is not its own. The zero value means that
// it shares none.
type Sharing struct {
	Announced registry.ProducerID // Announced announces the same host and HTTP port.
	Source    registry.ProducerID // Source has the same source address and HTTP port, or announces those.
}

// Fleet indexes the HTTP addresses of the connected nsqds.
type Fleet struct {
	// Each address has at most two nsqds here, which is enough to name another one for any nsqd.
	announced, sources map[string][]registry.ProducerID
}

// NewFleet returns the index of some nsqds.
func NewFleet(nsqds []registry.ProducerInfo) Fleet {
	f := Fleet{announced: map[string][]registry.ProducerID{}, sources: map[string][]registry.ProducerID{}}
	add := func(index map[string][]registry.ProducerID, address string, id registry.ProducerID) {
		if len(index[address]) < 2 {
			index[address] = append(index[address], id)
		}
	}
	for _, nsqd := range nsqds {
		id := nsqd.ID()
		add(f.announced, nsqd.HTTPAddress(), id)
		if source, err := nsqd.SourceHTTPAddress(); err == nil {
			add(f.sources, source.String(), id)
		}
	}
	return f
}

// Sharing returns the nsqds with which one shares its addresses. An announced address stays its nsqd's own if others
// only connect from there, as containers do from the address of their host.
func (f Fleet) Sharing(nsqd registry.ProducerInfo) Sharing {
	id := nsqd.ID()
	other := func(ids []registry.ProducerID) registry.ProducerID {
		if i := slices.IndexFunc(ids, func(p registry.ProducerID) bool { return p != id }); i >= 0 {
			return ids[i]
		}
		return ""
	}
	sharing := Sharing{Announced: other(f.announced[nsqd.HTTPAddress()])}
	if source, err := nsqd.SourceHTTPAddress(); err == nil {
		sharing.Source = other(slices.Concat(f.announced[source.String()], f.sources[source.String()]))
	}
	return sharing
}

const (
	// alternationTTL is how long an address counts as a load balancer's. The retries of a repair renew that evidence.
	alternationTTL = 10 * time.Minute
	// maxResponders is how many processes are remembered for each address.
	maxResponders = 16
	// maxHistories bounds the memory, because any client can make a peer probe an address.
	maxHistories = 16384
)

// responders remembers who has responded at each address. The zero value is ready for concurrent use.
type responders struct {
	mu        sync.Mutex
	histories map[netip.AddrPort]history
}

type history struct {
	processes    []Identity // The latest process to respond is the last.
	alternatedAt time.Time  // alternatedAt is when a process last responded again after another one had.
	sameID       bool       // sameID is set if these two processes announce the same address.
}

func (h history) alternates() bool {
	return !h.alternatedAt.IsZero() && time.Since(h.alternatedAt) < alternationTTL
}

// add records a response. One process that follows another may have replaced it, but one that returns has not gone.
func (r *responders) add(address netip.AddrPort, process Identity) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.histories == nil || len(r.histories) == maxHistories {
		r.evictLocked()
	}
	h := r.histories[address]
	switch i := slices.Index(h.processes, process); {
	case i >= 0 && i == len(h.processes)-1:
		return
	case i >= 0:
		hasSameID := func(other Identity) bool { return other.ID == process.ID }
		wasSameID := h.sameID && h.alternates()
		h.sameID = wasSameID || slices.ContainsFunc(h.processes[i+1:], hasSameID)
		h.processes, h.alternatedAt = slices.Delete(h.processes, i, i+1), time.Now()
	case len(h.processes) == maxResponders:
		h.processes = slices.Delete(h.processes, 0, 1)
	}
	h.processes = append(h.processes, process)
	r.histories[address] = h
}

// evictLocked keeps only the addresses that alternate, and at most half of the limit.
func (r *responders) evictLocked() {
	kept := map[netip.AddrPort]history{}
	for address, h := range r.histories {
		if h.alternates() && len(kept) < maxHistories/2 {
			kept[address] = h
		}
	}
	r.histories = kept
}

// check returns an error if different processes have recently responded in turn at an address.
func (r *responders) check(address netip.AddrPort) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch h := r.histories[address]; {
	case !h.alternates():
		return nil
	case h.sameID:
		return errSharedID
	}
	return errAlternates
}
