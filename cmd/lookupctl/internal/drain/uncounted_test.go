package drain_test

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/drain"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// oldNSQD fakes an nsqd that started long ago, and a cluster that has finished its drain. Its depths stay 0 even after
// a peek, as those of an nsqd without a memory queue do. test/e2e has the peeks at real nsqds.
type oldNSQD struct {
	mu          sync.Mutex
	startTime   int64
	topic       nsqstats.Topic
	hasMessage  bool   // hasMessage makes each channel deliver one.
	refusal     string // refusal is the error with which it responds to SUB.
	isAway      bool
	hidesConns  bool // hidesConns makes the TCP port look like that of another nsqd.
	hangsUp     bool // hangsUp makes the TCP port look like that of a proxy that does not reach the nsqd.
	conns, peak int
	subscribers map[string]string // subscribers has the channel of each client ID.
	subs, reqs  int
}

func newOldNSQD(channels ...nsqstats.Channel) *oldNSQD {
	topic := nsqstats.Topic{Name: "t", Channels: channels}
	return &oldNSQD{startTime: 1, topic: topic, subscribers: map[string]string{}}
}

// locked runs fn while the nsqd handles nothing else.
func (n *oldNSQD) locked(fn func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	fn()
}

// watch starts the nsqd, whose announced address is not the one in this network.
func (n *oldNSQD) watch(t *testing.T) *drain.Watcher {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = listener.Close(); wg.Wait() })
	wg.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			wg.Go(func() { n.serve(conn) })
		}
	})
	announced := registry.ProducerInfo{BroadcastAddress: "nsqd.invalid", Hostname: "nsqd", TCPPort: 4150}
	server := httptest.NewUnstartedServer(nil)
	listed := registry.NSQD{Announced: announced.ID(), Draining: true, Drained: true}
	listed.ProducerInfo = registry.ProducerInfo{
		BroadcastAddress: "127.0.0.1", Hostname: "nsqd",
		TCPPort: listener.Addr().(*net.TCPAddr).Port, HTTPPort: server.Listener.Addr().(*net.TCPAddr).Port,
	}
	server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.mu.Lock()
		defer n.mu.Unlock()
		switch encoder := json.NewEncoder(w); r.URL.Path {
		case api.PathNSQDs:
			list := api.NSQDs{NSQDs: []registry.NSQD{listed}}
			if n.isAway {
				list = api.NSQDs{Away: []registry.AwayNSQD{{ID: listed.ID(), Drained: true}}}
			}
			_ = encoder.Encode(list)
		case "/info":
			_ = encoder.Encode(announced)
		case "/stats":
			_ = encoder.Encode(n.statsLocked(r.FormValue("channel")))
		case "/debug/pprof/goroutine":
			conns := n.conns
			if n.hidesConns {
				conns = 0
			}
			for _, c := range n.topic.Channels {
				conns += len(c.Clients)
			}
			fmt.Fprintf(w, "1 @ 0x1\n#\tnsq/nsqd.(*NSQD).Main\n\n%d @ 0x2\n#\tnsq/nsqd.(*protocolV2).IOLoop\n", conns)
		default:
			http.NotFound(w, r)
		}
	})
	server.Start()
	t.Cleanup(server.Close)
	lookupd := &client.Client{Addresses: []string{server.URL}, Transport: &http.Transport{}, Timeout: testutil.Timeout}
	return &drain.Watcher{Lookupd: lookupd, NSQ: nsqapi.New(nil), ID: listed.ID()}
}

func (n *oldNSQD) statsLocked(channel string) nsqstats.Stats {
	topic := n.topic
	topic.Channels = nil
	for _, c := range n.topic.Channels {
		for id, subscribed := range n.subscribers {
			if subscribed == c.Name {
				c.Clients = []nsqstats.Client{{ID: id, Ready: 1}}
			}
		}
		if channel == "" || channel == c.Name {
			topic.Channels = append(topic.Channels, c)
		}
	}
	return nsqstats.Stats{StartTime: n.startTime, Topics: []nsqstats.Topic{topic}}
}

func (n *oldNSQD) serve(conn net.Conn) {
	defer conn.Close()
	var identity nsqstats.Client
	n.locked(func() { n.conns++; n.peak = max(n.peak, n.conns) })
	defer n.locked(func() { n.conns--; delete(n.subscribers, identity.ID) })
	const response, failure, message = 0, 1, 2
	send := func(kind uint32, data string) {
		_ = binary.Write(conn, binary.BigEndian, []uint32{uint32(4 + len(data)), kind})
		_, _ = io.WriteString(conn, data)
	}
	reader := bufio.NewReader(conn)
	for line, err := reader.ReadString('\n'); err == nil; line, err = reader.ReadString('\n') {
		n.locked(func() {
			switch words := strings.Fields(line); {
			case n.hangsUp:
				_ = conn.Close()
			case words[0] == "V2IDENTIFY":
				var size uint32
				_ = binary.Read(reader, binary.BigEndian, &size)
				_ = json.NewDecoder(io.LimitReader(reader, int64(size))).Decode(&identity)
				send(response, "OK")
			case words[0] == "SUB" && n.refusal != "":
				n.subs++
				send(failure, n.refusal)
			case words[0] == "SUB":
				n.subs++
				n.subscribers[identity.ID] = words[2]
				send(response, "OK")
			case words[0] == "RDY" && n.hasMessage:
				send(message, "timestampA0123456789abcdef"+strings.Repeat("body", 1000))
			case words[0] == "CLS":
				send(response, "CLOSE_WAIT")
			case line == "REQ 0123456789abcdef 30000\n":
				n.reqs++
			}
		})
	}
}

