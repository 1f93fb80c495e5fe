package httpapi_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// pause blocks the first goroutine that reaches it, until resume is closed. A nil pause blocks nothing.
type pause struct {
	once            sync.Once
	reached, resume chan struct{}
}

func newPause() *pause { return &pause{reached: make(chan struct{}), resume: make(chan struct{})} }

func (p *pause) wait() {
	if p != nil {
		p.once.Do(func() { close(p.reached); <-p.resume })
	}
}

// pausingNode is a peer that pauses before a request reads the state, or before it proposes.
type pausingNode struct {
	*fakeNode
	beforeView, beforePropose *pause
}

func (n pausingNode) View(fn func(*store.View) error) error {
	n.beforeView.wait()
	return n.fakeNode.View(fn)
}

func (n pausingNode) Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	n.beforePropose.wait()
	return n.fakeNode.Propose(ctx, commands...)
}

func (n pausingNode) RemovePeer(context.Context, string, cluster.RemoveHow) (api.Removal, error) {
	n.cluster.t.Error("a peer was removed")
	return api.Removal{}, nil
}

func (n *pausingNode) install(c *httpapi.Config) {
	n.fakeNode = c.Cluster.(*fakeNode)
	n.producer(1, nsqd("n1"), [2]string{"t", "c"})
	c.Cluster = n
}

func (n *pausingNode) hash() (hash uint64) {
	_ = n.fakeNode.View(func(v *store.View) error { hash = v.Hash(); return nil })
	return hash
}

func send(t *testing.T, conn net.Conn, request, body string) {
	t.Helper()
	_, err := fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s",
		request, len(body), body)
	if err != nil {
		t.Fatal(err)
	}
}

// awaitIdle waits until the server has finished with all connections.
func (p *peer) awaitIdle() {
	p.t.Helper()
	testutil.Eventually(p.t, func() error {
		if inUse, _ := p.server.Connections(); inUse > 0 {
			return fmt.Errorf("%d connections are in use", inUse)
		}
		return nil
	})
}

func TestAbandonedWriteIsDropped(t *testing.T) {
	t.Parallel()
	for request, body := range map[string]string{
		"POST /topic/delete?topic=t":                      "",
		"POST /channel/delete?topic=t&channel=c":          "",
		"POST /topic/tombstone?topic=t&node=n1:4151":      "",
		"POST /channel/create?topic=t&channel=d":          "",
		"PUT /v1/nsqds/n1:4150?drain=true":                "",
		"PUT /v1/addresses/n1:4150?network=out&address=h": "",
		"POST /v1/import":                                 `{"delete":[{"topic":"t"}]}`,
	} {
		t.Run(request, func(t *testing.T) {
			n := &pausingNode{beforeView: newPause()}
			p := serveOne(t, n.install)
			before, conn := n.hash(), p.dial()
			send(t, conn, request, body)
			testutil.Receive(t, n.beforeView.reached, "the request to read the state")
			conn.Close()
			close(n.beforeView.resume)
			p.awaitIdle()
			if n.hash() != before {
				t.Error("the request has changed the state")
			}
		})
	}
}

// The removal waits in the socket behind another request, as it would while the process is stopped.
func TestAbandonedPeerRemovalIsDropped(t *testing.T) {
	t.Parallel()
	requireLinux(t)
	n := &pausingNode{beforeView: newPause()}
	p := serveOne(t, n.install)
	conn := p.dial()
	send(t, conn, "GET /topics", "")
	send(t, conn, "DELETE /v1/peers/b", "")
	testutil.Receive(t, n.beforeView.reached, "the request to read the state")
	conn.Close()
	close(n.beforeView.resume)
	p.awaitIdle()
}

func TestWritePausedBeforeItsCommit(t *testing.T) {
	t.Parallel()
	for name, clientWaits := range map[string]bool{"client waits": true, "client has left": false} {
		t.Run(name, func(t *testing.T) {
			n := &pausingNode{beforePropose: newPause()}
			p := serveOne(t, n.install)
			conn := p.dial()
			defer conn.Close()
			send(t, conn, "POST /topic/delete?topic=t", "")
			testutil.Receive(t, n.beforePropose.reached, "the request to propose its change")
			if !clientWaits {
				conn.Close()
			}
			n.cluster.propose(n.id, registry.DeleteTopic{Topic: "t"})
			n.producer(2, nsqd("n1"), [2]string{"t", "c"})
			close(n.beforePropose.resume)
			want := 200
			if clientWaits {
				if a := readResponse(t, conn, "POST"); a.status != 200 {
					t.Errorf("delete: %d %s", a.status, a.body)
				}
				want = 404
			}
			p.awaitIdle()
			if a := p.do("GET /lookup?topic=t"); a.status != want {
				t.Errorf("lookup: %d, want %d", a.status, want)
			}
		})
	}
}

