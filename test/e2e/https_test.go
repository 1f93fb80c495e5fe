package e2e_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// securePeer starts a peer that is alone and speaks HTTPS; ca is the file with its
// authority.
func (w *world) securePeer(t *testing.T, args ...string) (p *supervisor.Peer, ca string) {
	t.Helper()
	authority := secretstest.NewAuthority(t)
	files := secretstest.WriteServer(t, w.dir, authority.Issue(t, secretstest.Host("localhost"), secretstest.Valid(-time.Hour, 90*24*time.Hour)))
	ca = filepath.Join(w.dir, "http-ca.pem")
	secretstest.Replace(t, ca, secretstest.PEM(authority))
	p = w.NewPeer(supervisor.PeerConfig{
		Name: "a", Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1)[0],
		Args: append(args, "-http-tls-cert="+files.Certificate, "-http-tls-key="+files.Key),
	})
	must(t, p.Start())
	must(t, p.WaitReady(within(t, patience)))
	return p, ca
}

// TestNSQOverHTTPS: nsqd needs no certificate. nsqadmin is told only host:port, learns there that
// the port speaks TLS, and comes back by it.
func TestNSQOverHTTPS(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, ca := w.securePeer(t)
	address := "https://" + p.HTTPAddress()
	for _, args := range []string{"topic create orders", "channel create orders billing"} {
		if printed, code := served(t, nil, append(strings.Fields(args), "--ca-file", ca, "-a", address)...); code != 0 {
			t.Fatal(code, printed)
		}
	}
	free, err := testutil.FreePorts(2)
	must(t, err)
	d := w.startNSQD(supervisor.NSQDConfig{
		Name: "nsqd", Ports: supervisor.NSQPorts{TCP: free[0], HTTP: free[1]}, Host: supervisor.Loopback,
		Lookupds: []string{p.TCPAddress()},
	})
	must(t, supervisor.Poll(within(t, patience), func(context.Context) error {
		if printed, _ := lookupctl(t, nil, "producers", "--ca-file", ca, "-a", address); !strings.Contains(printed, d.id()) {
			return errors.New(printed)
		}
		return nil
	}))
	eventually(t, func(context.Context) error {
		d.publish(t, "orders", "hello")
		// The channel was made before the first message: nsqd asked /channels.
		if status, body := do(t, http.MethodGet, d.url("/stats?format=json&topic=orders"), "", ""); status != http.StatusOK || !strings.Contains(body, `"channel_name":"billing"`) {
			mustPost(t, d.url("/topic/delete?topic=orders")) // a busy nsqd may not have the answer to its IDENTIFY yet
			return fmt.Errorf("nsqd did not learn of the channel: %d %s", status, body)
		}
		return nil
	})
	admin := w.startNSQAdmin(supervisor.NSQAdminConfig{
		Lookupds: []string{p.HTTPAddress()}, Args: []string{"-http-client-tls-root-ca-file=" + ca},
	})
	if got := mustAskAdmin(t, http.MethodGet, admin+"/api/topics", nil); len(got.Topics) != 1 || got.Topics[0] != "orders" {
		t.Errorf("nsqadmin shows %v", got.Topics)
	}
	eventually(t, func(context.Context) error { // each must answer within a second
		printed, code := lookupctl(t, nil, "check", "--ca-file", ca, "-a", address)
		found := slices.DeleteFunc(regexp.MustCompile(`(?m)^(warn|crit) .*`).FindAllString(printed, -1), func(line string) bool {
			return strings.Contains(line, "the disk of ") // the disk of a busy machine
		})
		if code > 1 || len(found) > 0 {
			return fmt.Errorf("check ends with %d: %s", code, printed)
		}
		return nil
	})
	if printed, code := lookupctl(t, nil, "topics", "-o", "name", "--ca-file", ca, "-a", p.HTTPAddress()); code != 0 || printed != "orders\n" {
		t.Errorf("by an address without https://: %d %s", code, printed)
	}
	printed, code := lookupctl(t, nil, "topics", "-a", p.HTTPAddress())
	if code != 0 || !strings.Contains(printed, "orders") { // The peer's own user needs no CA on its host.
		t.Errorf("without https:// and the authority: %d %s", code, printed)
	}
	printed, code = lookupctl(t, nil, "topics", "-a", address)
	if code != 1 || !strings.Contains(printed, "certificate is not trusted") {
		t.Errorf("without the authority: %d %s", code, printed)
	}
	if printed, code := lookupctl(t, nil, "check", "--local", "--quiet", "-a", p.HTTPAddress()); code != 0 {
		t.Errorf("a container's health check: %d %s", code, printed)
	}
}

