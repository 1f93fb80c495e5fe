package transport_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func hello(change func(*peerpb.Hello)) *peerpb.Hello {
	h := &peerpb.Hello{
		MinProtocol: 1, MaxProtocol: 1, Kind: peerpb.Kind_KIND_CALLS,
		ClusterId: cluster, From: "b-00000002", To: "a-00000001", Epoch: 1, RunId: runID('b'),
	}
	change(h)
	return h
}

// runID is one that no process draws.
func runID(of byte) []byte { return bytes.Repeat([]byte{of}, 16) }

func TestOnlyRaftConnectionsShowWhichMemberIsExpected(t *testing.T) {
	expected := make(chan registry.NodeID, 2)
	n := newAddresses().open(t, "a-00000001", &handler{}, func(c *transport.Config) {
		c.OnWrongPeer = func(_ string, id registry.NodeID) { expected <- id }
	})
	for kind, to := range map[peerpb.Kind]string{peerpb.Kind_KIND_CALLS: "stranger", peerpb.Kind_KIND_RAFT: "member"} {
		conn := dialRaw(t, n)
		if err := transport.WriteHello(conn, hello(func(h *peerpb.Hello) { h.Kind, h.To = kind, to })); err != nil {
			t.Fatal(err)
		}
		if _, err := transport.ReadWelcome(conn); err != nil {
			t.Fatal(err)
		}
	}
	if count := len(expected); count != 1 || <-expected != "member" {
		t.Errorf("%d peers were reported, want only the member", count)
	}
}

func TestHandshakeRefuses(t *testing.T) {
	removed := func(c *transport.Config) {
		c.Refuse = func(n registry.NodeID) bool { return n == "gone-00000009" }
	}
	n := newAddresses().open(t, "a-00000001", &handler{}, removed, atEpoch(7))
	for name, c := range map[string]struct {
		hello *peerpb.Hello
		want  peerpb.Refusal
	}{
		"nothing wrong":                {hello(func(*peerpb.Hello) {}), peerpb.Refusal_REFUSAL_NONE},
		"raft":                         {hello(func(h *peerpb.Hello) { h.Kind = peerpb.Kind_KIND_RAFT }), peerpb.Refusal_REFUSAL_NONE},
		"fresh":                        {hello(func(h *peerpb.Hello) { h.ClusterId = "" }), peerpb.Refusal_REFUSAL_NONE},
		"whoever":                      {hello(func(h *peerpb.Hello) { h.To = "" }), peerpb.Refusal_REFUSAL_NONE},
		"newer and mine":               {hello(func(h *peerpb.Hello) { h.MaxProtocol = 9 }), peerpb.Refusal_REFUSAL_NONE},
		"R2 foreign cluster id":        {hello(func(h *peerpb.Hello) { h.ClusterId = "cluster-2" }), peerpb.Refusal_REFUSAL_FOREIGN_CLUSTER},
		"R11 dialled for another peer": {hello(func(h *peerpb.Hello) { h.To = "c-00000003" }), peerpb.Refusal_REFUSAL_WRONG_PEER},
		"raft with whoever":            {hello(func(h *peerpb.Hello) { h.To, h.Kind = "", peerpb.Kind_KIND_RAFT }), peerpb.Refusal_REFUSAL_WRONG_PEER},
		"fresh raft":                   {hello(func(h *peerpb.Hello) { h.ClusterId, h.Kind = "", peerpb.Kind_KIND_RAFT }), peerpb.Refusal_REFUSAL_NO_CLUSTER},
		"R10 removed peer":             {hello(func(h *peerpb.Hello) { h.From = "gone-00000009" }), peerpb.Refusal_REFUSAL_REMOVED},
		"too old":                      {hello(func(h *peerpb.Hello) { h.MinProtocol, h.MaxProtocol = 0, 0 }), peerpb.Refusal_REFUSAL_PROTOCOL_VERSION},
		"no id":                        {hello(func(h *peerpb.Hello) { h.From = "" }), peerpb.Refusal_REFUSAL_MALFORMED},
		"long id":                      {hello(func(h *peerpb.Hello) { h.From = strings.Repeat("x", 129) }), peerpb.Refusal_REFUSAL_MALFORMED},
		"unknown kind":                 {hello(func(h *peerpb.Hello) { h.Kind = 77 }), peerpb.Refusal_REFUSAL_MALFORMED},
		"no run id":                    {hello(func(h *peerpb.Hello) { h.RunId = nil }), peerpb.Refusal_REFUSAL_MALFORMED},
		"long run id":                  {hello(func(h *peerpb.Hello) { h.RunId = make([]byte, 17) }), peerpb.Refusal_REFUSAL_MALFORMED},
		"my id, my epoch":              {hello(func(h *peerpb.Hello) { h.From, h.Epoch = "a-00000001", 7 }), peerpb.Refusal_REFUSAL_DUPLICATE_ID},
		"my id, other epoch":           {hello(func(h *peerpb.Hello) { h.From, h.Epoch = "a-00000001", 8 }), peerpb.Refusal_REFUSAL_WRONG_PEER},

		"too new": {
			hello(func(h *peerpb.Hello) { h.MinProtocol, h.MaxProtocol = 8, 9 }),
			peerpb.Refusal_REFUSAL_PROTOCOL_VERSION,
		},
	} {
		t.Run(name, func(t *testing.T) {
			conn := dialRaw(t, n)
			if err := transport.WriteHello(conn, c.hello); err != nil {
				t.Fatal(err)
			}
			welcome, err := transport.ReadWelcome(conn)
			if err != nil {
				t.Fatal(err)
			}
			if welcome.GetRefusal() != c.want || welcome.GetNodeId() != "a-00000001" {
				t.Fatalf("got %v, want %v", welcome, c.want)
			}
			if c.want != peerpb.Refusal_REFUSAL_NONE {
				ends(t, conn)
			} else if welcome.GetEpoch() != 7 || welcome.GetClusterId() != cluster ||
				welcome.GetProtocol() != min(c.hello.MaxProtocol, transport.ThisProtocol) {
				t.Fatalf("got %v", welcome)
			}
		})
	}
}

