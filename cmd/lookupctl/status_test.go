package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func degraded() api.Status {
	return api.Status{
		Sentence: "Degraded. 2 of 3 peers up; one more failure stops the cluster.", State: api.StateDegraded,
		SeenBy: "c", Leader: "c", Term: 3, Index: 57,
		Counts: registry.Counts{Topics: 214, Producers: 1},
		Peers: []api.PeerStatus{
			{
				Name: "a", ID: "a-00000001", Role: api.RoleVoter, Health: api.HealthDown, LastContactMS: 12345,
				Version: "0.1.0",
			},
			{
				Name: "b", ID: "b-00000001", Role: api.RoleVoter, Health: api.HealthOK, Lag: 2, LastContactMS: 21,
				Version: "0.1.0", PeerSessions: api.PeerSessions{Sessions: 41},
			},
			{
				Name: "c", ID: "c-00000001", Role: api.RoleLeader, Health: api.HealthOK, LastContactMS: 0,
				Version: "0.1.0",
			},
		},
	}
}

func TestStatusTable(t *testing.T) {
	t.Parallel()
	address := peer(t, 200, map[string]any{"/v1/status": degraded()})
	code, out, stderr := call(t, nil, "status", "-address", address)
	if code != exitUnhealthy || stderr != "" {
		t.Errorf("exit code %d, stderr %q; want %d and silence", code, stderr, exitUnhealthy)
	}
	lines := strings.Split(out, "\n")
	want := []string{
		"Degraded. 2 of 3 peers up; one more failure stops the cluster. " +
			"  leader c (term 3)   index 57   1 nsqd, 214 topics",
		"NAME ROLE HEALTH LAG LAST CONTACT VERSION SESSIONS",
		"a voter down - 12s ago 0.1.0 0 -> start it, or check the network to it",
		"b voter ok 2 21ms 0.1.0 41",
		"c leader ok 0 - 0.1.0 0",
	}
	for i, line := range want {
		if i >= len(lines) {
			t.Fatalf("only %d lines:\n%s", len(lines), out)
		}
		got := lines[i]
		if i > 0 { // the sentence is as it stands, columns are padded
			got = strings.Join(strings.Fields(got), " ")
		}
		if got != line {
			t.Errorf("line %d: %q, want %q", i, got, line)
		}
	}
}

// TestStatusNamesWhoIsUpgradedNext checks that status suggests one peer at a time, the leader last, and none while
// the cluster cannot lose a peer.
func TestStatusNamesWhoIsUpgradedNext(t *testing.T) {
	t.Parallel()
	const old, fresh = "0.1.0+c8ce488", "0.1.0+0a1b2c3"
	for name, test := range map[string]struct {
		versions  [3]string // of a, b and c, which leads
		uptimes   [3]int64  // in minutes
		tolerance int
		state     api.State
		want      string
	}{
		"one version": {[3]string{old, old, old}, [3]int64{9000, 1, 9000}, 1, api.StateHealthy, ""},
		"b is done": {
			[3]string{old, fresh, old},
			[3]int64{9000, 1, 9000},
			1, api.StateHealthy,
			"a " + fresh,
		},
		"a and b are":          {[3]string{fresh, fresh, old}, [3]int64{1, 5, 9000}, 1, api.StateHealthy, "c " + fresh},
		"a was only restarted": {[3]string{old, fresh, old}, [3]int64{1, 5, 9000}, 1, api.StateHealthy, "a " + fresh},
		"back again":           {[3]string{fresh, old, fresh}, [3]int64{5, 1, 9}, 1, api.StateHealthy, "a " + old},
		"b is about to start":  {[3]string{old, "", old}, [3]int64{9000, 0, 9000}, 1, api.StateHealthy, ""},
		"none may go":          {[3]string{old, fresh, old}, [3]int64{9000, 1, 9000}, 0, api.StateHealthy, ""},
		"another is down":      {[3]string{old, fresh, old}, [3]int64{9000, 1, 9000}, 1, api.StateDegraded, ""},
		"an older release started last": {
			[3]string{"0.3.0", "0.2.0+b9a0fdb", "0.3.0"}, [3]int64{5, 1, 9}, 1, api.StateHealthy, "b 0.3.0",
		},
		"releases compare as numbers": {
			[3]string{"0.9.1", "0.10.0", "0.9.1"}, [3]int64{1, 9, 5}, 1, api.StateHealthy, "a 0.10.0",
		},
		"a commit does not hide the release": {
			[3]string{"0.5.4+438a961", "0.6.0+1a2b3c4.dirty", "0.5.4+438a961"},
			[3]int64{1, 9, 5},
			1, api.StateHealthy,
			"a 0.6.0+1a2b3c4.dirty",
		},
		"a suffix does not hide the release": {
			[3]string{"0.5.4", "0.6.0-custom", "0.5.4"}, [3]int64{1, 9, 5}, 1, api.StateHealthy, "a 0.6.0-custom",
		},
		"a suffix has no order": {
			[3]string{"0.6.0", "0.6.0-custom", "0.6.0"}, [3]int64{9, 1, 5}, 1, api.StateHealthy, "a 0.6.0-custom",
		},
		"a custom version is not replaced": {
			[3]string{"0.6.0", "custom", "0.6.0"}, [3]int64{1, 9, 5}, 1, api.StateHealthy, "",
		},
		"a number is not a release": {
			[3]string{"0.6.0", "1234567", "0.6.0"}, [3]int64{1, 9, 5}, 1, api.StateHealthy, "",
		},
		"a custom version has no order": {
			[3]string{"0.3.0", "custom", "0.3.0"}, [3]int64{9, 1, 5}, 1, api.StateHealthy, "a custom",
		},
	} {
		s := degraded()
		s.State, s.Tolerance = test.state, test.tolerance
		for i := range s.Peers {
			s.Peers[i].Version, s.Peers[i].Health, s.Peers[i].UptimeMS = test.versions[i], api.HealthOK,
				test.uptimes[i]*60_000
		}
		_, out, _ := call(t, nil, "status", "-a", peer(t, 200, map[string]any{"/v1/status": s}))
		var named string
		for line := range strings.Lines(out) {
			if _, to, found := strings.Cut(line, "-> upgrade it next, to "); found {
				named += strings.Fields(line)[0] + " " + strings.TrimSpace(to)
			}
		}
		if named != test.want {
			t.Errorf("%s: %q is named, want %q:\n%s", name, named, test.want, out)
		}
	}
}

