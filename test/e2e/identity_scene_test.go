package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// watchPeriod is how long a test watches for something that must not happen. A repair takes a fraction of it.
const watchPeriod = 4 * time.Second

// repairFleet is an ordinary fleet with three peers that repair channels.
type repairFleet struct {
	*lab.Fleet
	world   *world
	cluster *supervisor.Cluster
}

// inRepairFleet runs a parallel test in a fleet of its own. The peer ports are protected, so that the check can pass.
func inRepairFleet(t *testing.T, body func(*testing.T, *repairFleet)) {
	t.Helper()
	t.Parallel()
	lookupctlPath(t)
	inOwnNetwork(t, func(t *testing.T, n *network) {
		w := newWorld(t)
		fleet := lab.NewFleet(n.Network, w.Group, lab.FleetConfig{NSQD: binaries.nsqd, Dir: w.dir})
		dir := filepath.Join(w.dir, "secrets")
		must(t, secrets.Create(dir, secrets.DefaultCluster, secrets.Hosts{}, time.Now()))
		c := w.repairingCluster(lab.ClusterConfig{
			Hosts: []*lab.Host{n.host("a"), n.host("b"), n.host("c")},
			Args: []string{
				"-peer-tls-cert=" + dir + "/peer.pem", "-peer-tls-key=" + dir + "/peer-key.pem",
				"-peer-tls-root-ca-file=" + dir + "/ca.pem", "-gossip-key-file=" + dir + "/gossip.key",
				"-admin-cidr=" + lab.Address + "/32",
			},
		})
		body(t, &repairFleet{Fleet: fleet, world: w, cluster: c})
	})
}

// repairingCluster starts peers that repair channels. They run the program that -lookupd names, if that is set.
func (w *world) repairingCluster(config lab.ClusterConfig) *supervisor.Cluster {
	w.t.Helper()
	config.Args = append(config.Args, repairFlag, stableLeader)
	config.Lookupd = *lookupdFlag
	return w.clusterWith(config)
}

// startNSQD starts an nsqd without lookup servers, so that the topics that it gets before connect have no channels.
func (f *repairFleet) startNSQD(t *testing.T) *lab.NSQD {
	t.Helper()
	d, err := f.NewNSQD(lab.Plain, nil)
	must(t, err)
	must(t, lab.Start(t.Context(), d))
	return d
}

// connect makes an nsqd connect to all peers.
func (f *repairFleet) connect(t *testing.T, d *lab.NSQD) {
	t.Helper()
	must(t, d.SetLookupds(t.Context(), f.cluster.TCPAddresses()...))
}

// startBalancer starts an HAProxy and two nsqds behind it.
func (f *repairFleet) startBalancer(t *testing.T, mode string, route lab.Route) *lab.Balancer {
	t.Helper()
	b, err := f.NewBalancer(lab.BalancerConfig{
		HAProxy: haproxyPath(t), Mode: mode, Route: route, NSQDs: 2, Lookupds: f.cluster.TCPAddresses(),
	})
	must(t, err)
	must(t, lab.Start(t.Context(), b))
	for _, d := range b.NSQDs {
		must(t, lab.Start(t.Context(), d))
	}
	return b
}

func haproxyPath(t *testing.T) string {
	t.Helper()
	path, err := exec.LookPath("haproxy")
	if err != nil {
		testutil.SkipMissing(t, "haproxy")
	}
	return path
}

// createChannels creates repairedChannels in lookupd with one request, so that they share a pause.
func (f *repairFleet) createChannels(t *testing.T, topic string) {
	t.Helper()
	channels := strings.Join(repairedChannels, "&also=")
	mustPost(t, f.cluster.Running()[0].URL("/channel/create?topic="+topic+"&channel="+channels))
}

// lists returns nil if each running peer returns exactly these nsqds for a topic.
func (f *repairFleet) lists(ctx context.Context, topic string, nsqds ...*lab.NSQD) error {
	var ids []string
	for _, d := range nsqds {
		ids = append(ids, d.TCPAddress())
	}
	var errs []error
	for _, p := range f.cluster.Running() {
		errs = append(errs, shows(ctx, p, topic, ids...))
	}
	return errors.Join(errs...)
}

func (f *repairFleet) waitListed(t *testing.T, topic string, nsqds ...*lab.NSQD) {
	t.Helper()
	eventually(t, func(ctx context.Context) error { return f.lists(ctx, topic, nsqds...) })
}

// waitSessions waits until the registry has exactly this many sessions.
func (f *repairFleet) waitSessions(t *testing.T, sessions int) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		for _, p := range f.cluster.Running() {
			var status struct{ Counts struct{ Sessions int } }
			if err := getJSON(ctx, p, "/v1/status", &status); err != nil {
				return err
			}
			if status.Counts.Sessions != sessions {
				return fmt.Errorf("%s counts %d sessions, want %d", p.Name(), status.Counts.Sessions, sessions)
			}
		}
		return nil
	})
}

