package transport_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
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
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/testutil"
)

const (
	nodeA = "a-00000001"
	nodeB = "b-00000002"
)

// withCertificates makes a peer follow these files.
func withCertificates(files secrets.Files) func(*transport.Config) {
	return func(c *transport.Config) { c.Certificates = secretstest.Follow(files) }
}

// issuedBy gives a peer a certificate of an authority, and makes it trust that one alone.
func issuedBy(t *testing.T, authority *secretstest.Authority) func(*transport.Config) {
	t.Helper()
	return withCertificates(secretstest.Write(t, t.TempDir(), authority.Issue(t), secretstest.PEM(authority)))
}

func logTo(w io.Writer) func(*transport.Config) {
	return func(c *transport.Config) { c.Logger = slog.New(slog.NewTextHandler(w, nil)) }
}

// TestCertificateMatrix shows a peer each kind of certificate, in both
// directions, and says everything right otherwise: only a peer of the same
// cluster gets through.
func TestCertificateMatrix(t *testing.T) {
	authority, other, former := secretstest.NewAuthority(t), secretstest.NewAuthority(t), secretstest.NewAuthority(t)
	in := func(cluster, role, node string) func(*x509.Certificate) {
		return secretstest.URIs(secrets.Name{Cluster: cluster, Role: role, Node: node}.String())
	}
	show := func(p secretstest.Pair) *tls.Config { return &tls.Config{Certificates: []tls.Certificate{p.TLS(t)}} }
	unproven := authority.Issue(t).TLS(t)
	unproven.PrivateKey = authority.Issue(t).TLS(t).PrivateKey
	older := show(authority.Issue(t))
	older.MaxVersion = tls.VersionTLS12

	// The matrix' peer trusted another authority before, and dropped it.
	files := secretstest.Write(t, t.TempDir(), authority.Issue(t), secretstest.PEM(former, authority))
	var log lockedBuffer
	known := newAddresses()
	called := atomic.Int64{}
	h := &handler{forward: func(context.Context, *peerpb.ForwardRequest) *peerpb.ForwardResponse {
		called.Add(1)
		return &peerpb.ForwardResponse{}
	}}
	n := known.open(t, nodeA, h, withCertificates(files), logTo(&log))
	if welcome, _ := greetSecure(t, n, show(former.Issue(t)), peerpb.Kind_KIND_RAFT); welcome.GetNodeId() != nodeA {
		t.Fatal("the former authority's certificate was no good before")
	}
	secretstest.Replace(t, files.Authorities, secretstest.PEM(authority))
	testutil.Eventually(t, func() error {
		if open := n.Connections(); len(open) > 0 {
			return errors.New("who has shown a former authority's certificate is still connected")
		}
		return nil
	})

	for name, c := range map[string]struct {
		config    *tls.Config // nil for none, and no TLS
		in, out   bool        // gets through when it dials, when it is dialled
		afterward bool        // refused in our handshake, after TLS's
	}{
		"a peer's":                       {config: show(authority.Issue(t)), in: true, out: true},
		"that peer's":                    {config: show(authority.Issue(t, in("test", "peer", "b"))), in: true, out: true},
		"R2 none":                        {config: &tls.Config{}},
		"R2 no TLS":                      {},
		"R2 TLS 1.2":                     {config: older},
		"R2 another authority's":         {config: show(other.Issue(t))},
		"R2 a former authority's":        {config: show(former.Issue(t))},
		"R2 self-signed":                 {config: show(secretstest.SelfSigned(t))},
		"R2 expired":                     {config: show(authority.Issue(t, secretstest.Valid(-2*time.Hour, -time.Minute)))},
		"R2 not yet valid":               {config: show(authority.Issue(t, secretstest.Valid(time.Minute, time.Hour)))},
		"R2 another role":                {config: show(authority.Issue(t, in("test", "client", "")))},
		"R2 another cluster's":           {config: show(authority.Issue(t, in("other", "peer", "")))},
		"R2 another peer's":              {config: show(authority.Issue(t, in("test", "peer", "c"))), afterward: true},
		"R2 no name":                     {config: show(authority.Issue(t, secretstest.URIs()))},
		"R2 names of two clusters":       {config: show(authority.Issue(t, secretstest.URIs("lookupd://test/peer", "lookupd://other/peer")))},
		"R2 for servers, shown by both":  {config: show(authority.Issue(t, secretstest.Usage(x509.ExtKeyUsageServerAuth))), out: true},
		"R2 for clients, shown by both":  {config: show(authority.Issue(t, secretstest.Usage(x509.ExtKeyUsageClientAuth))), in: true},
		"R2 for neither":                 {config: show(authority.Issue(t, secretstest.Usage(x509.ExtKeyUsageCodeSigning)))},
		"R2 without its key":             {config: &tls.Config{Certificates: []tls.Certificate{unproven}}},
		"R2 an authority's, not a peers": {config: show(other.Issue(t, func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true }))},
	} {
		for _, kind := range []peerpb.Kind{peerpb.Kind_KIND_CALLS, peerpb.Kind_KIND_RAFT} {
			t.Run(fmt.Sprint(name, ", dials for ", kind), func(t *testing.T) {
				before := n.Refused()
				welcome, conn := greetSecure(t, n, c.config, kind)
				if c.in {
					if welcome.GetNodeId() != nodeA || welcome.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
						t.Fatalf("got %v\n%s", welcome, log.String())
					}
					if err := conn.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
						t.Fatal(err)
					}
					testutil.Eventually(t, func() error { return countIs(len(n.Connections()), 0) })
					return
				}
				if c.afterward && welcome.GetRefusal() != peerpb.Refusal_REFUSAL_WRONG_PEER || !c.afterward && welcome != nil {
					t.Errorf("got %v", welcome)
				}
				ends(t, conn)
				if open := n.Connections(); len(open) > 0 {
					t.Error("it is connected")
				}
				testutil.Eventually(t, func() error { return countIs(int(n.Refused()-before), 1) })
			})
		}
		t.Run(name+", is dialled", func(t *testing.T) {
			known.set(nodeB, answerSecure(t, c.config))
			before := called.Load()
			resp, err := call[peerpb.StatusResponse](within(t, soon), n, nodeB, &peerpb.StatusRequest{})
			if c.out {
				if err == nil || errors.Is(err, transport.ErrUnreachable) { // it takes the call and answers nothing
					t.Fatalf("got %v, %v", resp, err)
				}
				return
			}
			if !errors.Is(err, transport.ErrUnreachable) || called.Load() != before {
				t.Fatalf("got %v, %v", resp, err)
			}
			n.CloseConnections(nodeB)
		})
	}
	if called.Load() != 0 {
		t.Error("a call came through")
	}
}

