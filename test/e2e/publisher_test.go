package e2e_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

const nsqdSecret = "0123456789abcdef"

// requireTLS returns the flags of an nsqd that requires TLS and a client certificate, and what its clients need.
func (w *world) requireTLS() (args []string, client *tls.Config) {
	w.t.Helper()
	dir := filepath.Join(w.t.TempDir(), "tls")
	file := func(name string) string { return filepath.Join(dir, name) }
	hosts := secrets.Hosts{Addresses: []net.IP{net.ParseIP(supervisor.Loopback)}}
	must(w.t, secrets.Create(dir, "nsq", hosts, time.Now()))
	roots, err := secrets.LoadRoots(file(secrets.AuthorityFile))
	must(w.t, err)
	certificate, err := tls.LoadX509KeyPair(file(secrets.CertificateFile), file(secrets.KeyFile))
	must(w.t, err)
	args = []string{
		"-tls-required=tcp-https", "-https-address=", "-tls-client-auth-policy=require-verify",
		"-tls-root-ca-file=" + file(secrets.AuthorityFile),
		"-tls-cert=" + file(secrets.HTTPCertificateFile), "-tls-key=" + file(secrets.HTTPKeyFile),
	}
	return args, &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}}
}

// requireAuth returns the flags of an nsqd that lets the holders of nsqdSecret use one topic.
func (w *world) requireAuth(topic string) (args []string) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if r.FormValue("secret") != nsqdSecret {
			out.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprintf(out, `{"ttl": 3600, "authorizations": [
			{"topic": "^%s$", "channels": [".*"], "permissions": ["publish", "subscribe"]}]}`, topic)
	}))
	server.Config.SetKeepAlivesEnabled(false) // A test may count the sockets of this process.
	server.Start()
	w.t.Cleanup(server.Close)
	return []string{"-auth-http-address=" + server.Listener.Addr().String()}
}

// listedNSQD starts an nsqd, and waits until the cluster lists it.
func (w *world) listedNSQD(c *supervisor.Cluster, name string, args ...string) *lab.NSQD {
	w.t.Helper()
	d, err := lab.NewNSQD(w.Group, supervisor.NSQDConfig{
		Name: name, Path: binaries.nsqd, Dir: w.dir, Lookupds: c.TCPAddresses(), Args: args,
	})
	must(w.t, err)
	w.start(d)
	waitOpenSessions(w.t, c.Peers[0], d.TCPAddress(), len(c.Peers))
	return d
}

// onlyNSQDs returns a filter for some nsqds.
func onlyNSQDs(nsqds ...*lab.NSQD) discovery.NSQDFilter {
	return discovery.NSQDFilterFunc(func(n discovery.NSQD) bool {
		return slices.ContainsFunc(nsqds, func(d *lab.NSQD) bool { return d.TCPAddress() == n.Address })
	})
}

func producerFor(t *testing.T, c *supervisor.Cluster, config *nsq.Config, nsqds ...*lab.NSQD) *discovery.Producer {
	t.Helper()
	options := discovery.Options{PublishFilter: onlyNSQDs(nsqds...)}
	p, err := discovery.NewProducerWith(config, options, c.HTTPAddresses()...)
	must(t, err)
	t.Cleanup(p.Stop)
	return p
}

func TestProducerNegotiatesWhatItsConfigAsksFor(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1)
	tlsArgs, tlsConfig := w.requireTLS()
	plain := w.listedNSQD(c, "plain", "-max-heartbeat-interval=10s")
	strict := w.listedNSQD(c, "strict", slices.Concat(tlsArgs, w.requireAuth("orders"))...)

	// client is what nsqd's /stats says about a connection.
	type client struct {
		ID      string `json:"client_id"`
		TLS     bool   `json:"tls"`
		Deflate bool   `json:"deflate"`
		Snappy  bool   `json:"snappy"`
		Authed  bool   `json:"authed"`
	}
	wanted := map[client]*lab.NSQD{
		{ID: "plain"}:                  plain,
		{ID: "no-heartbeats"}:          plain,
		{ID: "short-heartbeats"}:       plain,
		{ID: "slow-link"}:              plain,
		{ID: "very-slow-link"}:         plain,
		{ID: "deflate", Deflate: true}: plain,
		{ID: "snappy", Snappy: true}:   plain,

		{ID: "tls", TLS: true, Authed: true}:                        strict,
		{ID: "tls-deflate", TLS: true, Authed: true, Deflate: true}: strict,
		{ID: "tls-snappy", TLS: true, Authed: true, Snappy: true}:   strict,
	}
	large := []byte(strings.Repeat("0123456789", 50_000))
	var producers []*discovery.Producer
	for want, d := range wanted {
		config := nsq.NewConfig()
		config.ClientID, config.Deflate, config.Snappy = want.ID, want.Deflate, want.Snappy
		config.TlsV1, config.TlsConfig, config.AuthSecret = true, tlsConfig, nsqdSecret
		switch want.ID {
		case "no-heartbeats":
			config.HeartbeatInterval, config.ReadTimeout = -1, time.Second
		case "short-heartbeats":
			config.HeartbeatInterval, config.ReadTimeout = 2*time.Second, 5*time.Second
		case "slow-link":
			config.WriteTimeout = 30 * time.Second
		case "very-slow-link":
			config.WriteTimeout, config.HeartbeatInterval, config.ReadTimeout = time.Minute, time.Second, time.Second
		}
		p := producerFor(t, c, config, d)
		producers = append(producers, p)
		must(t, errors.Join(p.Ping(), p.Publish("orders", large), p.MultiPublish("orders", [][]byte{large, large}),
			p.DeferredPublish("orders", time.Millisecond, large)))

		var stats struct{ Producers []client }
		body, err := lab.Request(t.Context(), http.MethodGet, d.URL()+"/stats?format=json", "")
		must(t, errors.Join(err, json.Unmarshal(body, &stats)))
		if !slices.Contains(stats.Producers, want) {
			t.Errorf("%s has the clients %+v, want %+v", d.Name(), stats.Producers, want)
		}
	}

	// Neither side may time out on an idle connection. With short heartbeats, the longer timeout is 5 s.
	eventually(t, func(context.Context) error {
		for _, p := range producers {
			must(t, p.Publish("orders", large))
		}
		return wantReady(producers...)
	})
	stays(t, time.Now().Add(6*time.Second), func(context.Context) error { return wantReady(producers...) })
}

