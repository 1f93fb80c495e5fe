package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// dial is a direction between two of three peers. Peer 0 is the first leader.
type dial struct{ from, to int }

func (d dial) String() string { return fmt.Sprintf("%dto%d", d.from, d.to) }

// dialCombinations returns all sets of directions, up to swapping the two followers. These 36 sets
// are the 16 directed graphs on three peers, with each peer as the first leader.
func dialCombinations() (all [][]dial) {
	directions := []dial{{0, 1}, {1, 0}, {1, 2}, {0, 2}, {2, 0}, {2, 1}} // The halves mirror each other.
	for set := range 1 << len(directions) {
		if set>>3 > set&7 {
			continue
		}
		var blocked []dial
		for i, d := range directions {
			if set&(1<<i) != 0 {
				blocked = append(blocked, d)
			}
		}
		all = append(all, blocked)
	}
	return all
}

func TestMajorityServesIfTwoPeersCanDialEachOther(t *testing.T) {
	t.Parallel()
	inOwnNetwork(t, func(t *testing.T, n *network) {
		var wg sync.WaitGroup
		defer wg.Wait()
		const perCluster = 12
		for i, share := range slices.Collect(slices.Chunk(dialCombinations(), perCluster)) {
			hosts := []*lab.Host{n.host(fmt.Sprint("a", i)), n.host(fmt.Sprint("b", i)), n.host(fmt.Sprint("c", i))}
			c := newWorld(t).peersOn(hosts)
			wg.Go(func() {
				for _, blocked := range share {
					t.Run(fmt.Sprint(blocked), func(t *testing.T) { testBlockedDials(t, n, hosts, c, blocked) })
				}
			})
		}
	})
}

func testBlockedDials(t *testing.T, n *network, hosts []*lab.Host, c *supervisor.Cluster, blocked []dial) {
	eventually(t, func(ctx context.Context) error { return reportsMatchLookups(ctx, c.Peers, len(c.Peers)) })
	first := leader(t, c)
	peers := append([]*supervisor.Peer{first}, without(c.Peers, first)...)
	host := func(i int) *lab.Host { return hosts[slices.Index(c.Peers, peers[i])] }
	for _, d := range blocked {
		rule, err := n.BlockDials(host(d.from), host(d.to), peers[d.to].Ports().Peer)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := rule.Remove(); err != nil {
				t.Error(err)
			}
		})
	}
	start, want := time.Now(), 0
	for _, pair := range []dial{{0, 1}, {0, 2}, {1, 2}} {
		if !slices.Contains(blocked, pair) && !slices.Contains(blocked, dial{pair.to, pair.from}) {
			want = 2
		}
	}
	if want > 0 {
		// A new topic shows that entries are replicated, which lookups of an idle cluster do not need.
		create := fmt.Sprintf("/topic/create?topic=t%d", start.UnixNano())
		eventually(t, func(ctx context.Context) error {
			wrote := succeeding(ctx, peers, http.MethodPost, create)
			if read := succeeding(ctx, wrote, http.MethodGet, "/topics"); len(read) < want {
				return fmt.Errorf("%d peers write, %d of them read", len(wrote), len(read))
			}
			return nil
		})
		t.Logf("a majority serves after %v", time.Since(start))
		checkDeadline(t, "serving by a majority", time.Since(start), 10*time.Second)
	}
	eventually(t, func(ctx context.Context) error { return reportsMatchLookups(ctx, peers, want) })
}

// succeeding sends a request to all peers at once, and returns those that respond with 200 in a second.
func succeeding(ctx context.Context, peers []*supervisor.Peer, method, path string) []*supervisor.Peer {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	ok := make([]*supervisor.Peer, len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		wg.Go(func() {
			if code, _, err := try(ctx, method, p.URL(path), "", ""); err == nil && code == http.StatusOK {
				ok[i] = p
			}
		})
	}
	wg.Wait()
	return without(ok, nil)
}

// reportsMatchLookups checks that at least want peers serve lookups, and that each peer's
// /readyz, status and check agree with that.
func reportsMatchLookups(ctx context.Context, peers []*supervisor.Peer, want int) error {
	serving := succeeding(ctx, peers, http.MethodGet, "/topics")
	if len(serving) < want {
		return fmt.Errorf("%d peers serve, want %d", len(serving), want)
	}
	if ready := succeeding(ctx, peers, http.MethodGet, "/readyz"); !slices.Equal(ready, serving) {
		return fmt.Errorf("/readyz of %d peers passes, but %d serve", len(ready), len(serving))
	}
	errs := make([]error, len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		wg.Go(func() { errs[i] = reportMatchesLookups(ctx, p, serving) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func reportMatchesLookups(ctx context.Context, p *supervisor.Peer, serving []*supervisor.Peer) error {
	var s api.Status
	var check api.Check
	if err := errors.Join(p.GetJSON(ctx, "/v1/status", &s), p.GetJSON(ctx, "/v1/check", &check)); err != nil {
		return err
	}
	for _, peer := range s.Peers {
		serves := slices.ContainsFunc(serving, func(q *supervisor.Peer) bool { return q.Name() == peer.Name })
		// A peer that p cannot dial may serve although p reports it as down.
		if peer.Health != api.HealthDown && (peer.Serving == nil || *peer.Serving != serves) {
			return fmt.Errorf("%s does not report serving = %v for %s", p.Name(), serves, peer.Name)
		}
	}
	if len(serving) < len(s.Peers) && (s.State == api.StateHealthy || s.Tolerance > 0) ||
		slices.Contains(serving, p) == (s.State == api.StateNoQuorum) {
		return fmt.Errorf("%d peers serve, and %s says: %s", len(serving), p.Name(), s.Sentence)
	}
	if len(serving) < len(s.Peers) && !slices.ContainsFunc(check.Findings, func(f api.Finding) bool {
		return (f.Rule == "quorum" || f.Rule == "peers") && (f.Level == api.LevelWarn || f.Level == api.LevelCrit)
	}) {
		return fmt.Errorf("%d peers serve, and the check of %s finds %+v", len(serving), p.Name(), check.Findings)
	}
	return nil
}
