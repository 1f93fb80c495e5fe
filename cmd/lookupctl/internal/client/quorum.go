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

// probe is a status request that is under way.
type probe struct {
	endpoint endpoint
	state    chan api.State // state receives one value, which is empty if the request fails.
}

// PreferQuorum returns a copy of c that first tries a peer with a quorum, if one of the addresses has one. A peer that
// is starting or cut off still serves its status, so failover alone would take its view for that of the cluster.
// skipped lists the earlier peers that reported such a view.
func (c Client) PreferQuorum(ctx context.Context) (_ *Client, skipped []string) {
	given := c.endpoints()
	if len(given) == 1 {
		// The caller's own request has more time for a slow lookup, and reports its error.
		if peers, _ := c.expand(ctx, given[0], min(minStatusTimeout, c.Timeout)); len(peers) == 1 {
			return &c, nil
		}
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Each peer gets at least the share that failover gives to the first of that many.
	timeout := func(peers int) time.Duration {
		return min(c.Timeout, max(minStatusTimeout, c.Timeout/time.Duration(peers)))
	}
	start := time.Now()
	probes := make([]chan []probe, len(given)) // The names resolve concurrently, because one lookup may hang.
	for i, e := range given {
		probes[i] = make(chan []probe, 1)
		requests.Go(func() {
			peers, _ := c.expand(ctx, e, timeout(len(given))) // After an error, the status request fails too.
			var started []probe
			for _, peer := range peers {
				p, one := probe{peer, make(chan api.State, 1)}, c
				one.preferred, one.Timeout = []endpoint{peer}, timeout(len(given)-1+len(peers))-time.Since(start)
				requests.Go(func() {
					status, _, _ := one.Status(ctx) // The caller's own request reports the error if it matters.
					p.state <- status.State
				})
				started = append(started, p)
			}
			probes[i] <- started
		})
	}
	var passed []endpoint
	for i := range given {
		started := <-probes[i]
		for j, p := range started {
			switch <-p.state {
			case api.StateHealthy, api.StateDegraded:
				var first []endpoint
				for _, rest := range started[j:] {
					first = append(first, rest.endpoint)
				}
				c.preferred = slices.Concat(first, given[i+1:], passed)
				return &c, skipped
			case api.StateStarting, api.StateNoQuorum:
				skipped = append(skipped, p.endpoint.String())
			}
			passed = append(passed, p.endpoint)
		}
	}
	return &c, nil
}

// First describes the peer that c tries first.
func (c *Client) First() string { return c.endpoints()[0].String() }
