package main

import (
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func checked(level api.Level) api.Check {
	c := api.Check{Status: "Healthy."}
	c.Add(api.Finding{
		Rule: "lag", Level: level, Subject: "b", What: "b is 900 entries behind",
		Impact: "it cannot lead", Next: "look at its disk",
	})
	return c
}

// identifyResponder returns a port that accepts every IDENTIFY, as the TCP port of an nsqd does.
func identifyResponder(t *testing.T) int {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			_, _ = io.WriteString(conn, "\x00\x00\x00\x06\x00\x00\x00\x00OK")
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	return listener.Addr().(*net.TCPAddr).Port
}

func TestCheckFormatsAndExitCodes(t *testing.T) {
	t.Parallel()
	good := newFakePeer(t, map[string]any{"GET /ping": struct{}{}}).address
	unreachable := testutil.FreeAddress(t)
	status := func(address string) api.Status {
		s := degraded()
		for i := range s.Peers { // The rules need a report from every peer.
			s.Peers[i].Health, s.Peers[i].HTTPAddress, s.Peers[i].TCPAddress = api.HealthOK, good, good
			s.Peers[i].UptimeMS = 60_000
		}
		s.Peers[1].HTTPAddress = address
		return s
	}
	tcpPort := identifyResponder(t)
	up := newFakePeer(t, map[string]any{
		"GET /config/nsqlookupd_tcp_addresses": []string{good, good},
		"GET /info":                            registry.ProducerInfo{BroadcastAddress: "127.0.0.1", TCPPort: tcpPort},
		"GET /stats?format=json&include_mem=false&topic=lookupctl-check": nsqstats.Stats{Health: nsqstats.Healthy},
		"GET /stats?format=json&include_clients=false&include_mem=false": nsqstats.Stats{},
	}).address
	nsqd := func(address string) api.NSQDs {
		host, port, _ := strings.Cut(address, ":")
		n := registry.NSQD{ProducerInfo: registry.ProducerInfo{BroadcastAddress: host, TCPPort: tcpPort}}
		n.HTTPPort, _ = strconv.Atoi(port)
		n.Announced = n.ProducerInfo.ID()
		return api.NSQDs{NSQDs: []registry.NSQD{n}}
	}
	for _, test := range []struct {
		name, args       string
		level            api.Level
		peer, nsqd, want string
		code             int
	}{
		{"well", "", api.LevelOK, good, up, "Healthy.\n", 0},
		{"warning", "", api.LevelWarn, good, up, "warn  lag           b is 900 entries behind\n", 1},
		{"critical", "", api.LevelCrit, good, up, "Healthy. 1 critical, 0 warnings.\n", 2},
		{"one session", "", api.LevelOK, good, up, "have a session with only one peer: 127.0.0.1:", 1},
		{"dead peer", "", api.LevelOK, unreachable, up, "b does not answer at " + unreachable, 1},
		{
			"dead nsqd", "", api.LevelOK, good, unreachable, "statistics at " + unreachable + " are unavailable", 1,
		},
		{"dead nsqd, not asked", "--probe=false", api.LevelOK, good, unreachable, "Healthy.\n", 0},
		{
			"fewer than expected", "--expect 5", api.LevelOK, good, up,
			"3 peers are members, 5 are expected", 2,
		},
		{"as many as expected", "--expect 3", api.LevelOK, good, up, "Healthy.\n", 0},
		{
			"nagios", "--format nagios", api.LevelWarn, good, up,
			"LOOKUPD WARNING - Healthy. 0 critical, 1 warning.; b is 900 entries behind\n", 1,
		},
		{
			"prometheus", "--format prometheus", api.LevelWarn, good, up,
			"lookupd_check{rule=\"lag\",subject=\"b\"} 1\n", 1,
		},
		{"json", "-o json", api.LevelWarn, good, up, `"level":"warn"`, 1},
		{"quiet", "-q", api.LevelWarn, good, up, "", 1},
		{"unknown option", "--bogus", api.LevelOK, good, up, "--bogus", 3},
		{"an option nearly right", "--quite", api.LevelOK, good, up, "did you mean --quiet?", 3},
		{"an argument", "b", api.LevelOK, good, up, "unknown command", 3},
		{"no such token", "--token-file /nothing", api.LevelOK, good, up, "/nothing", 3},
		{
			"unknown format", "--format xml", api.LevelOK, good, up, "text, json, prometheus, nagios",
			3,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			sessions := []api.ProducerSession{{State: api.SessionOpen}, {State: api.SessionOpen}}
			if test.name == "one session" {
				sessions = sessions[:1]
			}
			producers := []api.ProducerState{{ID: nsqd(test.nsqd).NSQDs[0].ID(), Sessions: sessions}}
			p := newFakePeer(t, map[string]any{
				"GET /v1/check": checked(test.level), "GET /v1/status": status(test.peer),
				"GET /v1/producers?consistency=stale&limit=1000": api.ProducersPage{Producers: producers},
				"GET /v1/nsqds?consistency=stale":                nsqd(test.nsqd),
			})
			code, out, stderr := call(t, nil, append(strings.Fields("check "+test.args), "-a", p.address)...)
			if code != test.code || !strings.Contains(out+stderr, test.want) || test.name == "quiet" && out != "" {
				t.Errorf("exit code %d, want %d and %q:\n%s%s", code, test.code, test.want, out, stderr)
			}
		})
	}
	if code, _, stderr := call(t, nil, "check", "-a", unreachable); code != 3 || stderr == "" {
		t.Errorf("nobody answers: exit code %d %s", code, stderr)
	}
	if code, _, _ := call(t, nil, "check", "--local", "-a", unreachable); code != 2 {
		t.Errorf("--local, nobody answers: exit code %d", code)
	}
}