func TestHandshakeRefusesFreshPeerOfRaft(t *testing.T) {
	n := newAddresses().open(t, "a-00000001", &handler{}, inCluster(""))
	conn := dialRaw(t, n)
	if err := transport.WriteHello(conn, hello(func(h *peerpb.Hello) { h.Kind = peerpb.Kind_KIND_RAFT })); err != nil {
		t.Fatal(err)
	}
	if w, err := transport.ReadWelcome(conn); err != nil || w.GetRefusal() != peerpb.Refusal_REFUSAL_NO_CLUSTER {
		t.Fatalf("got %v, %v", w, err)
	}
}

func epochs(t *testing.T) {
	n := newAddresses().open(t, "a-00000001", &handler{})
	say := func(epoch uint64, clusterID string) (welcome *peerpb.Welcome, end func()) {
		t.Helper()
		conn := dialRaw(t, n)
		err := transport.WriteHello(conn, hello(func(h *peerpb.Hello) { h.Epoch, h.ClusterId = epoch, clusterID }))
		if err != nil {
			t.Fatal(err)
		}
		welcome, err = transport.ReadWelcome(conn)
		if err != nil {
			t.Fatal(err)
		}
		return welcome, func() { ends(t, conn) }
	}
	accepted := func(w *peerpb.Welcome) {
		t.Helper()
		if w.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
			t.Fatalf("refused: %v", w.GetRefusal())
		}
	}
	w, _ := say(90, "") // a foreigner's word is not kept
	accepted(w)
	w, first := say(4, cluster)
	accepted(w)
	w, _ = say(4, cluster)
	accepted(w)
	w, _ = say(5, cluster)
	accepted(w)
	first() // of the older life
	if w, _ = say(4, cluster); w.GetRefusal() != peerpb.Refusal_REFUSAL_OLD_EPOCH {
		t.Fatalf("got %v", w)
	}
}