// lookupctl returns the beginning of a shell command that runs lookupctl against the cluster.
func (f *repairFleet) lookupctl() string {
	return "lookupctl -a " + f.cluster.Running()[0].HTTPAddress()
}

// problems runs lookupctl check, and returns the findings that make its exit code differ from 0. It omits those of the
// rule disk, which reports the stalls that parallel tests cause.
func (f *repairFleet) problems(ctx context.Context) ([]api.Finding, error) {
	out, exit := f.world.shell(ctx, f.lookupctl()+" check -o json")
	var result api.Check
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		return nil, fmt.Errorf("lookupctl check: %w: %s", errors.Join(exit, err), out)
	}
	if (exit == nil) != (result.Level == api.LevelOK) {
		return nil, errors.Join(exit, fmt.Errorf("the exit code of lookupctl check does not match: %s", out))
	}
	return slices.DeleteFunc(result.Findings, func(finding api.Finding) bool {
		return finding.Level == api.LevelOK || finding.Rule == "disk"
	}), nil
}

// waitHealthy waits until the check passes.
func (f *repairFleet) waitHealthy(t *testing.T) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		problems, err := f.problems(ctx)
		if len(problems) > 0 {
			return fmt.Errorf("the check reports %s", mustJSON(problems))
		}
		return err
	})
}

// named returns the findings of some rules that name an nsqd, or an error if there are none.
func (f *repairFleet) named(ctx context.Context, d *lab.NSQD, rules ...string) ([]api.Finding, error) {
	problems, err := f.problems(ctx)
	if err != nil {
		return nil, err
	}
	id := d.TCPAddress()
	found := slices.DeleteFunc(slices.Clone(problems), func(finding api.Finding) bool {
		return !slices.Contains(rules, finding.Rule) || finding.Subject != id && !strings.Contains(finding.What, id)
	})
	if len(found) == 0 {
		return nil, fmt.Errorf("no finding of %v names %s: %s", rules, id, mustJSON(problems))
	}
	return found, nil
}

// pauseInRepair returns a stopped nsqd on which a repair has paused the topic orders and created no channel.
func (f *repairFleet) pauseInRepair(t *testing.T) *lab.NSQD {
	t.Helper()
	f.createChannels(t, "orders")
	d := f.startNSQD(t)
	publishBacklogTo(t, d, "orders")
	rule, err := d.BlockWrites("/channel/create", "/topic/unpause")
	must(t, err)
	f.connect(t, d)
	eventually(t, func(ctx context.Context) error { return hasTopic(ctx, d, "orders", topicState{paused: true}) })
	must(t, d.Stop(patience))
	must(t, rule.Remove())
	return d
}

func publishBacklogTo(t *testing.T, d *lab.NSQD, topic string) {
	t.Helper()
	must(t, d.Publish(t.Context(), topic, slices.Repeat([]string{"m"}, backlogSize)...))
}

// createByHand creates channels on an nsqd, as its consumers would.
func createByHand(t *testing.T, d *lab.NSQD, topic string, channels ...string) {
	t.Helper()
	must(t, d.Post(t.Context(), "/topic/create?topic="+topic, ""))
	for _, channel := range channels {
		must(t, d.Post(t.Context(), "/channel/create?topic="+topic+"&channel="+channel, ""))
	}
}

// topicState is what a test expects of a topic that has got one backlog and has no consumers. The backlog must be in
// each channel if it can flow, and otherwise in the topic.
type topicState struct {
	paused   bool
	channels []string // The names are sorted.
}

func hasTopic(ctx context.Context, d *lab.NSQD, name string, want topicState) error {
	topics, err := d.Topics(ctx)
	if err != nil {
		return err
	}
	topic := topics[name]
	var channels []string
	for _, c := range topic.Channels {
		channels = append(channels, c.Name)
	}
	hasBacklog := topic.Depth == backlogSize
	if !want.paused && len(want.channels) > 0 {
		differs := func(c nsqstats.Channel) bool { return c.Depth != backlogSize }
		hasBacklog = !slices.ContainsFunc(topic.Channels, differs)
	}
	if topic.Paused != want.paused || !slices.Equal(channels, want.channels) || !hasBacklog {
		return fmt.Errorf("topic %s on %s: got %+v, want %+v and the backlog", name, d.Hostname, topic, want)
	}
	return nil
}

// waitComplete waits until a topic is not paused, and each of repairedChannels has the whole backlog.
func waitComplete(t *testing.T, d *lab.NSQD, topic string) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		return hasTopic(ctx, d, topic, topicState{channels: repairedChannels})
	})
}

// noWrites returns an error if one of the nsqds has got a write from lookupd.
func noWrites(nsqds ...*lab.NSQD) error {
	for _, d := range nsqds {
		writes, err := d.Writes()
		if err != nil {
			return err
		}
		if len(writes) > 0 {
			return fmt.Errorf("%s has got writes: %v", d.Name(), writes)
		}
	}
	return nil
}