// TestPrometheusGetsEachSeriesOnce: of several findings of one rule and subject it
// is the worst.
// NRPE shows only the standard output of a plugin.
func TestNagiosGetsOneStatusLineUnlessQuiet(t *testing.T) {
	t.Parallel()
	down := testutil.FreeAddress(t)
	ready := peer(t, http.StatusOK, map[string]any{"/readyz?exclude=quorum&exclude=waiting": "ready"})
	warning := peer(t, http.StatusOK, map[string]any{"/v1/check": checked(api.LevelWarn), "/v1/status": api.Status{}})
	for _, test := range []struct {
		args, address string
		code          int
		want          string // The only line of the output contains this. If it is empty, so is the output.
	}{
		{"--format nagios", down, 3, "UNKNOWN"},
		{"--format nagios --local", down, 2, "CRITICAL"},
		{"--bogus --format nagios", down, 3, "UNKNOWN"},
		{"--expect x -format=nagios", down, 3, "UNKNOWN"},
		{"--format nagios --quiet", down, 3, ""},
		{"--format nagios --local -q", down, 2, ""},
		{"--format nagios --bogus -q", down, 3, ""},
		{"--format prometheus", down, 3, ""},
		{"--local", down, 2, ""},
		{"--format nagios --local", ready, 0, "ready"},
	} {
		code, out, stderr := call(t, nil, strings.Fields("check -a "+test.address+" "+test.args)...)
		hasOneLine := strings.Count(out, "\n") == 1 && strings.Contains(out, test.want)
		if code != test.code || test.want == "" && out != "" || test.want != "" && !hasOneLine {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q", test.args, code, out, stderr)
		}
	}
	code, out, _ := call(t, nil, "check", "--format=nagios", "--probe=false", "-a", warning)
	if code != 1 || strings.Contains(out, "UNKNOWN") {
		t.Errorf("a check with a result: exit code %d, stdout %q", code, out)
	}
}

func TestPrometheusGetsEachSeriesOnce(t *testing.T) {
	t.Parallel()
	document := api.Check{Status: "Degraded."}
	for _, f := range []api.Finding{
		{Rule: "quorum", Level: api.LevelWarn, What: "no other voter may fail"},
		{Rule: "quorum", Level: api.LevelCrit, What: "4 voters survive no more failures than 3"},
		{Rule: "producers", Level: api.LevelWarn, Subject: "a\\b\"c\u00ad:4150", What: "an odd name"},
	} {
		document.Add(f)
	}
	p := newFakePeer(t, map[string]any{"GET /v1/check": document, "GET /v1/status": degraded()})
	_, out, stderr := call(t, nil, "check", "--format=prometheus", "--probe=false", "-a", p.address)
	want := "lookupd_check{rule=\"quorum\",subject=\"\"} " +
		"2\nlookupd_check{rule=\"producers\",subject=\"a\\\\b\\\"c\u00ad:4150\"} 1\n"
	if !strings.HasSuffix(out, "gauge\n"+want) {
		t.Errorf("%s%s\nwant %s", out, stderr, want)
	}
}