// expect polls several times. It fails unless the last poll has the state and the reason, and no earlier one has ended
// a wait that should go on.
func expect(t *testing.T, w *drain.Watcher, polls int, want drain.State, wantReason string) {
	t.Helper()
	for i := 1; i <= polls; i++ {
		state, reason, err := w.Poll(t.Context())
		isWrong := state != want || !strings.Contains(reason, wantReason)
		if err != nil || isWrong && (i == polls || state != drain.Waiting) {
			t.Fatalf("poll %d = %v, %q, %v; want %v, %q", i, state, reason, err, want, wantReason)
		}
	}
}

func (n *oldNSQD) expectCommands(t *testing.T, subs, reqs int) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.subs != subs || n.reqs != reqs {
		t.Errorf("got %d SUBs and %d REQs, want %d and %d", n.subs, n.reqs, subs, reqs)
	}
}

func TestUncountedMessageOverridesTheMarkUntilAConsumerHasReadIt(t *testing.T) {
	t.Parallel()
	n := newOldNSQD(nsqstats.Channel{Name: "c"})
	n.hasMessage = true
	w := n.watch(t)
	expect(t, w, 3, drain.Waiting, "waiting for a consumer to read t/c; lookups omit the nsqd")
	n.expectCommands(t, 1, 1)

	n.locked(func() { n.isAway = true })
	expect(t, w, 1, drain.Waiting, "has stopped with unread messages")

	n.locked(func() { n.isAway, n.topic.Channels[0].Clients = false, []nsqstats.Client{{Ready: 1}} })
	expect(t, w, 2, drain.Drained, "")
}

func TestEachProcessIsAskedAgain(t *testing.T) {
	t.Parallel()
	n := newOldNSQD(nsqstats.Channel{Name: "c"})
	w := n.watch(t)
	expect(t, w, 2, drain.Drained, "")
	n.locked(func() { n.startTime, n.hasMessage = 2, true })
	expect(t, w, 2, drain.Waiting, "has crashed")
	n.expectCommands(t, 2, 1)
}

func TestIdleChannelsAreCheckedInOnePollWithFewConnections(t *testing.T) {
	t.Parallel()
	const channels, maxConnections = 100, 32
	n := newOldNSQD()
	for i := range channels {
		n.topic.Channels = append(n.topic.Channels, nsqstats.Channel{Name: fmt.Sprint("c", i)})
	}
	w := n.watch(t)
	expect(t, w, 1, drain.Drained, "")
	n.expectCommands(t, channels, 0)
	n.locked(func() {
		if n.peak > maxConnections || w.Unchecked() != "" {
			t.Errorf("%d connections at a time; unchecked: %q", n.peak, w.Unchecked())
		}
	})
}

func TestDrainEndsAndNamesWhatItCannotCheck(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change      func(*oldNSQD)
		polls, subs int
		unchecked   string
	}{
		"ephemeral": {polls: 1, change: func(n *oldNSQD) { n.topic.Channels[0].Name += "#ephemeral" }},
		"was read":  {polls: 1, change: func(n *oldNSQD) { n.topic.Channels[0].Messages = 1 }},
		"has a ready consumer": {
			polls:  1,
			change: func(n *oldNSQD) { n.topic.Channels[0].Clients = []nsqstats.Client{{Ready: 1}} },
		},
		"paused channel": {
			polls: 1, unchecked: "t/c (paused)",
			change: func(n *oldNSQD) { n.topic.Channels[0].Paused = true },
		},
		"paused topic": {
			polls: 1, subs: 1, unchecked: "t (paused)",
			change: func(n *oldNSQD) { n.topic.Paused = true },
		},
		"no channel": {
			polls: 1, unchecked: "t (no channel)", change: func(n *oldNSQD) { n.topic.Channels = nil },
		},
		"AUTH": {
			polls: 1, subs: 1, unchecked: "t/c (the nsqd requires TLS or AUTH",
			change: func(n *oldNSQD) { n.refusal = "E_AUTH_FIRST AUTH required before SUB" },
		},
		"too many consumers": {
			polls: 3, subs: 3, unchecked: "E_SUB_FAILED",
			change: func(n *oldNSQD) { n.refusal = "E_SUB_FAILED SUB failed" },
		},
		"another nsqd": {
			polls: 3, unchecked: "another nsqd", change: func(n *oldNSQD) { n.hidesConns = true },
		},
		"dead port": {polls: 3, unchecked: "t/c (IDENTIFY at", change: func(n *oldNSQD) { n.hangsUp = true }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newOldNSQD(nsqstats.Channel{Name: "c"})
			tt.change(n)
			w := n.watch(t)
			expect(t, w, tt.polls-1, drain.Waiting, "looking for messages")
			expect(t, w, 1, drain.Drained, "")
			n.expectCommands(t, tt.subs, 0)
			if got := w.Unchecked(); !strings.Contains(got, tt.unchecked) || (got == "") != (tt.unchecked == "") {
				t.Errorf("Unchecked() = %q, want %q", got, tt.unchecked)
			}
		})
	}
}
