package health_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestUnprotectedNSQDs(t *testing.T) {
	type peers = []api.PeerStatus
	client := func(reason string, waitedMS int64, names int) []api.UnverifiedClient {
		return []api.UnverifiedClient{{Producer: "nsqd0:4150", Reason: reason, WaitedMS: waitedMS, Names: names}}
	}
	unreachable := func(listed, count int) *api.RepairCoverage {
		c := &api.RepairCoverage{Unreachable: count}
		for i := range listed {
			id := registry.ProducerID(fmt.Sprintf("nsqd%d:4150", i))
			c.First = append(c.First, api.UnreachableNSQD{Producer: id, Reason: "timeout"})
		}
		return c
	}
	shared := func(count int) *api.RepairCoverage {
		c := unreachable(1, count)
		c.First[0].Reason, c.First[0].Shared = "different nsqds respond there in turn", true
		return c
	}
	disputed := func(listed, count int) *api.RepairCoverage {
		c := unreachable(listed, count)
		for i := range c.First {
			c.First[i].ReachedBy = []string{"a"}
		}
		return c
	}
	// byDefault turns -repair-channels off, and gives the peers these reports.
	byDefault := func(p peers, reports ...*api.RepairCoverage) {
		for i := range p {
			p[i].RepairChannels, p[i].Coverage = new(false), reports[i]
		}
	}
	none := unreachable(0, 0)
	const openPort = "open its HTTP port"
	for name, tt := range map[string]struct {
		change func(peers)
		rule   string
		level  api.Level
		want   []string
	}{
		"short wait": {
			func(p peers) { p[1].Unverified = client("timeout", 999, 999) }, "verified", api.LevelOK,
			[]string{"nsqd0:4150", "b cannot verify that it is an nsqd (timeout)", openPort},
		},
		"waits add up": {
			func(p peers) { p[0].Unverified, p[1].Unverified = client("timeout", 500, 1), client("timeout", 500, 1) },
			"verified", api.LevelWarn,
			[]string{"nsqd0:4150", "waited for 1s", openPort},
		},
		"grown since its start": {
			func(p peers) { p[0].Unverified, p[1].Unverified = client("timeout", 0, 500), client("timeout", 0, 500) },
			"verified", api.LevelWarn,
			[]string{"nsqd0:4150", "1000 commits", openPort},
		},
		"always": {
			func(p peers) { p[0].WaitForCommit, p[0].Waiting = "always", client("", 1000, 1) },
			"verified", api.LevelWarn,
			[]string{"nsqd0:4150", "a has -wait-for-commit=always", "restart the peers without it"},
		},
		"verified late": {
			func(p peers) { p[0].Waiting = client("", 1000, 0) },
			"verified", api.LevelWarn,
			[]string{"nsqd0:4150", "when it connected", openPort},
		},
		"a note hides no missing report": {
			func(p peers) { p[0].Version, p[1].Unverified = "", client("timeout", 0, 0) },
			"verified", api.LevelUnknown,
			[]string{"not reported by a"},
		},
		"a follower cannot reach it": {
			func(p peers) { p[2].Coverage = unreachable(1, 1) },
			"coverage", api.LevelWarn,
			[]string{"nsqd0:4150", "from c,", "(timeout)", "-broadcast-http-port"},
		},
		"a non-voter cannot reach it": {
			func(p peers) { p[2].Role, p[2].Coverage = api.RoleNonVoter, unreachable(1, 1) },
			"coverage", api.LevelOK,
			[]string{"every voter"},
		},
		"many nsqds": {
			func(p peers) { p[2].Coverage = unreachable(5, 12) }, "coverage", api.LevelWarn,
			[]string{"nsqd0:", "nsqd1:", "nsqd2:", "nsqd3:", "nsqd4:", "7 more nsqds"},
		},
		"reached only at a shared address": {
			func(p peers) { p[2].Coverage = shared(1) }, "coverage", api.LevelOK,
			[]string{"nsqd0:4150", "in turn", "this nsqd alone"},
		},
		"more shared addresses than a peer names": {
			func(p peers) { p[2].Coverage = shared(3) }, "coverage", api.LevelOK, []string{"2 more nsqds"},
		},
		"a shared address that does not respond either": {
			func(p peers) { p[2].Coverage, p[2].Unverified = shared(1), client("timeout", 0, 0) },
			"coverage", api.LevelWarn,
			[]string{"nsqd0:4150"},
		},
		"shared for one peer, closed for another": {
			func(p peers) { p[0].Coverage, p[2].Coverage = unreachable(1, 1), shared(1) }, "coverage", api.LevelWarn,
			[]string{"(timeout)"},
		},
		"not tried yet": {
			func(p peers) { p[0].Coverage.Unchecked = 1 }, "coverage", api.LevelUnknown, []string{"yet by a"},
		},
		"earlier release": {
			func(p peers) { p[0].Coverage = nil }, "coverage", api.LevelUnknown, []string{"not reported by a"},
		},
		"by default, a firewalled fleet": {
			func(p peers) { byDefault(p, unreachable(100, 2000), unreachable(100, 2000), unreachable(100, 2000)) },
			"coverage", api.LevelOK,
			[]string{"a, b, c cannot reach the HTTP port of 2000 nsqds, such as nsqd0:4150 (timeout)"},
		},
		"by default, a fleet that is firewalled for one voter": {
			func(p peers) { byDefault(p, none, none, disputed(100, 2000)) }, "coverage", api.LevelWarn,
			[]string{"c cannot reach the HTTP port of at least 100 nsqds, such as nsqd0:4150, although a can"},
		},
		"by default, only a non-voter gets through": {
			func(p peers) {
				byDefault(p, none, disputed(1, 1), disputed(1, 1))
				p[0].Role = api.RoleNonVoter
			},
			"coverage", api.LevelOK,
			[]string{"b, c cannot reach"},
		},
		"by default, a script": {
			func(p peers) {
				byDefault(p, unreachable(1, 1), unreachable(1, 1), unreachable(1, 1))
				p[0].Unverified = client("timeout", 0, 0)
			},
			"coverage", api.LevelOK,
			[]string{"every voter"},
		},
		"by default, beside a peer of 0.6.0": {
			func(p peers) { byDefault(p, nil, unreachable(1, 1), unreachable(1, 1)) }, "coverage", api.LevelUnknown,
			[]string{"not reported by a"},
		},
		"by default, while a peer starts": {
			func(p peers) {
				byDefault(p, nil, unreachable(1, 1), unreachable(1, 1))
				p[0].Version, p[0].RepairChannels, p[0].RepairStarting = "", nil, nil
			},
			"coverage", api.LevelUnknown,
			[]string{"not reported by a"},
		},
		"repair is off": {
			func(p peers) {
				for i := range p {
					p[i].RepairChannels, p[i].RepairStarting, p[i].Coverage = new(false), new(false), nil
				}
			},
			"coverage", api.LevelOK,
			[]string{"channel repair is off"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := testutil.HealthyStatus()
			tt.change(s.Peers)
			c := checkStatus(s)
			redacted := health.RedactCheck(c)
			public, err := json.Marshal([]any{redacted, health.RedactStatus(*s)})
			if err != nil || redacted.Level != c.Level || strings.Contains(string(public), ":4150") {
				t.Errorf("without a token, got %s, %v; want the level %s and no nsqd", public, err, c.Level)
			}
			found := slices.DeleteFunc(c.Findings, func(f api.Finding) bool { return f.Rule != tt.rule })
			for _, want := range tt.want {
				if found[0].Level != tt.level || !strings.Contains(fmt.Sprint(found), want) {
					t.Errorf("got %+v, want %s with %q", found, tt.level, want)
				}
			}
		})
	}
}
