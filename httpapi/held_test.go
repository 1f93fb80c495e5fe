package httpapi_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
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
			p, waiting := waitingPeer(t, limit, func(c *httpapi.Config) {
				// A request that waits for either fails the test.
				c.Limits().SlotTimeout, c.Limits().MaxWaitWithoutIndex = time.Hour, time.Hour
			})
			for range watches {
				p.watch(t, "topic=t").want("list", `{"nsqds":[{"address":"one:4150"}]}`)
			}
			wantTooManyWaits(t, p, setting)
			if a := p.do("GET /v1/events", "User-Agent: "+api.UserAgent); a.status != http.StatusServiceUnavailable {
				t.Errorf("lookupctl would not try the next peer after %+v", a)
			}
			goNSQ := p.client(t)
			for _, path := range []string{"/lookup?topic=t&wait=1h", "/lookup?topic=t&wait=1h", "/lookup?topic=t"} {
				goNSQ.ask(path)
				if status, body, _ := goNSQ.answer(); status != http.StatusOK || !contains(body, `"one"`) {
					t.Errorf("%s: %d %s", path, status, body)
				}
			}
			testutil.Eventually(t, waiting(watches))
		})
	}
}

func TestRequestThatCannotBeHeldDoesNotWaitForASlot(t *testing.T) {
	t.Parallel()
	p, _ := waitingPeer(t, oneSlot, func(c *httpapi.Config) {
		c.Limits().SlotTimeout, c.Limits().HeaderTimeout = time.Hour, time.Hour
	})
	p.watch(t, "topic=t")
	inReserve := p.dial()
	defer inReserve.Close()
	wantTooManyWaits(t, p, "-max-connections-per-address")
}

func TestWatchesEndButEventStreamsDoNot(t *testing.T) {
	t.Parallel()
	const lifetime = 200 * time.Millisecond
	p, waiting := waitingPeer(t, func(c *httpapi.Config) { c.Limits().MinWatchLifetime = lifetime })
	p.client(t).ask("/v1/events")
	testutil.Eventually(t, waiting(1))
	for range 3 { // Together they outlast the longest lifetime.
		began := time.Now()
		w := p.watch(t, "topic=t")
		readAll(t, w.conn)
		if took := time.Since(began); w.response.StatusCode != http.StatusOK || took < lifetime {
			t.Errorf("the watch has ended after %v, with %s", took, w.response.Status)
		}
	}
	if err := waiting(1)(); err != nil {
		t.Errorf("the event stream: %v", err)
	}
}