// contendedNode is a peer at which other clients commit something before each proposal.
type contendedNode struct {
	*fakeNode
	interfere func(attempt int) []registry.Command
	attempts  int
}

func (n *contendedNode) Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	n.attempts++
	n.cluster.propose(n.id, n.interfere(n.attempts)...)
	return n.fakeNode.Propose(ctx, commands...)
}

func TestOtherClientsCannotStarveADelete(t *testing.T) {
	t.Parallel()
	const (
		deleteTopic   = "POST /topic/delete?topic=t"
		deleteChannel = "POST /channel/delete?topic=t&channel=c"
		tombstone     = "POST /topic/tombstone?topic=t&node=n1:4151"
	)
	create := func(int) []registry.Command {
		return []registry.Command{registry.CreateTopic{Topic: "t"}, registry.CreateChannel{Topic: "t", Channel: "c"}}
	}
	recreate := func(attempt int) []registry.Command {
		return append([]registry.Command{registry.DeleteTopic{Topic: "t"}}, create(attempt)...)
	}
	for name, tt := range map[string]struct {
		request   string
		interfere func(attempt int) []registry.Command
		lookup    string // lookup is part of the response to a later lookup.
	}{
		"topic":             {deleteTopic, create, "TOPIC_NOT_FOUND"},
		"channel":           {deleteChannel, create, `"channels":[]`},
		"tombstone":         {tombstone, create, `"producers":[]`},
		"recreated topic":   {deleteTopic, recreate, `"channels":["c"]`},
		"recreated channel": {deleteChannel, recreate, `"channels":["c"]`},
	} {
		t.Run(name, func(t *testing.T) {
			p := serveOne(t, func(c *httpapi.Config) {
				n := &contendedNode{fakeNode: c.Cluster.(*fakeNode), interfere: tt.interfere}
				n.producer(1, nsqd("n1"), [2]string{"t", "c"})
				c.Cluster = n
			})
			if a := p.do(tt.request); a.status != 200 {
				t.Errorf("%s: %d %s", tt.request, a.status, a.body)
			}
			if a := p.do("GET /lookup?topic=t"); !contains(a.body, tt.lookup) {
				t.Errorf("lookup: %s, want %s", a.body, tt.lookup)
			}
		})
	}
}

// laggingNode is a peer that applies nothing. With forwards, its proposals are committed all the same.
type laggingNode struct {
	*fakeNode
	ready    error
	leader   string
	forwards bool
}

func (n laggingNode) Ready() error   { return n.ready }
func (n laggingNode) Leader() string { return n.leader }

func (n laggingNode) Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	if n.forwards {
		return n.fakeNode.Propose(ctx, commands...)
	}
	<-ctx.Done()
	return nil, 0, cluster.ErrNoQuorum
}

func (n laggingNode) WaitApplied(ctx context.Context, _ uint64) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestCatchingUpIsNoLackOfQuorum(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		node laggingNode
		want string
	}{
		"before the commit": {laggingNode{ready: cluster.ErrNotReady, leader: "b"}, api.CodeNotReady},
		"after a refusal":   {laggingNode{ready: cluster.ErrNotReady, leader: "b", forwards: true}, api.CodeNotReady},
		"without a leader":  {laggingNode{ready: cluster.ErrNotReady}, api.CodeNoQuorum},
		"after the start":   {laggingNode{leader: "b"}, api.CodeNoQuorum},
	} {
		t.Run(name, func(t *testing.T) {
			memnet.Run(t, func(t *testing.T, network *memnet.Network) {
				p := serveOne(t, on(network), func(c *httpapi.Config) {
					tt.node.fakeNode = c.Cluster.(*fakeNode)
					c.Cluster = tt.node
				})
				if a := p.do("POST /channel/delete?topic=t&channel=c"); a.status != 503 || !contains(a.body, tt.want) {
					t.Errorf("got %d %s, want %s", a.status, a.body, tt.want)
				}
			})
		})
	}
}

// leavingNode is a peer whose client leaves while a change of leadership is in progress.
type leavingNode struct {
	*fakeNode
	started chan struct{}
}

func (n leavingNode) TransferLeadership(ctx context.Context, _ cluster.TransferHow) (api.Transfer, error) {
	close(n.started)
	<-ctx.Done()
	return api.Transfer{}, cluster.ErrNoQuorum
}

func TestCanceledMembershipChangeIsNoLackOfQuorum(t *testing.T) {
	t.Parallel()
	started := make(chan struct{})
	conn := serveOne(t, func(c *httpapi.Config) { c.Cluster = leavingNode{c.Cluster.(*fakeNode), started} }).dial()
	defer func() { _ = conn.Close() }()
	send(t, conn, "POST "+api.PathLeaderTransfer, "")
	testutil.Receive(t, started, "the transfer to start")
	closeWrite(t, conn)
	if a := readResponse(t, conn, "POST"); !contains(a.body, "CONNECTION_CLOSED") {
		t.Errorf("%d %s", a.status, a.body)
	}
}