// TestEpochsOfEarlierRuns: what was known before this process started counts.
func TestEpochsOfEarlierRuns(t *testing.T) {
	var mu sync.Mutex
	var told []string
	n := newAddresses().open(t, "a-00000001", &handler{}, func(c *transport.Config) {
		c.Epochs = map[registry.NodeID]uint64{"b-00000002": 5}
		c.SawEpoch = func(node registry.NodeID, epoch uint64) {
			mu.Lock()
			defer mu.Unlock()
			told = append(told, fmt.Sprint(node, " ", epoch))
		}
	})
	say := func(change func(*peerpb.Hello)) peerpb.Refusal { return greet(t, n, change).GetRefusal() }
	at := func(epoch uint64) func(*peerpb.Hello) {
		return func(h *peerpb.Hello) { h.Epoch = epoch }
	}
	for _, c := range []struct {
		hello func(*peerpb.Hello)
		want  peerpb.Refusal
	}{
		{at(4), peerpb.Refusal_REFUSAL_OLD_EPOCH},
		{at(5), peerpb.Refusal_REFUSAL_NONE},
		{func(h *peerpb.Hello) { h.Epoch, h.ClusterId = 99, "" }, peerpb.Refusal_REFUSAL_NONE},
		{at(6), peerpb.Refusal_REFUSAL_NONE},
		{at(6), peerpb.Refusal_REFUSAL_NONE},
		{at(5), peerpb.Refusal_REFUSAL_OLD_EPOCH},
		{func(h *peerpb.Hello) { h.From = "c-00000003" }, peerpb.Refusal_REFUSAL_NONE},
	} {
		if got := say(c.hello); got != c.want {
			t.Fatalf("got %v, want %v", got, c.want)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if want := []string{"b-00000002 6", "c-00000003 1"}; !slices.Equal(told, want) {
		t.Fatalf("told of %q, want %q", told, want)
	}
}

// greet opens a connection as b-00000002, with changes, and keeps it open.
func greet(t *testing.T, n *transport.Network, change func(*peerpb.Hello)) *peerpb.Welcome {
	t.Helper()
	w, _ := greetOn(t, n, change)
	return w
}

func greetOn(t *testing.T, n *transport.Network, change func(*peerpb.Hello)) (*peerpb.Welcome, net.Conn) {
	t.Helper()
	conn := dialRaw(t, n)
	if err := transport.WriteHello(conn, hello(change)); err != nil {
		t.Fatal(err)
	}
	w, err := transport.ReadWelcome(conn)
	if err != nil {
		t.Fatal(err)
	}
	return w, conn
}

// TestTwoProcessesOfOneIdentity: both run from copies of a data directory, so
// their epochs are equal.
func TestTwoProcessesOfOneIdentity(t *testing.T) {
	lines := &lockedBuffer{}
	known := newAddresses()
	a := known.open(t, "a-00000001", &handler{}, logTo(lines))
	first := known.open(t, "b-00000002", &handler{})
	if _, err := forward(within(t, soon), a, "b-00000002", "x"); err != nil {
		t.Fatal(err)
	}
	second := known.open(t, "b-00000002", &handler{}) // takes the address
	for range 3 {
		if _, err := forward(within(t, soon), second, "a-00000001", "x"); !errors.Is(err, transport.ErrDuplicateID) {
			t.Fatalf("the second process was let in: %v", err)
		}
		time.Sleep(redialBackoff)
	}
	a.CloseConnections("b-00000002")
	if _, err := forward(within(t, soon), a, "b-00000002", "x"); err != nil || first.Inbound() == 0 {
		t.Fatalf("the first process was not called: %v", err)
	}
	if _, err := forward(within(t, soon), first, "a-00000001", "x"); err != nil {
		t.Fatalf("the first process: %v", err)
	}
	if _, err := forward(within(t, soon), second, "b-00000002", "x"); err != nil {
		t.Fatalf("a call to itself: %v", err)
	}
	if n := strings.Count(lines.String(), "two lookupd processes use the same peer ID"); n != 1 {
		t.Fatalf("logged %d times:\n%s", n, lines.String())
	}
	// A later start of it is another life.
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if w := greet(t, a, func(h *peerpb.Hello) { h.Epoch = 2 }); w.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
		t.Fatalf("got %v", w)
	}
}

// lockedBuffer is a buffer for log lines of many goroutines.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func TestDialerChecksTheAnswer(t *testing.T) {
	for name, c := range map[string]struct {
		there func(*transport.Config)
		want  error
	}{
		"R2 foreign cluster":       {inCluster("cluster-2"), transport.ErrForeignCluster},
		"R11 another peer answers": {func(c *transport.Config) { c.Node = "c-00000003" }, transport.ErrWrongPeer},
		"we are removed": {
			func(c *transport.Config) { c.Refuse = func(registry.NodeID) bool { return true } }, transport.ErrRemoved,
		},
	} {
		t.Run(name, func(t *testing.T) {
			known := newAddresses()
			a := known.open(t, "a-00000001", &handler{})
			b := known.open(t, "b-00000002", &handler{}, c.there)
			known.set("b-00000002", b.Addr())
			_, err := forward(within(t, soon), a, "b-00000002", "x")
			if !errors.Is(err, transport.ErrUnreachable) || !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			testutil.Eventually(t, func() error { // counted after the refusal was sent
				if refused := b.Refused(); refused != 1 {
					return fmt.Errorf("%d refused connections were counted", refused)
				}
				return nil
			})
		})
	}
}

