package main

import (
	"strconv"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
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

func TestCheckFormatsAndExitCodes(t *testing.T) {
	t.Parallel()
	good := newFakePeer(t, map[string]any{"GET /ping": struct{}{}})
	unreachable := closedAddress(t)
	status := func(address string) api.Status {
		s := degraded()
		s.Peers[0].Health = api.HealthOK // With a peer down, the rule "lookupds" could not run.
		s.Peers[1].HTTPAddress = address
		return s
	}
	nsqd := func(address string) api.ProducersPage {
		host, port, _ := strings.Cut(address, ":")
		p := api.ProducerState{ProducerInfo: registry.ProducerInfo{BroadcastAddress: host, TCPPort: 4150}}
		p.HTTPPort, _ = strconv.Atoi(port)
		return api.ProducersPage{Producers: []api.ProducerState{p}}
	}
	for _, test := range []struct {
		name, args       string
		level            api.Level
		peer, nsqd, want string
		code             int
	}{
		{"well", "", api.LevelOK, good.address, good.address, "Healthy.\n", 0},
		{"warning", "", api.LevelWarn, good.address, good.address, "warn  lag           b is 900 entries behind\n", 1},
		{"critical", "", api.LevelCrit, good.address, good.address, "Healthy. 1 critical, 0 warnings.\n", 2},
		{"dead peer", "", api.LevelOK, unreachable, good.address, "b does not answer at " + unreachable, 1},
		{
			"dead nsqd", "", api.LevelOK, good.address, unreachable, "127.0.0.1:4150 does not answer at " + unreachable,
			1,
		},
		{"dead nsqd, not asked", "--probe=false", api.LevelOK, good.address, unreachable, "Healthy.\n", 0},
		{
			"fewer than expected", "--expect 5", api.LevelOK, good.address, good.address,
			"3 peers are members, 5 are expected", 2,
		},
		{"as many as expected", "--expect 3", api.LevelOK, good.address, good.address, "Healthy.\n", 0},
		{
			"nagios", "--format nagios", api.LevelWarn, good.address, good.address,
			"LOOKUPD WARNING - Healthy. 0 critical, 1 warnings.; b is 900 entries behind\n", 1,
		},
		{
			"prometheus", "--format prometheus", api.LevelWarn, good.address, good.address,
			"lookupd_check{rule=\"lag\",subject=\"b\"} 1\n", 1,
		},
		{"json", "-o json", api.LevelWarn, good.address, good.address, `"level":"warn"`, 1},
		{"quiet", "-q", api.LevelWarn, good.address, good.address, "", 1},
		{"unknown option", "--bogus", api.LevelOK, good.address, good.address, "--bogus", 3},
		{"an option nearly right", "--quite", api.LevelOK, good.address, good.address, "did you mean --quiet?", 3},
		{"an argument", "b", api.LevelOK, good.address, good.address, "unknown command", 3},
		{"no such token", "--token-file /nothing", api.LevelOK, good.address, good.address, "/nothing", 3},
		{
			"unknown format", "--format xml", api.LevelOK, good.address, good.address, "text, json, prometheus, nagios",
			3,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := newFakePeer(t, map[string]any{
				"GET /v1/check": checked(test.level), "GET /v1/status": status(test.peer),
				"GET /v1/producers?consistency=stale&limit=1000": nsqd(test.nsqd),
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