func requireLinux(t *testing.T) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports the state of a socket")
	}
}

// A client that has closed only its sending side cannot be told from one that has left, but it learns the outcome.
func TestHalfClosedClientIsRefused(t *testing.T) {
	t.Parallel()
	requireLinux(t)
	for name, secure := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := &pausingNode{beforeView: newPause()}
			var conn, socket net.Conn
			if secure {
				p, roots, _ := serveTLS(t, n.install)
				socket = p.dial()
				conn = tls.Client(socket, &tls.Config{RootCAs: roots, ServerName: "peer.example"})
			} else {
				socket = serveOne(t, n.install).dial()
				conn = socket
			}
			defer conn.Close()
			before := n.hash()
			send(t, conn, "POST /topic/delete?topic=t", "")
			closeWrite(t, socket)
			close(n.beforeView.resume)
			if a := readResponse(t, conn, "POST"); !contains(a.body, "CONNECTION_CLOSED") || n.hash() != before {
				t.Errorf("delete: %d %s; the state has changed: %v", a.status, a.body, n.hash() != before)
			}
		})
	}
}

func TestRestoreIsRecordedWithItsOperator(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	wantDone(t, p, "POST /v1/snapshot/restored")
	var history api.History
	p.get(t, "/v1/history?people", &history)
	if c := history.Changes; len(c) != 1 || c[0].Kind != registry.SnapshotRestored || c[0].By != "127.0.0.1" {
		t.Errorf("%+v", c)
	}
}

// unsureNode is a peer whose proposals end without a result, so that they may or may not be committed.
type unsureNode struct {
	failFastNode
	proposals chan []registry.Command
}

func (n unsureNode) Propose(_ context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	n.proposals <- commands
	return nil, 0, cluster.ErrNoQuorum
}

// serveUnsure serves an unsureNode at log index 2, where nsqd n1 has the channel c of topic t.
func serveUnsure(t *testing.T) (*peer, <-chan []registry.Command) {
	t.Helper()
	n := unsureNode{failFastNode{newFakeCluster(t, "a").peers[0]}, make(chan []registry.Command, 100)}
	n.producer(1, nsqd("n1"), [2]string{"t", "c"})
	return serve(t, n.fakeNode, func(c *httpapi.Config) { c.Cluster = n }), n.proposals
}

// Such a write may be committed at any later time, so it must also carry the condition that makes that harmless.
func TestWriteWithoutAResultFailsAndIsProposedOnce(t *testing.T) {
	t.Parallel()
	p, proposals := serveUnsure(t)
	name := registry.Name{Topic: "t", Channel: "c"}
	guarded := func(c registry.Command) registry.Command { return registry.UnlessChanged{Command: c, After: 1} }
	for _, test := range []struct {
		request, body string
		want          registry.Command
	}{
		{"POST /topic/create?topic=t", "", registry.CreateTopic{Topic: "t"}},
		{"POST /topic/create?topic=t&relist", "", registry.RelistTopic{Topic: "t"}},
		{"POST /channel/create?topic=t&channel=c", "", registry.RequireChannel(name)},
		{
			"POST /channel/create?topic=t&channel=c&required=false", "",
			registry.UnlessDeleted{Command: registry.CreateChannel(name), After: 1},
		},
		{"POST /topic/delete?topic=t", "", guarded(registry.DeleteTopic{Topic: "t"})},
		{"POST /channel/delete?topic=t&channel=c", "", guarded(registry.DeleteChannel(name))},
		{"POST /topic/tombstone?topic=t&node=n1:4151", "", guarded(registry.Tombstone{Topic: "t", Node: "n1:4151"})},
		{"PUT /v1/nsqds/n1:4150?drain", "", guarded(registry.SetDrain{Producer: "n1:4150", On: true})},
		{
			"PUT /v1/addresses/n1:4150?network=out&address=h", "",
			guarded(registry.SetAddress{NSQD: "n1:4150", Network: "out", Host: "h"}),
		},
		{"POST /v1/import", `{"create":[{"topic":"t"}]}`, registry.RelistTopic{Topic: "t"}},
		{
			"POST /v1/import", `{"delete":[{"topic":"t","channels":["c"]}]}`,
			guarded(registry.DeletePendingChannel{Topic: "t", Channel: "c"}),
		},
		{
			"POST /v1/prune", `{"names":[{"topic":"t","channel":"c"}],"listed_at":1}`,
			registry.Prune{Topic: "t", Channel: "c", ListedAt: 1},
		},
		{
			"POST /v1/acknowledge", `{"names":[{"topic":"t"}],"listed_at":1}`,
			registry.Acknowledge{Topic: "t", ListedAt: 1},
		},
		{
			"POST /v1/forget", `{"leftovers":[{"topic":"t","nsqd":"n:1"}],"listed_at":1}`,
			registry.Forget{Topic: "t", Producer: "n:1", ListedAt: 1},
		},
	} {
		conn := p.dial()
		defer conn.Close()
		send(t, conn, test.request, test.body)
		if a := readResponse(t, conn, "POST"); a.status != 503 || len(proposals) != 1 {
			t.Fatalf("%s: got %d after %d proposals, want 503 after one", test.request, a.status, len(proposals))
		}
		want := []registry.Command{registry.Asked{Command: test.want, By: "127.0.0.1"}}
		if got := <-proposals; !slices.Equal(got, want) {
			t.Errorf("%s: proposed %#v, want %#v", test.request, got, want)
		}
	}
}