func TestDialerRefusesRemovedAndOlderPeer(t *testing.T) {
	known := newAddresses()
	removed := registry.NodeID("")
	a := known.open(t, "a-00000001", &handler{}, func(c *transport.Config) {
		c.Refuse = func(n registry.NodeID) bool { return n == removed }
	})
	b := known.open(t, "b-00000002", &handler{}, atEpoch(2))
	if _, err := forward(within(t, soon), a, "b-00000002", "x"); err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	known.open(t, "b-00000002", &handler{}, atEpoch(1)) // a restored copy
	testutil.Eventually(t, func() error {
		_, err := forward(within(t, soon), a, "b-00000002", "x")
		if !errors.Is(err, transport.ErrOldEpoch) || !errors.Is(err, transport.ErrUnreachable) {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
	removed = "b-00000002"
	time.Sleep(redialBackoff)
	if _, err := forward(within(t, soon), a, "b-00000002", "x"); !errors.Is(err, transport.ErrRemoved) {
		t.Fatalf("got %v", err)
	}
}

func TestFreshPeersCallButDoNotRaft(t *testing.T) {
	known := newAddresses()
	a := known.open(t, "a-00000001", &handler{}, inCluster(""))
	b := known.open(t, "b-00000002", &handler{})
	ctx := within(t, soon)
	for from, to := range map[*transport.Network]registry.NodeID{a: "b-00000002", b: "a-00000001"} {
		resp, err := call[peerpb.AgreeResponse](ctx, from, to, &peerpb.AgreeRequest{Members: []string{"x"}})
		if err != nil || resp.GetReason() != "x" {
			t.Fatalf("got %v, %v", resp, err)
		}
	}
	for from, to := range map[*transport.Network]string{a: "b-00000002", b: "a-00000001"} {
		err := from.Transport().RequestVote(raft.ServerID(to), raft.ServerAddress(to),
			&raft.RequestVoteRequest{Term: 1}, &raft.RequestVoteResponse{})
		if !errors.Is(err, transport.ErrNoCluster) {
			t.Fatalf("got %v", err)
		}
	}
}

func TestPeersThatMetWhileFreshRecordEachOthersEpochs(t *testing.T) {
	var (
		mu        sync.Mutex
		clusterID string
		recorded  []registry.NodeID
	)
	joinsLater := func(c *transport.Config) {
		c.ClusterID = func() string {
			mu.Lock()
			defer mu.Unlock()
			return clusterID
		}
		c.SawEpoch = func(node registry.NodeID, _ uint64) {
			mu.Lock()
			defer mu.Unlock()
			recorded = append(recorded, node)
		}
	}
	known := newAddresses()
	a := known.open(t, "a-00000001", &handler{}, joinsLater)
	b := known.open(t, "b-00000002", &handler{}, joinsLater)
	for _, id := range []string{"", "cluster", "cluster"} {
		mu.Lock()
		clusterID = id
		mu.Unlock()
		if _, err := forward(within(t, soon), a, "b-00000002", "x"); err != nil {
			t.Fatal(err)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if want := []registry.NodeID{"a-00000001", "b-00000002"}; !slices.Equal(recorded, want) {
		t.Errorf("recorded the epochs of %v, want %v", recorded, want)
	}
	// The first connection stays open for the calls that are still in flight.
	if got := b.Inbound(); got != 2 {
		t.Errorf("%d connections are open, want 2", got)
	}
}

func TestBytesThatAreNoHandshake(t *testing.T) {
	t.Parallel()
	whole := &bytes.Buffer{}
	if err := transport.WriteHello(whole, hello(func(*peerpb.Hello) {})); err != nil {
		t.Fatal(err)
	}
	for name, sent := range map[string]string{
		"R3 silence":          "",
		"R3 half a handshake": whole.String()[:whole.Len()/2],
		"R3 half a header":    transport.HelloMagic,
		"R1 garbage":          strings.Repeat("\xff", 100),
		"R1 HTTP":             "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"R1 V1":               "  V1PING\n",
		"R1 TLS hello":        "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
		"R4 length too large": transport.HelloMagic + "\xff\xff" + strings.Repeat("x", 70000),
		"R4 no protobuf":      transport.HelloMagic + "\x00\x03\xff\xff\xff",
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
				expectRefusal(t, dialRaw(t, known.open(t, nodeA, &handler{})), name, sent)
			})
		})
	}
}

// expectRefusal sends bytes that are no handshake. The cases R3 are incomplete, so only they may take the timeout.
func expectRefusal(t *testing.T, conn net.Conn, name, sent string) {
	t.Helper()
	begin := time.Now()
	if _, err := io.WriteString(conn, sent); err != nil {
		t.Fatal(err)
	}
	ends(t, conn)
	var want time.Duration
	if strings.HasPrefix(name, "R3") {
		want = handshakeTimeout
	}
	expectElapsed(t, begin, want, "the connection was closed")
}

func TestPeerIsServedAfter1000SilentConnections(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		a, b := known.open(t, nodeA, &handler{}), known.open(t, nodeB, &handler{})
		for range 1000 {
			dialRaw(t, a)
		}
		if a.Refused() == 0 {
			t.Error("no connection above the limit was refused")
		}
		time.Sleep(handshakeTimeout)
		if _, err := forward(t.Context(), b, nodeA, "x"); err != nil {
			t.Error(err)
		}
	})
}

