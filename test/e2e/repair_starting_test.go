package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
)

// connectTo gives a running nsqd its lookup servers. They last until it restarts.
func (n *nsqd) connectTo(t *testing.T, lookupds ...string) {
	t.Helper()
	mustRequest(t, http.MethodPut, n.url("/config/nsqlookupd_tcp_addresses"), mustJSON(lookupds))
}

// wantBacklogForOwnChannel requires that the backlog of the topic "orders" still waits for a channel of this nsqd
// alone. The nsqd must be starting, and unable to fetch channels.
func (n *nsqd) wantBacklogForOwnChannel(t *testing.T, p *supervisor.Peer) {
	t.Helper()
	// The leader would repair "orders" no later than a topic that appears now.
	createChannels(t, p.HTTPAddress(), "tracer")
	n.publishBacklog(t, "tracer")
	n.wantBacklog(t, "tracer")
	mustPost(t, n.url("/channel/create?topic=orders&channel=ours"))
	n.waitTopic(t, "orders", false, depths{"ours": backlogSize})
}

// A publisher reaches an nsqd before that has connected to the peers, which have no flag.
func TestStartingNSQDGetsItsChannels(t *testing.T) {
	w := newWorld(t)
	c := w.cluster(3)
	createChannels(t, c.Peers[0].HTTPAddress(), "orders")
	waitForBacklog := subscribeAll(t, "orders", c.HTTPAddresses()...)
	n := w.nsqd("nsqd")
	n.publishBacklog(t, "orders")
	n.connectTo(t, c.TCPAddresses()...)
	waitForBacklog()
}

// The backlog may be meant for a channel of this host alone. The peers have not seen the earlier process, so only
// nsqd's statistics show that the messages are from before its start.
func TestRestartedNSQDKeepsItsBacklog(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.nsqd("nsqd") // It starts first, because it handles SIGTERM only a moment after it serves.
	c := w.cluster(1)
	n.publishBacklog(t, "orders")
	must(t, n.Stop(patience))
	createChannels(t, c.Peers[0].HTTPAddress(), "orders")
	w.start(n)
	n.connectTo(t, cutOff(t, c.TCPAddresses()...)...)
	showEverywhere(t, c.Peers, "orders", n.id())
	n.wantBacklogForOwnChannel(t, c.Peers[0])
}

// The nsqd is still starting, and reconnects to each upgraded peer. Each of those leads once.
func TestUpgradeLeavesAStoredGapAlone(t *testing.T) {
	t.Parallel()
	old := releaseOf(t, "438a961", "lookupd") // 0.5.4 is the last release that does not repair a starting nsqd.
	w := newWorld(t)
	c := w.NewCluster(supervisor.ClusterConfig{Path: w.install(old), Dir: w.dir, Ports: ports(t, 3)})
	w.startCluster(c)
	createChannels(t, c.Peers[0].HTTPAddress(), "orders")
	n := w.nsqd("nsqd", cutOff(t, c.TCPAddresses()...)...)
	n.publishBacklog(t, "orders")
	eventually(t, func(ctx context.Context) error {
		var topic api.TopicState
		err := getJSON(ctx, c.Peers[0], "/v1/topics/orders", &topic)
		if err == nil && len(topic.MissingChannels) == 0 {
			err = fmt.Errorf("the topic has no gap: %+v", topic)
		}
		return err
	})

	for _, p := range c.Peers {
		stopPeer(t, p)
	}
	w.install(binaries.lookupd)
	w.startCluster(c)
	// nsqd notices a closed connection with one command, and reconnects with the next.
	for i := range 2 {
		mustPost(t, n.url(fmt.Sprint("/topic/create?topic=after", i)))
	}
	for _, p := range c.Peers {
		waitOpenSessions(t, p, n.id(), len(c.Peers))
		lead(t, p)
	}
	n.wantBacklogForOwnChannel(t, c.Peers[0])
}