func TestWriteIsNotProposedIfItsBarrierFails(t *testing.T) {
	t.Parallel()
	p, proposals := serveUnsure(t)
	p.loseQuorum(time.Minute)
	for target, body := range map[string]string{
		"/v1/prune":                             `{"names":[{"topic":"t"}],"listed_at":1}`,
		"/v1/import":                            `{"delete":[{"topic":"t"}]}`,
		"/v1/snapshot/restored":                 "",
		"/topic/tombstone?topic=t&node=n1:4151": "",
		"/channel/create?topic=t&channel=c&required=false": "",
	} {
		if a := p.post(target, body); a.status != 503 || len(proposals) > 0 {
			t.Fatalf("%s: got %d after %d proposals, want 503 and none", target, a.status, len(proposals))
		}
	}
}

// serveContended serves a peer at which another client commits a command just before the first proposal.
func serveContended(t *testing.T, other registry.Command) *peer {
	t.Helper()
	n := &contendedNode{fakeNode: newFakeCluster(t, "a").peers[0]}
	n.interfere = func(attempt int) []registry.Command {
		if attempt == 1 {
			return []registry.Command{other}
		}
		return []registry.Command{registry.DeleteTopic{Topic: "unrelated"}}
	}
	n.cluster.propose(n.id, registry.CreateChannel{Topic: "t", Channel: "c"})
	return serve(t, n.fakeNode, func(c *httpapi.Config) { c.Cluster = n })
}

func TestOnlyTheRefusedCommandsAreProposedAgain(t *testing.T) {
	t.Parallel()
	p := serveContended(t, registry.CreateChannel{Topic: "t", Channel: "d"})
	a := p.post("/v1/import", `{"create":[{"topic":"new"}],"delete":[{"topic":"t"}]}`)
	if topics, _ := p.names(); !contains(a.body, `"changed":2`) || !slices.Equal(topics, []string{"new"}) {
		t.Errorf("got %s and the topics %q, want both changes", a.body, topics)
	}
}

func TestCreationIsRetriedAfterAConcurrentDeletion(t *testing.T) {
	t.Parallel()
	p := serveContended(t, registry.DeleteChannel{Topic: "t", Channel: "c"})
	wantDone(t, p, "POST /channel/create?topic=t&channel=b&also=c&required=false")
	if _, channels := p.names(); !slices.Equal(channels, []string{"t/b", "t/c"}) {
		t.Errorf("got the channels %q, want both", channels)
	}
}

// lazyNode is a paused follower that resumes when a request waits for it.
type lazyNode struct{ *fakeNode }

func (n lazyNode) Await(ctx context.Context, c cluster.Consistency) (cluster.ReadInfo, error) {
	n.cluster.setPaused(n.fakeNode, false)
	return n.fakeNode.Await(ctx, c)
}

func (n lazyNode) WaitApplied(ctx context.Context, index uint64) error {
	n.cluster.setPaused(n.fakeNode, false)
	return n.fakeNode.WaitApplied(ctx, index)
}

func TestWriteAtALaggingPeerSeesEarlierWrites(t *testing.T) {
	t.Parallel()
	c := newFakeCluster(t, "a", "b")
	leader, follower := c.peers[0], c.peers[1]
	p := serve(t, follower, func(cfg *httpapi.Config) { cfg.Cluster, cfg.Registry.Topics = lazyNode{follower}, 1 })

	c.setPaused(follower, true)
	c.propose(leader.id, registry.CreateTopic{Topic: "t"})
	wantDone(t, p, "POST /topic/delete?topic=t")
	if a := p.do("GET /lookup?topic=t"); a.status != 404 {
		t.Fatalf("a lookup of the deleted topic got %d %s", a.status, a.body)
	}

	c.propose(leader.id, registry.CreateTopic{Topic: "t"})
	c.setPaused(follower, true)
	c.propose(leader.id, registry.DeleteTopic{Topic: "t"})
	wantDone(t, p, "POST /topic/create?topic=within-the-limit")
}