// TestChangeToHTTPS as docs/security.md says: a consumer that has both addresses hears of new nsqds
// before and after, and nsqds know nothing of it.
func TestChangeToHTTPS(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	authority := secretstest.NewAuthority(t)
	files := secretstest.WriteServer(t, w.dir, authority.Issue(t, secretstest.Host("localhost")))
	config := supervisor.PeerConfig{Name: "a", Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1)[0]}
	p := w.NewPeer(config)
	must(t, p.Start())
	must(t, p.WaitReady(within(t, patience)))
	roots := x509.NewCertPool()
	roots.AddCert(authority.Leaf)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(client.CloseIdleConnections)
	messages := consumeBy(t, "orders", "billing", "", client, p.HTTPAddress(), "https://"+p.HTTPAddress())
	w.nsqd("before", p.TCPAddress()).publish(t, "orders", "by HTTP")
	receive(t, messages, "by HTTP")

	must(t, p.Stop(patience))
	config.Args = []string{"-http-tls-cert=" + files.Certificate, "-http-tls-key=" + files.Key}
	p = w.NewPeer(config)
	must(t, p.Start())
	must(t, p.WaitReady(within(t, patience)))
	w.nsqd("after", p.TCPAddress()).publish(t, "orders", "by HTTPS")
	receive(t, messages, "by HTTPS")
}

// TestConsumersWithATokenOverHTTPS: go-nsq sends its secret with lookups; who has
// none finds nothing, but nsqd's channels are told.
func TestConsumersWithATokenOverHTTPS(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	const token = "token-of-the-consumers"
	file := filepath.Join(t.TempDir(), "lookup-tokens")
	must(t, os.WriteFile(file, []byte(token+"\n"), 0o600))
	p, ca := w.securePeer(t, "-lookup-token-file="+file)
	text, err := os.ReadFile(ca)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(client.CloseIdleConnections)

	d := w.nsqd("nsqd", p.TCPAddress())
	d.publish(t, "orders", "hello")
	receive(t, consumeBy(t, "orders", "with", token, client, "https://"+p.HTTPAddress()), "hello")

	for path, want := range map[string]int{"/lookup?topic=orders": 401, "/topics": 401, "/channels?topic=orders": 200, "/ping": 200} {
		response, err := client.Get("https://" + p.HTTPAddress() + path)
		must(t, err)
		_ = response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("%s without a token: %d, want %d", path, response.StatusCode, want)
		}
	}
	topics := func(address string, args ...string) (string, int) {
		return lookupctl(t, nil, append(args, "topics", "-o", "name", "--ca-file", ca, "-a", "https://"+address)...)
	}
	if printed, code := topics(p.HTTPAddress()); code != 0 || printed != "orders\n" {
		t.Errorf("on the peer's host: %d %s", code, printed)
	}
	remote := newTCPProxy(t, p.HTTPAddress()).address // lookupctl gets no local token for this address.
	if printed, code := topics(remote); code != 1 || !strings.Contains(printed, "--token-file") {
		t.Errorf("without a token: %d %s", code, printed)
	}
	if printed, code := topics(remote, "--token-file", file); code != 0 || printed != "orders\n" {
		t.Errorf("with a token: %d %s", code, printed)
	}
}