func countIs(got, want int) error {
	if got != want {
		return fmt.Errorf("%d, want %d", got, want)
	}
	return nil
}

// greetSecure dials as peer b. The Welcome is nil if there is none.
func greetSecure(t *testing.T, n *transport.Network, config *tls.Config, kind peerpb.Kind) (*peerpb.Welcome, net.Conn) {
	t.Helper()
	conn := dialRaw(t, n)
	if config != nil {
		config = config.Clone()
		config.InsecureSkipVerify = true
		conn = tls.Client(conn, config)
	}
	// Errors show as a missing Welcome: who dials learns of a refusal late.
	_ = transport.WriteHello(conn, hello(func(h *peerpb.Hello) { h.Kind = kind }))
	welcome, err := transport.ReadWelcome(conn)
	if err != nil {
		return nil, conn
	}
	return welcome, conn
}

// answerSecure is peer b for those who dial it, until the test ends. It ends a
// connection after it has read a byte of a call.
func answerSecure(t *testing.T, config *tls.Config) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	t.Cleanup(func() { _ = l.Close(); <-done })
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_ = conn.SetDeadline(time.Now().Add(soon))
			if config != nil {
				config := config.Clone()
				config.ClientAuth = tls.RequireAnyClientCert
				conn = tls.Server(conn, config)
			}
			if _, err := transport.ReadHello(conn); err == nil {
				_ = transport.WriteWelcome(conn, &peerpb.Welcome{Protocol: 1, ClusterId: cluster, NodeId: nodeB, Epoch: 1, RunId: runID('b')})
				_, _ = conn.Read(make([]byte, 1))
			}
			_ = conn.Close()
		}
	}()
	return l.Addr().String()
}

