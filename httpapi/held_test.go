package httpapi_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
)

var heldRequests = []string{
	"GET /v1/watch?topic=t", "GET /v1/events", "GET /lookup?topic=t&wait=1m&index=1", "GET /v1/nsqds?wait=1m&index=1",
}

func wantTooManyWaits(t *testing.T, p *peer, setting string) {
	t.Helper()
	for _, request := range heldRequests {
		a := p.do(request)
		if a.status != http.StatusTooManyRequests || !contains(a.body, api.CodeTooManyWaits) {
			t.Errorf("%s: %+v", request, a)
		}
		wantLimit(t, a, setting)
	}
}

func TestWatchesLockNobodyOut(t *testing.T) {
	t.Parallel()
	const watches = 8
	for setting, limit := range map[string]func(*httpapi.Config){
		"-max-connections":             func(c *httpapi.Config) { c.MaxConnections = watches * 5 / 4 },
		"-max-connections-per-address": func(c *httpapi.Config) { c.MaxConnectionsPerAddress = watches },
		"GOMEMLIMIT": func(c *httpapi.Config) {
			c.MaxConnections, c.MemoryLow = 100, func(open int) bool { return open > watches }
		},
	} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			memnet.Run(t, func(t *testing.T, network *memnet.Network) {
				p, waiting := waitingPeer(t, on(network), limit)
				defer wantWithin(t, time.Now(), time.Second) // No further request is held or times out.
				for range watches {
					p.watch(t, "topic=t").want("list", `{"nsqds":[{"address":"one:4150"}]}`)
				}
				wantTooManyWaits(t, p, setting)
				a := p.do("GET /v1/events", "User-Agent: "+api.UserAgent)
				if a.status != http.StatusServiceUnavailable {
					t.Errorf("lookupctl would not try the next peer after %+v", a)
				}
				goNSQ := p.client(t)
				for _, query := range []string{"&wait=1h", "&wait=1h", ""} {
					goNSQ.ask("/lookup?topic=t" + query)
					if status, body, _ := goNSQ.answer(); status != http.StatusOK || !contains(body, `"one"`) {
						t.Errorf("%q: %d %s", query, status, body)
					}
				}
				testutil.Eventually(t, waiting(watches))
			})
		})
	}
}

func TestRequestThatCannotBeHeldDoesNotWaitForASlot(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, _ := waitingPeer(t, on(network), oneSlot)
		defer wantWithin(t, time.Now(), time.Second)
		p.watch(t, "topic=t")
		inReserve := p.dial()
		defer inReserve.Close()
		wantTooManyWaits(t, p, "-max-connections-per-address")
	})
}

func TestWatchesEndButEventStreamsDoNot(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		const watches = 30 // Each has a random lifetime.
		p, waiting := waitingPeer(t, on(network))
		p.client(t).ask("/v1/events")
		began := time.Now()
		for range watches {
			p.client(t).ask("/v1/watch?topic=t")
		}
		time.Sleep(5*time.Minute - time.Since(began))
		if err := waiting(1 + watches)(); err != nil {
			t.Errorf("just before 5 minutes: %v", err)
		}
		time.Sleep(5*time.Minute + watches*transit)
		if err := waiting(1)(); err != nil {
			t.Errorf("just after 10 minutes: %v", err)
		}
		if inUse, _ := p.server.Connections(); inUse != 1 {
			t.Errorf("%d connections are in use, want only that of the event stream", inUse)
		}
	})
}