// A message would otherwise be the first to find that a host is off, or that a NAT has forgotten the connection.
func TestProducerNoticesThatAnIdleConnectionIsDead(t *testing.T) {
	t.Parallel()
	inOwnNetwork(t, func(t *testing.T, _ *network) {
		w := newWorld(t)
		c := w.cluster(1)
		d := w.listedNSQD(c, "nsqd")
		p := producerFor(t, c, nsq.NewConfig(), d)
		must(t, p.Publish("orders", []byte("m")))
		drop := exec.Command("iptables", "-A", "INPUT", "-p", "tcp", "--dport", fmt.Sprint(d.Ports.TCP), "-j", "DROP")
		if out, err := drop.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		dropped := time.Now()
		testutil.Eventually(t, func() error {
			if wantReady(p) == nil {
				return errors.New("the nsqd is still ready")
			}
			return nil
		})
		if took := time.Since(dropped); took > 20*time.Second { // The first heartbeat comes after 30 s.
			t.Errorf("the publisher has noticed it after %v", took)
		}
	})
}

func wantReady(producers ...*discovery.Producer) error {
	for _, p := range producers {
		for _, n := range p.NSQDs() {
			if n.State != discovery.StateReady {
				return fmt.Errorf("%s is %s: %w", n.Address, n.State, n.Err)
			}
		}
	}
	return nil
}

func TestProducerFailsOverAfterRefusalsOfOneNSQD(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1)
	tlsArgs, _ := w.requireTLS()
	open, needsTLS := w.listedNSQD(c, "open"), w.listedNSQD(c, "tls", tlsArgs...)
	needsAuth := w.listedNSQD(c, "auth", w.requireAuth("payments")...)
	for _, tt := range []struct {
		name, secret, reason string
		refusing             *lab.NSQD
	}{
		{"no TLS", "", "TLS required", needsTLS},
		{"no secret", "", "requires authorization", needsAuth},
		{"wrong secret", "wrong", "E_AUTH_FAILED", needsAuth},
		{"no permission", nsqdSecret, "E_UNAUTHORIZED", needsAuth},
	} {
		t.Run(tt.name, func(t *testing.T) {
			config := nsq.NewConfig()
			config.AuthSecret = tt.secret
			err := producerFor(t, c, config, tt.refusing).Publish("orders", []byte("m"))
			if !errors.Is(err, discovery.ErrInvalid) || !strings.Contains(err.Error(), tt.reason) {
				t.Errorf("the only nsqd refuses: got %v, want ErrInvalid and %q", err, tt.reason)
			}
			p := producerFor(t, c, config, tt.refusing, open)
			for range 200 {
				must(t, p.Publish("orders", []byte("m")))
			}
		})
	}
}

func TestProducerDoesNotSendToUntrustedNSQD(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1)
	args, _ := w.requireTLS()
	config := nsq.NewConfig()
	_, config.TlsConfig = w.requireTLS() // This is another CA.
	config.TlsV1 = true
	p := producerFor(t, c, config, w.listedNSQD(c, "untrusted", args...))
	testutil.Eventually(t, func() error {
		err := p.PublishContext(within(t, 200*time.Millisecond), "orders", []byte("m"))
		if err == nil {
			t.Fatal("the message was published")
		}
		if errors.As(err, new(*tls.CertificateVerificationError)) {
			return nil
		}
		return err
	})
}