func TestCheckLeadsWithTheWorstAndFoldsUnknowns(t *testing.T) {
	t.Parallel()
	document := api.Check{Status: "Healthy."}
	for _, f := range []api.Finding{
		{Rule: "quorum", Level: api.LevelOK, What: "fine"},
		{Rule: "departed", Level: api.LevelOK, What: "n2 left", Impact: "messages wait"},
		{Rule: "lag", Level: api.LevelUnknown, What: "no response"},
		{Rule: "gaps", Level: api.LevelUnknown, What: "old format"},
		{Rule: "disk", Level: api.LevelUnknown, What: "no response"},
		{Rule: "nsqds", Level: api.LevelCrit, What: "n1 cannot write"},
	} {
		document.Add(f)
	}
	p := newFakePeer(t, map[string]any{"GET /v1/check": document, "GET /v1/status": degraded()})
	const want = `Critical: n1 cannot write
Healthy. 1 critical, 0 warnings.
crit     nsqds         n1 cannot write
unknown  2 rules       no response (lag, disk)
unknown  gaps          old format
ok       departed      n2 left
                       -> messages wait
ok       quorum        fine
`
	if _, out, _ := call(t, nil, "check", "--probe=false", "-a", p.address); out != want {
		t.Errorf("got:\n%swant:\n%s", out, want)
	}
	for format, unknown := range map[string]string{"json": `"unknown"`, "prometheus": "} 3"} {
		_, out, _ := call(t, nil, "check", "--probe=false", "--format", format, "-a", p.address)
		if strings.Count(out, unknown) != 3 {
			t.Errorf("%s does not list each rule: %s", format, out)
		}
	}
}

// TestCheckWhileAnNSQDLeaves stops an nsqd at each stage of the probe. That is no problem if the nsqd has also left the
// registry, as in an autoscaled fleet.
func TestCheckWhileAnNSQDLeaves(t *testing.T) {
	t.Parallel()
	const (
		contact   = "GET /stats?format=json&include_mem=false&topic=lookupctl-check"
		topics    = "GET /stats?format=json&include_clients=false&include_mem=false"
		addresses = "GET /config/nsqlookupd_tcp_addresses"
		producers = "GET /v1/producers?consistency=stale&limit=1000"
		nsqds     = "GET /v1/nsqds?consistency=stale"
	)
	empty, registered := map[string]any{producers: api.ProducersPage{}, nsqds: api.NSQDs{}}, map[string]any{}
	unreadable := map[string]any{producers: http.StatusInternalServerError}
	for name, test := range map[string]struct {
		stopsAt string
		after   map[string]any // after has the peer's responses that change when the nsqd stops.
		code    int
	}{
		"leaves at contact":   {contact, empty, 0},
		"leaves at topics":    {topics, empty, 0},
		"leaves at addresses": {addresses, empty, 0},
		"fails at contact":    {contact, registered, 1},
		"fails at topics":     {topics, registered, 3},
		"fails at addresses":  {addresses, registered, 3},
		"registry unreadable": {contact, unreadable, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			good, status := newFakePeer(t, map[string]any{"GET /ping": struct{}{}}).address, degraded()
			for i := range status.Peers {
				p := &status.Peers[i]
				p.Health, p.HTTPAddress, p.TCPAddress = api.HealthOK, good, good
			}
			server := httptest.NewUnstartedServer(nil)
			defer server.Close()
			info := registry.ProducerInfo{
				BroadcastAddress: "127.0.0.1", TCPPort: identifyResponder(t),
				HTTPPort: server.Listener.Addr().(*net.TCPAddr).Port,
			}
			peer := newFakePeer(t, map[string]any{
				"GET /v1/check": checked(api.LevelOK), "GET /v1/status": status,
				producers: api.ProducersPage{Producers: []api.ProducerState{{ID: info.ID()}}},
				nsqds:     api.NSQDs{NSQDs: []registry.NSQD{{ProducerInfo: info, Announced: info.ID()}}},
			})
			nsqd := &fakePeer{responses: map[string]any{
				"GET /info": info, contact: nsqstats.Stats{Health: nsqstats.Healthy}, topics: nsqstats.Stats{},
				addresses: []string{good, good},
			}}
			var stopped atomic.Bool
			server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if "GET "+r.RequestURI == test.stopsAt {
					stopped.Store(true)
					peer.mu.Lock()
					maps.Copy(peer.responses, test.after)
					peer.mu.Unlock()
					panic(http.ErrAbortHandler)
				}
				nsqd.ServeHTTP(w, r)
			})
			server.Start()
			if code, out, stderr := call(t, nil, "check", "-a", peer.address); code != test.code || !stopped.Load() {
				t.Errorf("exit code %d, want %d; stopped: %t\n%s%s", code, test.code, stopped.Load(), out, stderr)
			}
		})
	}
}
