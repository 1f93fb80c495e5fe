package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// minStatusTimeout is twice the time that a peer takes to report its status while other peers do not respond.
const minStatusTimeout = 2 * time.Second

// PreferQuorum returns a copy of c that first tries a peer with a quorum, if one of the addresses has one. A peer that
// is starting or cut off still serves its status, so failover alone would take its view for that of the cluster.
// skipped lists the earlier addresses that reported such a view.
func (c Client) PreferQuorum(ctx context.Context) (_ *Client, skipped []string) {
	if len(c.Addresses) < 2 {
		return &c, nil
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	share := c.Timeout / time.Duration(len(c.Addresses)) // Failover gives the first address as much.
	ctx, cancel := context.WithTimeout(ctx, max(minStatusTimeout, share))
	defer cancel()
	states := make([]chan api.State, len(c.Addresses))
	for i, address := range c.Addresses {
		peer := c
		peer.Addresses, states[i] = []string{address}, make(chan api.State, 1)
		requests.Go(func() {
			status, _, _ := peer.Status(ctx) // The caller's own request reports the error if it matters.
			states[i] <- status.State
		})
	}
	for i, address := range c.Addresses {
		switch <-states[i] {
		case api.StateHealthy, api.StateDegraded:
			c.Addresses = slices.Concat(c.Addresses[i:], c.Addresses[:i])
			return &c, skipped
		case api.StateStarting, api.StateNoQuorum:
			skipped = append(skipped, address)
		}
	}
	return &c, nil
}
