package migrate

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
)

// serveJSON starts a server that responds with what respond returns for the path, and returns its address.
func serveJSON(t *testing.T, respond func(path string) string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, respond(r.URL.Path))
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func clientOf(address string) *client.Client {
	return &client.Client{Addresses: []string{"http://" + address}, Transport: &http.Transport{}, Timeout: time.Minute}
}

func TestPrepareRefusesThePlanOfAnotherMigration(t *testing.T) {
	t.Parallel()
	m := &Migration{Plan: Plan{From: []string{"old:4161"}}, File: "plan.json"}
	_, err := m.Prepare(t.Context(), []string{"other:4161"}, nil, nil)
	if err == nil || !strings.Contains(err.Error(), "another migration") {
		t.Errorf("got %v", err)
	}
}

func TestSwitchWaitsForAnNSQDThatConnectsLate(t *testing.T) {
	t.Parallel()
	var polls atomic.Int64
	lookupd := serveJSON(t, func(string) string {
		if polls.Add(1) < 3 {
			return `{"producers":[]}`
		}
		return `{"producers":[{"broadcast_address":"n","http_port":4151,"remote_address":"10.0.0.1:1"}]}`
	})
	target := &Target{
		Address: serveJSON(t, func(string) string { return `["new:4160"]` }), Setting: nsqapi.NSQDLookupds,
		Want: []string{"new:4160"}, announced: "n:4151",
	}
	s := &Switch{Targets: []*Target{target}, nsq: nsqapi.New(nil)}
	err := s.addOneByOne(t.Context(), peerLinks{lookupd: clientOf(lookupd), addresses: target.Want})
	if err != nil || target.Err != nil {
		t.Errorf("got %v, and %v for the nsqd", err, target.Err)
	}
}

func TestUnmovedConsumersAreThoseThatLookupdDoesNotServe(t *testing.T) {
	t.Parallel()
	nsqd := serveJSON(t, func(path string) string {
		if path == "/info" {
			return `{"broadcast_address":"127.0.0.1","hostname":"","tcp_port":4150,"version":"1.3.0"}`
		}
		return `{"version":"1.3.0","health":"OK","start_time":1,"topics":[
			{"topic_name":"t","depth":0,"message_count":0,"channels":[
			{"channel_name":"c","depth":0,"in_flight_count":0,"deferred_count":0,"clients":[
			{"remote_address":"10.0.0.1:1"},{"remote_address":"10.0.0.2:1"},{"remote_address":"10.0.0.3:1"}]}]}]}`
	})
	host, port, _ := net.SplitHostPort(nsqd)
	lookupd := serveJSON(t, func(path string) string {
		if path == api.PathNSQDs {
			return fmt.Sprintf(`{"nsqds":[{"id":"%s:4150","broadcast_address":%[1]q,"tcp_port":4150,"http_port":%s}]}`,
				host, port)
		}
		return `{"complete":true,"clients":[
			{"address":"10.0.0.1","topic":"t","result":"refused","reason":"token"},
			{"address":"10.0.0.2","topic":"t","result":"refused","reason":"token"},
			{"address":"10.0.0.2","topic":"t","result":"found"}]}`
	})
	m := &Migration{Lookupd: clientOf(lookupd), NSQ: nsqapi.New(nil), Warn: func(err error) { t.Error(err) }}
	listed, err := m.Lookupd.FindNSQDs(t.Context())
	must(t, err)
	unmoved, err := m.UnmovedConsumers(t.Context(), &Switch{Targets: []*Target{{nsqd: listed[0]}}})
	if got, want := fmt.Sprint(unmoved), "[{t c 10.0.0.1  token} {t c 10.0.0.3  }]"; err != nil || got != want {
		t.Errorf("got %s and %v, want %s", got, err, want)
	}
}