func TestStatusAdvisesNoRestartWhileTheWaitWouldFail(t *testing.T) {
	t.Parallel()
	for _, problem := range []string{"", "a typo"} {
		s := testutil.HealthyStatus()
		s.Peers[0].Version, s.Peers[0].RestartProblem = "9.0.0", problem
		code, out, _ := call(t, nil, "status", "-a", peer(t, 200, map[string]any{"/v1/status": s}))
		advises := strings.Contains(out, "upgrade it next")
		warns := strings.Contains(out, "\nA rolling restart must wait. A restart would fail on a.")
		if code != exitOK || advises != (problem == "") || warns == advises {
			t.Errorf("with the problem %q, status exits with %d:\n%s", problem, code, out)
		}
	}
}

func TestStatusNamesAnUnsupportedReleaseInEveryState(t *testing.T) {
	t.Parallel()
	for state, wantCode := range map[api.State]int{
		api.StateHealthy: exitOK, api.StateDegraded: exitUnhealthy, api.StateNoQuorum: exitNoQuorum,
	} {
		for _, isOld := range []bool{false, true} {
			s := testutil.HealthyStatus()
			s.State = state
			if isOld {
				s.Peers[0].Security.LocalAccess = nil
			}
			code, out, _ := call(t, nil, "status", "-a", peer(t, 200, map[string]any{"/v1/status": s}))
			warns, namesIt := strings.Contains(out, "must wait"), strings.Contains(out, "a release before 0.6.0")
			if code != wantCode || warns != isOld || namesIt != isOld {
				t.Errorf("%s, with an old peer %t: status exits with %d:\n%s", state, isOld, code, out)
			}
		}
	}
}

func TestStatusInJSONHasTheObstacle(t *testing.T) {
	t.Parallel()
	unstartable := testutil.HealthyStatus()
	unstartable.Peers[0].RestartProblem = "a typo"
	for want, response := range map[string]any{
		"": testutil.HealthyStatus(),
		"A restart would fail on a. Run 'lookupctl check'.": unstartable,
		degraded().Sentence:           degraded(),
		"The response has no status.": struct{}{},
	} {
		address := peer(t, 200, map[string]any{"/v1/status": response})
		for _, args := range [][]string{{"status"}, {"status", "--wait-voters=3", "--timeout=1s"}} {
			t.Run("", func(t *testing.T) {
				t.Parallel()
				_, out, _ := call(t, nil, append(args, "-o=json", "-a", address)...)
				var got map[string]any
				if err := json.Unmarshal([]byte(out), &got); err != nil || got["obstacle"] != want {
					t.Errorf("%v prints %s (%v), want the obstacle %q", args, out, err, want)
				}
			})
		}
	}
}

