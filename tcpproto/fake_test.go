package tcpproto_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/tcpproto"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// sessions is a fake that notes what it is told.
type sessions struct {
	refuse func() error                // of Open
	change func(words ...string) error // of Register and Unregister; may be nil

	mu    sync.Mutex
	calls []string
	infos []registry.ProducerInfo
}

func (s *sessions) note(words ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = append(s.calls, strings.Join(words, " "))
}

func (s *sessions) noted() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.calls, "; ")
}

func (s *sessions) last(t testing.TB) registry.ProducerInfo {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.infos) == 0 {
		t.Fatal("nobody has identified himself")
	}
	return s.infos[len(s.infos)-1]
}

func (s *sessions) Open(info registry.ProducerInfo, _ bool) (tcpproto.Session, error) {
	if s.refuse != nil {
		if err := s.refuse(); err != nil {
			return nil, err
		}
	}
	s.note("open", string(info.ID()))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.infos = append(s.infos, info)
	return fakeSession{s}, nil
}

type fakeSession struct{ s *sessions }

func (f fakeSession) do(words ...string) error {
	f.s.note(words...)
	if f.s.change == nil {
		return nil
	}
	return f.s.change(words...)
}

func (f fakeSession) Register(topic, channel string) error {
	return f.do("register", topic+"/"+channel)
}

func (f fakeSession) Unregister(topic, channel string) error {
	return f.do("unregister", topic+"/"+channel)
}

func (f fakeSession) Ping()  { f.s.note("ping") }
func (f fakeSession) Close() { f.s.note("close") }

func (fakeSession) Evict() bool                  { return false }
func (fakeSession) WatchSocket(func() tcp.State) {}

// peer is an open server.
type peer struct {
	*tcpproto.Server
	clients netstack.Stack // clients is where dial connects from.
}

func serve(t testing.TB, s *sessions, log *slog.Logger) peer {
	t.Helper()
	return open(t, tcpproto.Config{Open: s.Open, Logger: log})
}

// openOn opens a server on the host "peer" for clients on the host "nsqd". It removes the network's latency, so that
// only the server's timers move the clock.
func openOn(t testing.TB, network *memnet.Network, cfg tcpproto.Config) peer {
	t.Helper()
	network.SetLatency(0)
	host := network.Host("peer")
	cfg.Stack, cfg.Address = host, host.Addr(4160)
	return open(t, cfg).from(network.Host("nsqd"))
}

// from returns the same server for the clients of another host.
func (p peer) from(host *memnet.Host) peer { return peer{p.Server, host} }

func open(t testing.TB, cfg tcpproto.Config, adjust ...func(*tcpproto.Limits)) peer {
	t.Helper()
	cfg.Address = cmp.Or(cfg.Address, "127.0.0.1:0")
	cfg.BroadcastAddress, cfg.Hostname, cfg.Version = "peer-a", "host-a", "0.1.0"
	cfg.HTTPPort = func() int { return 4161 }
	cfg.MaxConnections = cmp.Or(cfg.MaxConnections, 10_000)
	cfg.MaxConnectionsPerAddress = cmp.Or(cfg.MaxConnectionsPerAddress, 512)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Metrics == nil {
		cfg.Metrics = tcpproto.NewMetrics(prometheus.NewRegistry())
	}
	server := tcpproto.New(cfg)
	for _, f := range adjust {
		f(server.Limits())
	}
	if err := server.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testutil.Timeout)
		defer cancel()
		if err := server.Close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return peer{server, cmp.Or(cfg.Stack, netstack.Kernel)}
}

// wantElapsed fails unless exactly that much time has passed in the bubble.
func wantElapsed(t testing.TB, since time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(since); got != want {
		t.Errorf("%v have passed, want %v", got, want)
	}
}

// client is the other end of a connection.
type client struct {
	t testing.TB
	net.Conn
}

func (c *client) CloseWrite() error { return c.Conn.(interface{ CloseWrite() error }).CloseWrite() }

func dial(t testing.TB, server peer) *client {
	t.Helper()
	nc, err := server.clients.Dial(t.Context(), net.Dialer{}, "tcp", server.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	if err := nc.SetDeadline(time.Now().Add(testutil.Timeout)); err != nil {
		t.Fatal(err)
	}
	return &client{t, nc}
}

func (c *client) send(text string) {
	c.t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		c.t.Fatalf("send: %v", err)
	}
}

// frame reads one answer.
func (c *client) frame() (string, error) {
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return "", err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > 1<<16 {
		return "", fmt.Errorf("a frame of %d bytes", n)
	}
	body := make([]byte, n)
	_, err := io.ReadFull(c, body)
	return string(body), err
}

func (c *client) want(answers ...string) {
	c.t.Helper()
	for i, want := range answers {
		got, err := c.frame()
		if err != nil {
			c.t.Fatalf("answer %d: %v, want %q", i, err, want)
		}
		if got != want {
			c.t.Fatalf("answer %d: %q, want %q", i, got, want)
		}
	}
}

func (c *client) wantEnd() {
	c.t.Helper()
	if got, err := c.frame(); !errors.Is(err, io.EOF) {
		c.t.Fatalf("got %q and %v, want the end of the connection", got, err)
	}
}

const nsqd = `{"broadcast_address":"h","hostname":"n","tcp_port":4150,"http_port":4151,"version":"1.3.0"}`

func identifyWith(body string) string {
	return "IDENTIFY\n" + string(binary.BigEndian.AppendUint32(nil, uint32(len(body)))) + body
}

// identified dials and identifies.
func identified(t testing.TB, server peer) *client {
	t.Helper()
	c := dial(t, server)
	c.send("  V1" + identifyWith(nsqd))
	if got, err := c.frame(); err != nil || !strings.HasPrefix(got, "{") {
		t.Fatalf("identify: %q, %v", got, err)
	}
	return c
}

// eventually waits for a condition.
func eventually(t testing.TB, what string, is func() bool) {
	t.Helper()
	testutil.Eventually(t, func() error {
		if !is() {
			return errors.New(what)
		}
		return nil
	})
}