func TestHTTPClientGetsAnError(t *testing.T) {
	n := newAddresses().open(t, "a-00000001", &handler{})
	req, err := http.NewRequestWithContext(within(t, soon), http.MethodGet, "http://"+n.Addr()+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err == nil {
		_ = resp.Body.Close()
		t.Fatal("the peer port speaks HTTP")
	}
	if errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
}

// The other side would refuse such a frame, and a much larger one would overflow the length field.
func TestOversizedHelloIsNotSent(t *testing.T) {
	t.Parallel()
	var sent bytes.Buffer
	oversized := hello(func(h *peerpb.Hello) { h.ClusterId = strings.Repeat("x", transport.MaxHello) })
	err := transport.WriteHello(&sent, oversized)
	if err == nil || sent.Len() > 0 {
		t.Errorf("sent %d bytes, with error %v", sent.Len(), err)
	}
}

// A peer exits as soon as it learns that its removal is committed.
func TestRemovalIsCertainOnlyIfItIsCommitted(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		cluster            string
		committed, revoked bool
		want               bool
	}{
		"committed":                        {cluster: cluster, committed: true, want: true},
		"uncommitted":                      {cluster: cluster},
		"overwritten during the handshake": {cluster: cluster, committed: true, revoked: true},
		"another cluster":                  {cluster: "cluster-2", committed: true},
	} {
		var isMember atomic.Bool
		known := newAddresses()
		known.open(t, nodeB, &handler{}, inCluster(tt.cluster), func(c *transport.Config) {
			c.Refuse = func(registry.NodeID) bool { return !isMember.Load() }
			c.Committed = func() bool { isMember.Store(tt.revoked); return tt.committed }
		})
		_, err := forward(within(t, soon), known.open(t, nodeA, &handler{}), nodeB, "x")
		if err == nil || transport.RefusedFor(err, transport.ErrRemovalCommitted) != tt.want {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestDialerDoesNotRelyOnTheListenersChecks(t *testing.T) {
	t.Parallel()
	known := newAddresses()
	known.set(nodeB, answerSecure(t, nil))
	known.set("c-00000003", answerSecure(t, nil)) // This one accepts every Hello as nodeB, too.
	n := known.open(t, nodeA, &handler{}, inCluster("cluster-2"))
	for to, want := range map[registry.NodeID]error{
		nodeB: transport.ErrForeignCluster, "c-00000003": transport.ErrWrongPeer,
	} {
		if _, err := forward(within(t, soon), n, to, "x"); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", to, err, want)
		}
	}
}

func TestHigherEpochKeepsTheConnectionsOfOtherPeers(t *testing.T) {
	t.Parallel()
	n := newAddresses().open(t, nodeA, &handler{})
	greet(t, n, func(h *peerpb.Hello) { h.From = "c-00000003" })
	greet(t, n, func(h *peerpb.Hello) { h.Epoch = 2 })
	if got := n.Inbound(); got != 2 {
		t.Errorf("%d connections are open, want 2", got)
	}
}
