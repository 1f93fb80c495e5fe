package why_test

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// healthyProbe returns a probe of the nsqd n1, which has had a session with each peer for an hour.
func healthyProbe() why.Probe {
	p := why.Probe{
		Status: *testutil.HealthyStatus(), Now: time.Now(), NSQDs: []why.NSQD{{ID: "n1"}},
		Lookupds: map[string][]string{"n1": {"a:4160", "b:4160", "alias:4160"}},
		Producers: []api.ProducerState{{ID: "n1", Sessions: []api.ProducerSession{
			{State: api.SessionOpen}, {State: api.SessionOpen}, {State: api.SessionOpen},
		}}},
	}
	p.NSQDs[0].Last.StartTime = p.Now.Add(-time.Hour).Unix()
	return p
}

func keepSessions(p *why.Probe, n int) { p.Producers[0].Sessions = p.Producers[0].Sessions[:n] }

func TestProbeReportsEachProblemOnce(t *testing.T) {
	t.Parallel()
	type probe = *why.Probe
	const single = "warn lookupds: these nsqds have a session with only one peer: n1;"
	const soFar = "ok lookupds: these nsqds have a session with only one peer so far: n1;"
	down := why.Pings{Names: map[string]string{"x:1": "x"}, Unreachable: map[string]error{"x:1": io.EOF}}
	for name, test := range map[string]struct {
		sessions int
		change   func(probe)
		want     string
	}{
		"two sessions": {2, func(probe) {}, ""},
		"one session":  {1, func(probe) {}, single},
		"orphan":       {2, func(p probe) { p.Producers[0].Sessions[0].State = api.SessionOrphan }, single},
		"new nsqd":     {1, func(p probe) { p.NSQDs[0].Last.StartTime = p.Now.Unix() - 30 }, soFar},
		"wrong clock":  {1, func(p probe) { p.NSQDs[0].Last.StartTime = p.Now.Unix() + 7200 }, single},
		"peer restart": {1, func(p probe) { p.Status.Peers[1].UptimeMS = 30_000 }, soFar},
		"single peer":  {1, func(p probe) { p.Status.Peers = p.Status.Peers[:1] }, ""},
		"stuck peer": {
			1, func(p probe) { p.Status.Peers[2].Serving = new(false) },
			"unknown lookupds: not checked: no current data from c;",
		},
		"one address": {
			1, func(p probe) { p.Lookupds["n1"] = []string{"a:4160"} },
			"warn lookupds: these nsqds know one peer alone: n1;",
		},
		"load balancer": {
			1, func(p probe) { p.Lookupds["n1"] = []string{"lb:4160"} },
			"ok lookupds: these nsqds reach one peer, through an address that no peer announces: n1;",
		},
		"dead address": {
			2, func(p probe) { p.Dead = []string{"alias:4160"} },
			"warn lookupds: nothing answers from here at alias:4160, which these nsqds still know: n1;",
		},
		"dead peer": {3, func(p probe) { p.PeerPings = down }, "warn reachable: x does not answer at x:1: EOF;"},
		"timeout": {
			3, func(p probe) { p.Skipped = 2 },
			"warn nsqds: 2 addresses were not asked in time;unknown lookupds: not checked: time ran out for 2 nsqds;",
		},
	} {
		p, got := healthyProbe(), ""
		keepSessions(&p, test.sessions)
		test.change(&p)
		for _, f := range p.Findings() {
			if f.Level != api.LevelOK || f.IsNote() {
				got += string(f.Level) + " " + f.Rule + ": " + f.What + ";"
			}
		}
		if got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestDeletedTopicIsOmittedOnlyIfTheCheckReportsIt(t *testing.T) {
	t.Parallel()
	p := healthyProbe()
	others := []registry.Name{{Topic: "recent"}, {Topic: "refused"}}
	p.Unregistered = map[registry.ProducerID][]registry.Name{"n1": {{Topic: "deleted"}, others[0], others[1]}}
	p.Status.Peers[0].Unlisted = []api.UnlistedTopic{{Topic: "deleted"}, {Topic: "recent", Recent: true}}
	p.OmitDeletedTopics(api.Check{})
	if got := p.Unregistered["n1"]; len(got) != 3 {
		t.Errorf("before the check reports the deletion: %v", got)
	}
	p.OmitDeletedTopics(api.Check{Findings: []api.Finding{{Rule: "topics", Level: api.LevelWarn}}})
	if got := p.Unregistered["n1"]; !slices.Equal(got, others) {
		t.Errorf("once it does: %v", got)
	}
}

func TestUnreadChannelThatLookupdLacksIsReportedOnce(t *testing.T) {
	t.Parallel()
	for repairs, level := range map[bool]api.Level{true: api.LevelWarn, false: api.LevelOK} {
		p, names := healthyProbe(), []registry.Name{{Topic: "orders", Channel: "typo"}}
		p.NSQDs = append(p.NSQDs, why.NSQD{ID: "n2"})
		p.Unregistered = map[registry.ProducerID][]registry.Name{"n1": names, "n2": names}
		for i := range p.Status.Peers {
			p.Status.Peers[i].RepairChannels = &repairs
		}
		found := slices.DeleteFunc(p.Findings(), func(f api.Finding) bool { return f.Rule != "nsqds" })
		if f := found[0]; len(found) != 1 || f.Level != level || f.Command != "lookupctl why orders typo" ||
			!strings.HasSuffix(f.What, ": orders/typo (on n1 and 1 other nsqd)") {
			t.Errorf("with -repair-channels=%t: got %+v", repairs, found)
		}
	}
}
