package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// The tests of this file are the counterpart of TestReleasedLookupctl for a bad day.

func TestRemoteScriptWorksWithTodaysPeers(t *testing.T) {
	t.Parallel()
	inOwnNetwork(t, func(t *testing.T, n *network) { runRemoteScript(t, n, binaries.lookupd) })
}

func TestRemoteScriptWorksWithReleasedPeers(t *testing.T) {
	t.Parallel()
	released := releaseOf(t, lab.LatestRelease, "lookupd")
	inOwnNetwork(t, func(t *testing.T, n *network) { runRemoteScript(t, n, released) })
}

// remoteScript runs today's lookupctl as a script on an operator's host does. It has no admin token, so the peers give
// it their cached status. Its output goes into a pipe, and it does not pause between the steps.
type remoteScript struct {
	*world
	cluster        *supervisor.Cluster
	asked, changed *supervisor.Peer
	nsqds          []*nsqd
	remote, local  string // These run lookupctl against asked: from the operator's host, and from the peer's own.
}

func runRemoteScript(t *testing.T, n *network, lookupd string) {
	w := newWorld(t)
	hosts := []*lab.Host{n.host("a"), n.host("b"), n.host("c")}
	c := w.clusterWith(lab.ClusterConfig{Lookupd: lookupd, Hosts: hosts, Args: []string{"-insecure", stableLeader}})
	s := remoteScript{world: w, cluster: c, asked: c.Peers[0], changed: c.Peers[2]}
	s.remote = "lookupctl -a " + s.asked.HTTPAddress() + " "
	s.local = strings.Join(hosts[0].Wrap(), " ") + " lookupctl --yes -a " + s.asked.HTTPAddress() + " "
	s.mustShell(s.remote + "status --wait-voters=3")
	s.mustShell(s.local + "leader transfer " + s.asked.Name())
	s.wantWaitToNoticeAnExitedPeer() // With nsqds, the wait would also take the 30 s in which they reconnect.

	var ids []string
	for i := range 5 {
		nsqd := w.nsqdOn(n.host(fmt.Sprint("nsqd", i)), s.asked.TCPAddress(), s.changed.TCPAddress())
		nsqd.publish(t, "orders", "hello")
		s.nsqds, ids = append(s.nsqds, nsqd), append(ids, nsqd.id())
	}
	showEverywhere(t, c.Peers, "orders", ids...)

	s.wantRowForEachNSQD()
	s.wantNSQDsToLoseARemovedPeer()
	s.wantFindingForEachNSQD()
}

func (s remoteScript) wantRowForEachNSQD() {
	rows := s.mustShell(s.remote + "nsqd set-lookupds --dry-run | cut -d' ' -f1")
	for _, n := range s.nsqds {
		if !strings.Contains(rows, n.host+":4151\n") {
			s.t.Errorf("set-lookupds has no row for %s:\n%s", n.host, rows)
		}
	}
}

func (s remoteScript) wantFindingForEachNSQD() {
	s.mustShell(s.remote + "topic delete orders")
	eventually(s.t, func(ctx context.Context) error {
		findings, _ := s.shell(ctx, s.remote+"check") // It exits with 1, because it warns.
		if !strings.Contains(findings, "warn  topics") {
			return fmt.Errorf("check does not report the deletion yet:\n%s", findings)
		}
		for _, n := range s.nsqds {
			if !strings.Contains(findings, n.id()+" has topics that are not registered") {
				return fmt.Errorf("check has no finding for %s:\n%s", n.id(), findings)
			}
		}
		return nil
	})
}

func (s remoteScript) wantWaitToNoticeAnExitedPeer() {
	s.cacheHealthyStatus()
	must(s.t, s.changed.Kill())
	out, err := s.shell(within(s.t, patience), s.remote+"status --wait-voters=3 --timeout=2s")
	if err == nil || !strings.Contains(out, "do not change the next peer yet") {
		s.t.Errorf("%s is gone, and the wait ends with %v:\n%s", s.changed.Name(), err, out)
	}
	s.start(s.changed)
	s.mustShell(s.remote + "status --wait-voters=3")
}

func (s remoteScript) wantNSQDsToLoseARemovedPeer() {
	s.cacheHealthyStatus()
	s.mustShell(s.local + "peer remove " + s.changed.Name())
	out := s.mustShell(s.remote + "nsqd set-lookupds")
	for _, n := range s.nsqds {
		var got []string
		must(s.t, json.Unmarshal([]byte(mustGet(s.t, n.url("/config/nsqlookupd_tcp_addresses"))), &got))
		if want := s.cluster.TCPAddresses()[:2]; !slices.Equal(got, want) {
			s.t.Errorf("%s has %v, want %v:\n%s", n.Name(), got, want, out)
		}
	}
}

// cacheHealthyStatus returns when the asked peer has just cached a healthy status, which it then serves for a second.
func (s remoteScript) cacheHealthyStatus() {
	previous := mustGet(s.t, s.asked.URL("/v1/status"))
	eventually(s.t, func(ctx context.Context) error {
		status, err := get(ctx, s.asked.HTTPAddress(), "/v1/status")
		if err != nil {
			return err
		}
		isNew := status != previous // Each status has another uptime.
		previous = status
		if !isNew || !strings.Contains(status, `"state":"healthy"`) {
			return fmt.Errorf("no new, healthy status: %s", status)
		}
		return nil
	})
}
