package health_test

import (
	"io"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
)

func TestProbeReportsEachProblemOnce(t *testing.T) {
	t.Parallel()
	lists := func(addresses ...string) map[string][]string { return map[string][]string{"n1": addresses} }
	down := health.Pings{Names: map[string]string{"x:1": "x"}, Unreachable: map[string]error{"x:1": io.EOF}}
	for _, test := range []struct {
		probe health.Probe
		want  string
	}{
		{health.Probe{Lookupds: lists("a:1", "alias:1")}, ""},
		{health.Probe{PeerPings: down}, "reachable: x does not answer at x:1: EOF"},
		{health.Probe{Skipped: 2}, "nsqds: 2 addresses were not asked in time"},
		{health.Probe{NSQDsErr: io.EOF}, "nsqds: not checked: EOF"},
		{health.Probe{Lookupds: lists("a:1")}, "lookupds: these nsqds know one peer alone: n1"},
		{
			health.Probe{Lookupds: lists("a:1", "c:1"), Dead: []string{"c:1"}},
			"lookupds: nothing answers from here at c:1, which these nsqds still know: n1",
		},
	} {
		test.probe.Peers = []api.PeerStatus{{TCPAddress: "a:1"}, {TCPAddress: "b:1"}}
		got := ""
		for _, f := range test.probe.Findings() {
			if f.Level != api.LevelOK {
				got += f.Rule + ": " + f.What
			}
		}
		if got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

func TestLookupdsRuleIsUnknownWhileAPeerIsDown(t *testing.T) {
	t.Parallel()
	findings := health.Probe{Peers: []api.PeerStatus{{Name: "a", Health: api.HealthDown}}}.Findings()
	if last := findings[len(findings)-1]; last.Rule != "lookupds" || last.Level != api.LevelUnknown {
		t.Errorf("got %+v", findings)
	}
}