func TestStatusInJSONKeepsTheFieldsOfANewerPeer(t *testing.T) {
	t.Parallel()
	address := peer(t, 200, map[string]any{"/v1/status": map[string]any{"future": 1}})
	if _, out, _ := call(t, nil, "status", "-o=json", "-a", address); !strings.Contains(out, `"future":1`) {
		t.Errorf("got %s", out)
	}
}

func TestStatusShowsIDsForDuplicateNames(t *testing.T) {
	t.Parallel()
	s := degraded()
	s.Peers[1].Name = "a"
	address := peer(t, 200, map[string]any{"/v1/status": s})
	if _, out, _ := call(t, nil, "status", "-a", address); !strings.Contains(out, "a-00000001") ||
		!strings.Contains(out, "b-00000001") {
		t.Errorf("two peers called a are not told apart:\n%s", out)
	}
}

// TestColorOnlyOnTerminal: only where a terminal shows them, and nobody has said otherwise.
func TestColorOnlyOnTerminal(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{"GET /v1/status": degraded()})
	terminal := output.Streams{OutTerminal: true}
	for _, test := range []struct {
		s      output.Streams
		env    map[string]string
		more   []string
		colour bool
	}{
		{terminal, nil, nil, true},
		{terminal, nil, []string{"-o", "wide"}, true},
		{output.Streams{}, nil, nil, false},
		{terminal, map[string]string{"NO_COLOR": "1"}, nil, false},
		{terminal, nil, []string{"--no-color"}, false},
		{terminal, nil, []string{"-o", "csv"}, false},
		{terminal, nil, []string{"-o", "json"}, false},
	} {
		_, out, _ := callWith(t, test.s, test.env, append([]string{"status", "-a", p.address}, test.more...)...)
		if strings.Contains(out, "\x1b[31mdown\x1b[0m") != test.colour ||
			!test.colour && strings.Contains(out, "\x1b") {
			t.Errorf("%+v: %q", test, out)
		}
	}
}

func TestStatusSuggestsRemovalOnlyWithAQuorum(t *testing.T) {
	t.Parallel()
	for _, state := range []api.State{api.StateDegraded, api.StateStarting, api.StateNoQuorum} {
		s := degraded()
		s.State, s.Peers[0].LastContactMS = state, 600_000
		if step := nextStep(s.Peers[0], s); strings.Contains(step, "peer remove") != (state == api.StateDegraded) {
			t.Errorf("%s: %s", state, step)
		}
	}
}

func TestStatusAdvisesOnlyAnUpgradeOfARefusedOldPeer(t *testing.T) {
	t.Parallel()
	s := degraded()
	s.Peers[0].TooOld, s.Peers[0].LastContactMS = true, 600_000
	if step := nextStep(s.Peers[0], s); !strings.HasPrefix(step, "-> upgrade it") || strings.Contains(step, "remove") {
		t.Errorf("the advice is %s", step)
	}
}

func TestStatusAdvisesNoRestartOfAStuckPeer(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		peer api.PeerStatus
		want string
	}{
		"low":                    {api.PeerStatus{DiskLow: new(true)}, "-> free space"},
		"full, -min-free-disk=0": {api.PeerStatus{DiskLow: new(false), DiskFull: true}, "-> free space"},
		"with enough space":      {api.PeerStatus{DiskLow: new(false)}, "-> check its network"},
	} {
		test.peer.Health = api.HealthStuck
		step := nextStep(test.peer, degraded())
		if !strings.HasPrefix(step, test.want) || strings.Contains(step, "restart") {
			t.Errorf("%s: %s", name, step)
		}
	}
}

func TestStatusPrefersAPeerWithAQuorum(t *testing.T) {
	t.Parallel()
	serve := func(state api.State) string {
		return peer(t, 200, map[string]any{"/v1/status": api.Status{State: state}})
	}
	cutOff, starting, healthy := serve(api.StateNoQuorum), serve(api.StateStarting), serve(api.StateHealthy)
	for addresses, want := range map[string]int{
		cutOff + "," + starting + "," + testutil.FreeAddress(t) + "," + healthy: 0,
		cutOff + "," + starting: exitNoQuorum,
	} {
		code, _, stderr := call(t, nil, "status", "--timeout=5m", "-a", addresses)
		if code != want || strings.Contains(stderr, cutOff+", "+starting) != (want == 0) {
			t.Errorf("%s: exit code %d, want %d: %s", addresses, code, want, stderr)
		}
	}
}