func TestPrepareRecordsTheOriginalListsOnce(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		from, nsqadmins := d.From, []string{d.old1.address, d.nsqadmin.address} // The first does not show its list.
		d.From, d.FromTCP = nil, nil
		d.old1.failOn("/config")
		d.old2.names = backup.Names{"t": {"c"}}
		d.n1.list, d.n2.list, d.nsqadmin.list = "a:4160 b:4160 old1:4160", "a:4160 old2:4160", "a:4161 old1:4161"
		for range 2 {
			summary, err := d.Prepare(ctx, from, []string{"old3:4160"}, nsqadmins)
			must(t, err)
			checkPrints(t, "names", summary.Names, []api.Name{{Topic: "t"}, {Topic: "t", Channel: "c"}})
			checkPrints(t, "nsqds to connect", summary.NSQDs, []string{d.n2.address})
			checkPrints(t, "nsqlookupds", d.FromTCP, "[old1:4160 old2:4160 old3:4160]")
			checkPrints(t, "nsqds", d.NSQDs,
				map[string][]string{d.n1.address: {"old1:4160"}, d.n2.address: {"old2:4160"}})
			checkPrints(t, "nsqadmins", d.NSQAdmins,
				map[string][]string{d.old1.address: from, d.nsqadmin.address: {"old1:4161"}})
			d.n1.list, d.n2.list, d.nsqadmin.list = newList, "old1:4160", "a:4161"
		}

		d.n1.failOn("")
		_, err := d.Prepare(ctx, from, nil, nil)
		must(t, err)
		checkMentions(t, d.warnings, "nsqd "+d.n1.address+" does not answer")
		checkPrints(t, "nsqlookupds without --from-tcp", d.FromTCP, "[old1:4160 old2:4160 old3:4160]")
	})
}

func TestPrepareDropsNoNSQLookupdFromThePlan(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		_, err := d.Prepare(ctx, d.From[:1], nil, nil)
		checkMentions(t, err, "another migration")
	})
}

func TestPrepareMakesNoPlanFromIncompleteData(t *testing.T) {
	t.Parallel()
	faults := map[string]fault{
		"a lookup fails":                 func(d *deployment) { d.old2.failOn("/lookup") },
		"no nsqlookupd lists its nsqds":  failNSQLookupds("/nodes"),
		"an nsqd does not show its list": func(d *deployment) { d.n2.failOn("/config") },
		"the TCP addresses of the nsqlookupds are unknown": func(d *deployment) {
			d.FromTCP, d.n1.list, d.n2.list = nil, newList, newList
		},
	}
	checkFailsWith(t, faults, func(ctx context.Context, d *deployment) error {
		d.old1.names = backup.Names{"t": nil}
		_, err := d.Prepare(ctx, d.From, nil, nil)
		return err
	})
}

// apply applies a Switch that has just been planned.
func apply(ctx context.Context, t *testing.T, plan func(context.Context) (*Switch, error)) (*Switch, error) {
	t.Helper()
	s, err := plan(ctx)
	must(t, err)
	return s, s.Apply(ctx)
}

func (d *deployment) beginRollback(ctx context.Context) (*Switch, error) {
	return d.Rollback(ctx, false)
}

func (d *deployment) finishRollback(ctx context.Context) (*Switch, error) {
	return d.Rollback(ctx, true)
}

func (d *deployment) checkLists(t *testing.T, n1, n2 string) {
	t.Helper()
	if d.n1.list != n1 || d.n2.list != n2 {
		t.Errorf("the nsqds have %q and %q, want %q and %q", d.n1.list, d.n2.list, n1, n2)
	}
}

func TestEachStepLeavesTheDocumentedLists(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.list = "old1:4160"
		d.peers = slices.Insert(d.peers, 1, api.PeerStatus{Name: "joining", Role: api.RoleJoining})
		_, err := d.Prepare(ctx, d.From, nil, []string{d.nsqadmin.address})
		must(t, err)
		d.n1.list = "extra:4160 old1:4160"
		for _, step := range []struct {
			name             string
			plan             func(context.Context) (*Switch, error)
			n1, n2, nsqadmin string
		}{
			{"add", d.Add, newList + " extra:4160 old1:4160", bothList, "a:4161 old1:4161"},
			{"cutover", d.Cutover, newList, newList, "a:4161"},
			{"add after the cutover", d.Add, newList + " old1:4160", bothList, "a:4161 old1:4161"},
			{"second cutover", d.Cutover, newList, newList, "a:4161"},
			{"rollback", d.beginRollback, newList + " old1:4160", bothList, "a:4161 old1:4161"},
			{"rollback --finish", d.finishRollback, "old1:4160", oldList, "old1:4161"},
		} {
			s, err := apply(ctx, t, step.plan)
			if err != nil || s.HasFailedNSQD() {
				t.Fatalf("%s: got %v; an nsqd has failed: %t", step.name, err, s.HasFailedNSQD())
			}
			checkPrints(t, step.name+" is a rollback", s.IsRollback(), strings.HasPrefix(step.name, "rollback"))
			checkPrints(t, step.name+" accepts stale data", d.Lookupd.Stale, false)
			checkPrints(t, step.name, []string{d.n1.list, d.n2.list, d.nsqadmin.list},
				[]string{step.n1, step.n2, step.nsqadmin})
		}
	})
}

