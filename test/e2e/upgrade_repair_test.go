package e2e_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// TestUpgradeDuringRepairs kills all peers of 0.2.0, whose repairs follow other rules, and starts today's build on
// their data. It has a repair that is held at each step, others that cannot proceed, and channels deleted on an nsqd.
func TestUpgradeDuringRepairs(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.NewCluster(supervisor.ClusterConfig{
		Path: w.install(releaseOf(t, "b9a0fdb", "lookupd")), Dir: w.dir, Ports: ports(t, 3),
		Args: []string{repairFlag, stableLeader},
	})
	w.startRelease(c)
	must(t, lab.WaitFormat(t.Context(), 6, c.Peers...))
	wantStillDeleted := deleteChannelsOnAnNSQD(t, w, c)
	blocked := blockRepairs(t, w, c)

	lookupds := cutOff(t, c.TCPAddresses()...)
	var nsqds []*proxiedNSQD
	for i := range repairSteps {
		nsqds = append(nsqds, w.proxiedNSQD(t, fmt.Sprint("nsqd", i), lookupds...))
		w.start(nsqds[i])
		waitOpenSessions(t, c.Peers[0], nsqds[i].id(), len(c.Peers))
	}
	createChannels(t, c.Peers[0].HTTPAddress(), "held")
	held := make([]*heldRequest, len(nsqds))
	for i, n := range nsqds {
		held[i] = n.holdAt("held", repairSteps[i])
		n.publishBacklog(t, "held")
	}
	for _, h := range held {
		h.wait(t)
	}
	must(t, c.Kill())
	for _, h := range held {
		h.release()
	}

	w.install(binaries.lookupd)
	w.startCluster(c)
	for _, n := range nsqds {
		n.wantBacklog(t, "held")
	}
	for _, n := range blocked {
		n.readOnly.Store(false)
	}
	waitNoRepairs(t, c.Peers[0])
	for _, n := range blocked {
		n.wantBacklog(t, "orders")
	}
	for _, n := range nsqds { // The leader has paused no topic again.
		n.wantBacklog(t, "held")
	}
	wantStillDeleted()
	w.joinByReplay(t, c)
}

// blockRepairs returns three read-only nsqds with a backlog in the topic "orders". The repair of the first has failed,
// which is final in 0.2.0. The leader has paused the second, and also created one channel on the third.
func blockRepairs(t *testing.T, w *world, c *supervisor.Cluster) (nsqds []*proxiedNSQD) {
	t.Helper()
	createChannels(t, c.Peers[0].HTTPAddress(), "orders")
	for i, name := range []string{"given-up", "paused", "halfway"} {
		nsqds = append(nsqds, w.proxiedNSQD(t, name, cutOff(t, c.TCPAddresses()...)...))
		w.start(nsqds[i])
	}
	nsqds[0].readOnly.Store(true)
	nsqds[0].publishBacklog(t, "orders")
	for i, path := range []string{"/topic/pause", "/channel/create"} {
		n := nsqds[i+1]
		held := n.holdAt("orders", repairStep{path, "before"})
		n.publishBacklog(t, "orders")
		held.wait(t)
		n.readOnly.Store(true)
		held.release()
	}
	eventually(t, func(ctx context.Context) error {
		var status api.Status
		if err := getJSON(ctx, c.Peers[0], api.PathStatus, &status); err != nil {
			return err
		}
		for _, g := range status.Gaps {
			if string(g.NSQD) == nsqds[0].id() && g.Failure != "" {
				return nil
			}
		}
		return fmt.Errorf("no repair has failed: %+v", status.Gaps)
	})
	return nsqds
}

// deleteChannelsOnAnNSQD deletes one channel of a topic and all channels of another, while a second nsqd keeps them.
// The result checks that they are still deleted.
func deleteChannelsOnAnNSQD(t *testing.T, w *world, c *supervisor.Cluster) (wantStillDeleted func()) {
	t.Helper()
	deleter, keeper := w.nsqd("deleter", c.TCPAddresses()...), w.nsqd("keeper", c.TCPAddresses()...)
	for topic, deleted := range map[string][]string{"one": {"audit"}, "all": repairedChannels} {
		createChannels(t, c.Peers[0].HTTPAddress(), topic)
		for _, n := range []*nsqd{deleter, keeper} {
			waitOpenSessions(t, c.Peers[0], n.id(), len(c.Peers))
			mustPost(t, n.url("/topic/create?topic="+topic))
			n.waitRepaired(t, topic)
		}
		showEverywhere(t, c.Peers, topic, deleter.id(), keeper.id())
		for _, channel := range deleted {
			mustPost(t, deleter.url("/channel/delete?topic="+topic+"&channel="+channel))
		}
	}
	return func() {
		t.Helper()
		// The leader would revive the channels no later than it creates a new one.
		mustPost(t, c.Peers[0].URL("/channel/create?topic=one&channel=tracer"))
		mustPost(t, c.Peers[0].URL("/channel/create?topic=all&channel=tracer"))
		deleter.waitTopic(t, "one", false, depths{"billing": 0, "shipping": 0, "tracer": 0})
		deleter.waitTopic(t, "all", false, depths{"tracer": 0})
	}
}
