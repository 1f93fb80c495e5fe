package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
)

const (
	// statusTimeout limits a status request to another peer.
	statusTimeout = 500 * time.Millisecond
	// callTimeout is for requests that must be given enough time for a dial to fail.
	callTimeout = 2 * time.Second
)

// peerClient requests the status of peers, and records when each last responded.
type peerClient struct {
	id       registry.NodeID
	net      *transport.Network
	local    func() *peerpb.StatusResponse // Returns this peer's own status.
	contacts contacts
}

// statuses queries peers concurrently, and omits those that do not respond. ids may include this peer.
func (p *peerClient) statuses(ctx context.Context, ids []registry.NodeID) peerStatuses {
	statuses, _ := p.query(ctx, ids)
	return statuses
}

// query is like statuses, but also returns the errors.
func (p *peerClient) query(ctx context.Context, ids []registry.NodeID) (peerStatuses, peerErrors) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return fanOut(ids, func(id registry.NodeID) (*peerpb.StatusResponse, error) {
		resp := &peerpb.StatusResponse{}
		if id == p.id {
			resp = p.local()
		} else if err := p.net.Call(ctx, id, &peerpb.StatusRequest{}, resp); err != nil {
			return nil, err
		}
		p.contacts.record(id)
		// The entry at LastLogIndex may not be on disk yet, so use the commit index.
		p.net.Saw(id, transport.Progress{Term: resp.LastLogTerm, Index: resp.CommitIndex})
		return resp, nil
	})
}

type (
	peerStatuses map[registry.NodeID]*peerpb.StatusResponse
	peerErrors   map[registry.NodeID]error
)

// serving returns the statuses without those of peers that report that they cannot serve.
func (s peerStatuses) serving() peerStatuses {
	s = maps.Clone(s)
	maps.DeleteFunc(s, func(_ registry.NodeID, status *peerpb.StatusResponse) bool { return status.Unavailable })
	return s
}

// fanOut calls all peers concurrently. Each peer ends up in exactly one of the two results.
func fanOut(
	ids []registry.NodeID, call func(registry.NodeID) (*peerpb.StatusResponse, error),
) (peerStatuses, peerErrors) {
	statuses, errs := peerStatuses{}, peerErrors{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, id := range ids {
		wg.Go(func() {
			resp, err := call(id)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs[id] = err
			} else {
				statuses[id] = resp
			}
		})
	}
	wg.Wait()
	return statuses, errs
}

// contacts records when each peer last responded to a status request from this one.
type contacts struct {
	mu   sync.Mutex
	last map[registry.NodeID]time.Time
}

func (c *contacts) record(id registry.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		c.last = map[registry.NodeID]time.Time{}
	}
	c.last[id] = time.Now()
}

// ageMS returns the milliseconds since the last response from id, or -1 if there was none.
func (c *contacts) ageMS(id registry.NodeID) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last, ok := c.last[id]; ok {
		return time.Since(last).Milliseconds()
	}
	return -1
}

// list returns the last contact with each member. It always includes the local peer.
func (c *contacts) list(own registry.NodeID, members map[registry.NodeID]bool) []PeerContact {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := []PeerContact{{ID: own}}
	for id, last := range c.last {
		if members[id] && id != own {
			all = append(all, PeerContact{ID: id, AgeMS: time.Since(last).Milliseconds()})
		}
	}
	slices.SortFunc(all, func(a, b PeerContact) int { return cmp.Compare(a.ID, b.ID) })
	return all
}
