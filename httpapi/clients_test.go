package httpapi_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// Clients returns an empty list. The tests read the Recorder, and package cluster tests the merge.
func (n *fakeNode) Clients(context.Context, clients.Query) api.Clients {
	return api.Clients{Clients: []api.Client{}, Complete: true, Sources: []api.ClientSource{}}
}

// wantClients waits until the records are exactly these, each given as "KIND TOPIC RESULT REASON".
func wantClients(t *testing.T, r *clients.Recorder, want ...string) {
	t.Helper()
	slices.Sort(want)
	testutil.Eventually(t, func() error {
		var got []string
		for _, c := range r.Report(clients.Query{}).Clients {
			line := fmt.Sprintf("%s %s %s %s", c.Kind, c.Topic, c.Result, c.Reason)
			if got = append(got, strings.Join(strings.Fields(line), " ")); c.Address != "127.0.0.1" {
				return fmt.Errorf("got the address %s", c.Address)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func TestLookupsAreRecordedWithTheirResults(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef"
	recorder := clients.NewRecorder()
	p := serveRemote(t, func(c *httpapi.Config) {
		c.Clients = recorder
		c.Tokens.Lookup = fixedTokens(token)
	})
	p.cluster.propose(p.id, registry.CreateTopic{Topic: "known"}, registry.CreateTopic{Topic: "empty"})
	for _, target := range []string{
		"/lookup?topic=known", "/lookup?topic=typo", "/lookup?topic=empty&wait=1s", "/lookup?topic=later&wait=1s",
		"/lookup?topic=far&network=none", "/nodes", "/lookup", "/ping", "/v1/status",
	} {
		p.do("GET "+target, "Authorization: Bearer "+token)
	}
	p.do("GET /lookup?topic=none")
	p.do("GET /lookup?topic=old", "Authorization: Bearer old")
	p.do("GET /lookup?topic=tool", "User-Agent: "+api.UserAgent)
	p.do("GET /v1/nsqds", "User-Agent: browser", "Referer: http://"+p.addr+"/ui/")
	p.notReady.Store(true)
	p.do("GET /lookup?topic=outage", "Authorization: Bearer "+token)
	wantClients(t, recorder,
		"consumer known found", "consumer typo unknown_topic", "consumer empty found", "consumer later unknown_topic",
		"consumer far refused bad_request", "http served", "consumer none refused no_token",
		"consumer old refused wrong_token", "consumer outage unavailable")
}

func TestRefusedChangesAreRecordedUntilOneIsAccepted(t *testing.T) {
	t.Parallel()
	recorder := clients.NewRecorder()
	p := serveRemote(t, func(c *httpapi.Config) {
		c.Clients = recorder
		c.Tokens.Write = fixedTokens(goodToken)
	})
	agent := "User-Agent: " + strings.Repeat("nsqadmin", 20)
	for _, route := range routesByAccess["write"] {
		p.do(route+"?topic=t&channel=c", agent)
		p.do("GET /topics", agent)
		wantClients(t, recorder, "writer refused no_token", "http served")
		p.do("POST /topic/create?topic=t", agent, bearer(goodToken))
		wantClients(t, recorder, "http served")
	}
	p.do("POST /topic/create?topic=t", "User-Agent: "+api.UserAgent)
	p.do("POST /topic/create?topic=t", "Referer: http://"+p.addr+"/ui/")
	p.do("POST /topic/create?topic=t", agent, bearer(revokedToken))
	wantClients(t, recorder, "writer refused wrong_token", "http served")
}

func TestTLSRefusalsAreRecordedUntilTheClientIsServed(t *testing.T) {
	t.Parallel()
	recorder := clients.NewRecorder()
	p, roots, _ := serveTLS(t, func(c *httpapi.Config) { c.Clients = recorder })
	if err := dialTLS(t, p, &tls.Config{ServerName: "peer.example"}).Handshake(); err == nil {
		t.Fatal("the client trusts an unknown CA")
	}
	wantClients(t, recorder, "http refused certificate")
	p.do("GET /lookup?topic=t")
	wantClients(t, recorder, "consumer t refused plain_http", "http refused certificate")
	doTLS(t, p, &tls.Config{RootCAs: roots, ServerName: "peer.example"}, "GET /lookup?topic=t")
	wantClients(t, recorder, "consumer t unknown_topic")
}

func TestLookupBeyondTheConnectionLimitIsRecorded(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		recorder := clients.NewRecorder()
		p := crowded(t, on(network), func(c *httpapi.Config) { c.Clients, c.MaxConnections = recorder, 1 })
		defer close(p.slow)
		occupy(t, p, 1)
		p.do("GET /lookup?topic=t")
		wantClients(t, recorder, "consumer t refused limit")
		if a := p.do("GET /v1/clients"); a.status != http.StatusOK {
			t.Errorf("operators cannot see who is refused: %d %s", a.status, a.body)
		}
	})
}

func TestClientsRouteChecksAccessAndParameters(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	for query, want := range map[string]int{"result=refused": 200, "result=bad": 400, "limit=1001": 400} {
		if a := p.do("GET /v1/clients?" + query); a.status != want {
			t.Errorf("%s: %d %s", query, a.status, a.body)
		}
	}
	p = serveOne(t, func(c *httpapi.Config) { c.AdminCIDR = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")} })
	if a := p.do("GET /v1/clients"); a.status != http.StatusForbidden {
		t.Errorf("without admin access: %d %s", a.status, a.body)
	}
}

// BenchmarkClientsView compares the lookup rates of a server that records its clients and one that does not. They take
// turns in short rounds, and the results are median ratios. That of the lookups per CPU second depends less on other
// load on the machine. The lookups are the cheapest possible: cached, and with a read barrier that costs nothing.
func BenchmarkClientsView(b *testing.B) {
	const connections, topics, perRound = 8, 1000, 25
	node := newFakeCluster(b, "a").peers[0]
	var commands []registry.Command
	for i := range topics {
		commands = append(commands, registry.CreateTopic{Topic: fmt.Sprint("topic-", i)})
	}
	node.cluster.propose(node.id, commands...)

	type cost struct{ wall, cpu float64 } // Both are in seconds.
	cpuTime := func() time.Duration {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			b.Fatal(err)
		}
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	// newRound returns a function that makes perRound lookups on each connection.
	newRound := func(recorder *clients.Recorder) func() cost {
		p := serve(b, node, func(c *httpapi.Config) { c.Clients = recorder })
		var workers []func()
		for i := range connections {
			conn := p.dial()
			b.Cleanup(func() { _ = conn.Close() })
			_ = conn.SetDeadline(time.Time{})
			responses, next := bufio.NewReader(conn), 0
			workers = append(workers, func() {
				for range perRound {
					next++
					const request = "GET /lookup?topic=topic-%d HTTP/1.1\r\nHost: a\r\nUser-Agent: app/%d\r\n\r\n"
					fmt.Fprintf(conn, request, next%topics, i)
					response, err := http.ReadResponse(responses, nil)
					if err != nil || response.StatusCode != http.StatusOK {
						b.Error(response, err)
						return
					}
					_, _ = io.Copy(io.Discard, response.Body)
				}
			})
		}
		return func() cost {
			var wg sync.WaitGroup
			start, startCPU := time.Now(), cpuTime()
			for _, work := range workers {
				wg.Go(work)
			}
			wg.Wait()
			return cost{time.Since(start).Seconds(), (cpuTime() - startCPU).Seconds()}
		}
	}
	with, without := newRound(clients.NewRecorder()), newRound(nil)
	for range topics / perRound { // Fill the caches and the records.
		with()
		without()
	}
	samples := map[string][]float64{}
	for b.Loop() {
		on1, off1, off2, on2 := with(), without(), without(), with()
		for unit, value := range map[string]float64{
			"rate-ratio":     (off1.wall + off2.wall) / (on1.wall + on2.wall),
			"cpu-rate-ratio": (off1.cpu + off2.cpu) / (on1.cpu + on2.cpu),
			"lookups/s":      connections * perRound / on2.wall,
		} {
			samples[unit] = append(samples[unit], value)
		}
	}
	for unit, values := range samples {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
}