// respond answers raft's requests on n until the test ends.
func respond(t *testing.T, n *transport.Network) {
	ctx, done := t.Context(), make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for {
			select {
			case rpc := <-n.Transport().Consumer():
				if rpc.Reader != nil {
					_, _ = io.Copy(io.Discard, rpc.Reader)
				}
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			case <-ctx.Done():
				return
			}
		}
	}()
}

func TestSecureCallsAndRaft(t *testing.T) {
	authority := secretstest.NewAuthority(t)
	known := newAddresses()
	a := known.open(t, nodeA, &handler{}, issuedBy(t, authority))
	b := known.open(t, nodeB, &handler{}, issuedBy(t, authority))
	respond(t, b)
	large := strings.Repeat("x", 2<<20)
	if got, err := forward(within(t, soon), a, nodeB, large); err != nil || got != large {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	entries := []*raft.Log{{Index: 1, Term: 1, Data: []byte(large)}}
	var resp raft.AppendEntriesResponse
	if err := a.Transport().AppendEntries(nodeB, nodeB, &raft.AppendEntriesRequest{Term: 1, Entries: entries}, &resp); err != nil || !resp.Success {
		t.Fatalf("%v, %v", resp, err)
	}
	for _, c := range a.Connections() {
		if state := c.(interface{ ConnectionState() tls.ConnectionState }).ConnectionState(); state.Version != tls.VersionTLS13 || state.DidResume {
			t.Errorf("version %x, resumed %v", state.Version, state.DidResume)
		}
	}
}

func TestSilenceAndBytesWithoutTLS(t *testing.T) {
	t.Parallel()
	for name, sent := range map[string]string{
		"R1 HTTP":                     "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"R1 V1":                       "  V1PING\n",
		"R1 garbage":                  strings.Repeat("\xff", 100),
		"R1 a record above its limit": "\x16\x03\x01\xff\xff" + strings.Repeat("x", 70000),
		"R3 silence":                  "",
		"R3 half a TLS hello":         "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
				n := known.open(t, nodeA, &handler{}, issuedBy(t, secretstest.NewAuthority(t)))
				expectRefusal(t, dialRaw(t, n), name, sent)
			})
		})
	}
}

func TestSilenceAfterTheTLSHandshake(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		authority := secretstest.NewAuthority(t)
		n, begin := known.open(t, nodeA, &handler{}, issuedBy(t, authority)), time.Now()
		conn := tls.Client(dialRaw(t, n), &tls.Config{
			InsecureSkipVerify: true, Certificates: []tls.Certificate{authority.Issue(t).TLS(t)},
		})
		if err := conn.Handshake(); err != nil {
			t.Fatal(err)
		}
		ends(t, conn)
		expectElapsed(t, begin, handshakeTimeout, "the connection was closed")
	})
}

func TestPeerWithoutCertificatesIsToldApart(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		var log lockedBuffer
		conn := dialRaw(t, known.open(t, nodeA, &handler{}, issuedBy(t, secretstest.NewAuthority(t)), logTo(&log)))
		if err := transport.WriteHello(conn, hello(func(*peerpb.Hello) {})); err != nil {
			t.Fatal(err)
		}
		ends(t, conn)
		if !strings.Contains(log.String(), "start it with -peer-tls-cert") {
			t.Errorf("the log has:\n%s", log.String())
		}
	})
}