func TestNSQDsThatStartAfterThePlanAreMovedAndRecorded(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.list, d.n2.list = newList, "old2:4160"
		_, err := apply(ctx, t, d.Add)
		must(t, err)
		d.checkLists(t, bothList, bothList)
		checkPrints(t, "the plan", d.NSQDs, map[string][]string{d.n1.address: d.FromTCP, d.n2.address: d.FromTCP})
	})
}

func TestPlanHasAnNSQDOnlyUnderTheAddressThatItAnnounces(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.announced.HTTPPort = portOf(d.nsqadmin) // From this host, that address leads to another program.
		_, err := d.Prepare(ctx, d.From, nil, nil)
		must(t, err)
		d.NSQDs[d.n1.address] = d.FromTCP // An earlier release recorded the translated address.
		_, err = apply(ctx, t, d.Cutover)
		must(t, err)
		d.checkLists(t, newList, newList)
		checkPrints(t, "the plan", d.NSQDs, map[string][]string{d.nsqadmin.address: d.FromTCP, d.n2.address: d.FromTCP})
		checkPrints(t, "nsqlookupds", d.FromTCP, strings.Fields(oldList))
	})
}

func TestCutoverWorksAfterTheNSQLookupdsHaveStopped(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		failNSQLookupds("")(d)
		_, err := apply(ctx, t, d.Cutover)
		must(t, err)
		d.checkLists(t, newList, newList)
	})
}

func TestNoSwitchIsPlannedWithoutTheAddressOfEveryPeer(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.peers[1].TCPAddress, d.Lookupd.Timeout = "", time.Second
		_, err := d.Cutover(ctx)
		checkMentions(t, err, "b is down")
		_, err = ToAllPeers(ctx, d.Lookupd, d.NSQ, nil)
		checkMentions(t, err, "b is down")
	})
}

func TestStepFailsIfAnyOfItsRequestsToLookupdFails(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.old1.names = backup.Names{"t": {"c"}}
		for name, step := range map[string]func() (any, error){
			"plan":         func() (any, error) { return d.Prepare(ctx, d.From, nil, nil) },
			"cutover":      func() (any, error) { return d.Cutover(ctx) },
			"set-lookupds": func() (any, error) { return ToAllPeers(ctx, d.Lookupd, d.NSQ, nil) },
			"import": func() (any, error) {
				d.UnconfirmedChannels = nil
				changes, _, err := d.Import(ctx)
				return changes, err
			},
		} {
			var requests []string
			failing := 0 // The first run only counts the requests.
			d.cluster.fails = func(request string) bool {
				requests = append(requests, request)
				return len(requests) == failing
			}
			_, err := step()
			must(t, err)
			for i, request := range requests {
				requests, failing = nil, i+1
				if _, err := step(); err == nil {
					t.Errorf("%s succeeds although request %d fails: %s", name, failing, request)
				}
			}
		}
	})
}

func TestRollbackWithoutAQuorumFindsNSQDsThatThePlanLacks(t *testing.T) {
	t.Parallel()
	withDeployment(t, newList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n2.suspended = []string{"a", "b"}
		d.cluster.fails = func(request string) bool { return !strings.Contains(request, "consistency=stale") }
		_, err := apply(ctx, t, d.beginRollback)
		must(t, err)
		d.checkLists(t, bothList, bothList)
	})
}

func TestRollbackWithoutLookupdMovesThePlannedNSQDsAndReportsTheDoubt(t *testing.T) {
	t.Parallel()
	withDeployment(t, newList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.NSQDs[d.n1.address] = d.FromTCP
		d.cluster.failOn("")
		d.old1.failOn("") // One nsqlookupd suffices.
		s, err := d.Rollback(ctx, true)
		if err == nil {
			t.Error("nothing says that an nsqd may have been missed")
		}
		must(t, s.Apply(ctx))
		d.checkLists(t, oldList, newList)
	})
}

func TestCutoverIsReportedOnlyWithEvidence(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*deployment)
		want   bool
	}{
		"all nsqds have left":       {func(*deployment) {}, true},
		"one nsqlookupd has one":    {func(d *deployment) { d.n2.list = "old2:4160" }, false},
		"no nsqlookupd responds":    {failNSQLookupds(""), false},
		"the plan has had no nsqds": {func(d *deployment) { d.NSQDs = nil }, false},
	} {
		withDeployment(t, newList, func(ctx context.Context, t *testing.T, d *deployment) {
			d.NSQDs[d.n1.address] = d.FromTCP
			test.change(d)
			checkPrints(t, name, d.IsCutOver(ctx), test.want)
		})
	}
}