// traffic sends calls and Raft's requests from a to b for a duration. It fails the test at the first error.
func traffic(t *testing.T, a *transport.Network, duration, pause time.Duration) {
	t.Helper()
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(pause) {
		if got, err := forward(t.Context(), a, nodeB, "x"); err != nil || got != "x" {
			t.Fatalf("call: %q, %v", got, err)
		}
		var resp raft.AppendEntriesResponse
		err := a.Transport().AppendEntries(nodeB, nodeB, &raft.AppendEntriesRequest{Term: 1}, &resp)
		if err != nil || !resp.Success {
			t.Fatalf("request: %v, %v", resp, err)
		}
	}
}

// TestRotation replaces authority, certificates and authority again on two peers
// that talk all the time. Nothing fails, and in the end no connection is left
// that rests on what is gone.
func TestRotation(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, nw *memnet.Network) {
		from, to := secretstest.NewAuthority(t), secretstest.NewAuthority(t)
		var files [2]secrets.Files
		for i := range files {
			files[i] = secretstest.Write(t, t.TempDir(), from.Issue(t), secretstest.PEM(from))
		}
		a := known.open(t, nodeA, &handler{}, withCertificates(files[0]))
		b := known.open(t, nodeB, &handler{}, withCertificates(files[1]), onHost(nw.Host("b")))
		respond(t, b)
		nw.SetLatency(20 * time.Millisecond) // A request is then in flight whenever a connection is replaced.
		const step = 32 * time.Second        // A replaced connection stays open for 30 s.
		traffic(t, a, time.Second, 0)
		for i := range files {
			secretstest.Replace(t, files[i].Authorities, secretstest.PEM(from, to))
		}
		traffic(t, a, step, 0)
		for i := range files {
			pair := to.Issue(t)
			secretstest.Replace(t, files[i].Certificate, pair.Certificate)
			secretstest.Replace(t, files[i].Key, pair.Key)
		}
		traffic(t, a, step, 0)
		if err := errors.Join(shownBy(a, to), shownBy(b, to)); err != nil {
			t.Errorf("a connection has outlived its certificate: %v", err)
		}
		for i := range files {
			secretstest.Replace(t, files[i].Authorities, secretstest.PEM(to))
		}
		traffic(t, a, step, 0)
	})
}

// shownBy says which open connection rests on another authority's certificate.
func shownBy(n *transport.Network, authority *secretstest.Authority) error {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(secretstest.PEM(authority))
	for _, c := range n.Connections() {
		shown := c.(interface{ ConnectionState() tls.ConnectionState }).ConnectionState().PeerCertificates
		if _, err := shown[0].Verify(x509.VerifyOptions{Roots: pool, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err != nil {
			return err
		}
	}
	return nil
}

// No connection lives longer than its certificates may be trusted, and no request fails because of that.
func TestDialerReplacesItsConnectionsWithinAnHour(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		certificates := loadedOnce(t, secretstest.NewAuthority(t))
		a, b := known.open(t, nodeA, &handler{}, certificates), known.open(t, nodeB, &handler{}, certificates)
		respond(t, b)
		traffic(t, a, time.Second, time.Second)
		first := a.Connections()
		isFirst := func(c net.Conn) bool { return slices.Contains(first, c) }
		traffic(t, a, 49*time.Minute, 10*time.Second)
		if open := a.Connections(); len(open) != 2 || !isFirst(open[0]) || !isFirst(open[1]) {
			t.Errorf("the connections were replaced within 49 minutes")
		}
		traffic(t, a, 2*time.Minute, time.Second)
		if open := a.Connections(); len(open) != 2 || slices.ContainsFunc(open, isFirst) {
			t.Errorf("the connections were not replaced within 51 minutes")
		}
	})
}

func TestListenerClosesAConnectionAfterAnHour(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		authority := secretstest.NewAuthority(t)
		n := known.open(t, nodeA, &handler{}, loadedOnce(t, authority))
		config := &tls.Config{Certificates: []tls.Certificate{authority.Issue(t).TLS(t)}}
		if welcome, _ := greetSecure(t, n, config, peerpb.Kind_KIND_CALLS); welcome.GetNodeId() != nodeA {
			t.Fatalf("got %v", welcome)
		}
		time.Sleep(time.Hour - time.Second)
		before := n.Inbound()
		time.Sleep(3 * time.Second)
		if after := n.Inbound(); before != 1 || after != 0 {
			t.Errorf("%d connections were open before the hour has ended, and %d after it", before, after)
		}
	})
}

// loadedOnce is issuedBy for a long test, in which it would be slow to read the files every second.
func loadedOnce(t *testing.T, authority *secretstest.Authority) func(*transport.Config) {
	t.Helper()
	return func(c *transport.Config) {
		issuedBy(t, authority)(c)
		c.Certificates = sync.OnceValue(c.Certificates)
	}
}

// TestCallsOutliveRetirement: a call that is under way when its connection is
// replaced is answered.
func TestCallsOutliveRetirement(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		authority := secretstest.NewAuthority(t)
		files := secretstest.Write(t, t.TempDir(), authority.Issue(t), secretstest.PEM(authority))
		slow := &handler{forward: func(_ context.Context, r *peerpb.ForwardRequest) *peerpb.ForwardResponse {
			if string(r.GetBatch()) == "slow" {
				time.Sleep(29 * time.Second)
			}
			return &peerpb.ForwardResponse{Results: r.GetBatch()}
		}}
		a := known.open(t, nodeA, &handler{}, withCertificates(files))
		known.open(t, nodeB, slow, issuedBy(t, authority))
		var caller sync.WaitGroup
		caller.Go(func() {
			if got, err := forward(t.Context(), a, nodeB, "slow"); err != nil || got != "slow" {
				t.Errorf("the slow call returns %q, %v", got, err)
			}
		})
		time.Sleep(100 * time.Millisecond)
		pair := authority.Issue(t)
		secretstest.Replace(t, files.Certificate, pair.Certificate)
		secretstest.Replace(t, files.Key, pair.Key)
		time.Sleep(time.Second)
		if _, err := forward(t.Context(), a, nodeB, "x"); err != nil || len(a.Connections()) != 2 {
			t.Errorf("the next call returns %v, with %d connections", err, len(a.Connections()))
		}
		caller.Wait()
		time.Sleep(4 * time.Second)
		if open := len(a.Connections()); open != 1 {
			t.Errorf("%d connections are open 32 s after the first was replaced", open)
		}
	})
}

// TestOpenWithBadCertificates: such a peer lets nobody in and is let in nowhere, until its files
// are right.
func TestOpenWithBadCertificates(t *testing.T) {
	authority := secretstest.NewAuthority(t)
	known, dir := newAddresses(), t.TempDir()
	bad := secretstest.Write(t, dir, authority.Issue(t), nil)
	a := known.open(t, nodeA, &handler{}, withCertificates(bad))
	b := known.open(t, nodeB, &handler{}, issuedBy(t, authority))
	both := func() []error {
		_, there := forward(within(t, soon), a, nodeB, "x")
		_, back := forward(within(t, soon), b, nodeA, "x")
		return []error{there, back}
	}
	for _, err := range both() {
		if !errors.Is(err, transport.ErrCertificate) && !errors.Is(err, transport.ErrHandshake) {
			t.Errorf("got %v", err)
		}
	}
	secretstest.Replace(t, bad.Authorities, secretstest.PEM(authority))
	testutil.Eventually(t, func() error { return errors.Join(both()...) })
}
