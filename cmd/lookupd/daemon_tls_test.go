package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/logging"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/metrics"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestOnlyPeerCertificatesOpenThePeerPort(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	authority, other := secretstest.NewAuthority(t), secretstest.NewAuthority(t)
	files := secretstest.Write(t, dir, authority.Issue(t), secretstest.PEM(authority))
	server := secretstest.WriteServer(t, dir, authority.Issue(t, secretstest.Host("localhost")))
	free, err := testutil.FreePorts(2) // The node does not expose its bound ports, so port 0 would not work.
	if err != nil {
		t.Fatal(err)
	}
	peerPort, gossipPort := supervisor.Address(free[0]), supervisor.Address(free[1])
	cfg := loopbackOptions(t, dir+"/data", "-peer-address="+peerPort, "-gossip-address="+gossipPort,
		"-peer-tls-cert="+files.Certificate, "-peer-tls-key="+files.Key, "-peer-tls-root-ca-file="+files.Authorities,
		"-gossip-key-file="+secretstest.WriteGossipKeys(t, dir, secretstest.GossipKey()),
		"-http-tls-cert="+server.Certificate, "-http-tls-key="+server.Key, "-admin-cidr=192.0.2.0/24")
	d, err := startDaemon(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	})
	in := func(cluster, role, node string) func(*x509.Certificate) {
		return secretstest.URIs(secrets.Name{Cluster: cluster, Role: role, Node: node}.String())
	}
	show := func(p secretstest.Pair) *tls.Config { return &tls.Config{Certificates: []tls.Certificate{p.TLS(t)}} }
	unproven := authority.Issue(t).TLS(t)
	unproven.PrivateKey = other.Issue(t).TLS(t).PrivateKey
	for name, c := range map[string]struct {
		config *tls.Config
		peer   bool // peer is true if the peer port must accept the certificate.
	}{
		"a peer's":               {show(authority.Issue(t)), true},
		"that peer's":            {show(authority.Issue(t, in(secretstest.Cluster, "peer", "b"))), true},
		"R2 none":                {&tls.Config{}, false},
		"R2 another authority's": {show(other.Issue(t)), false},
		"R2 self-signed":         {show(secretstest.SelfSigned(t)), false},
		"R2 expired":             {show(authority.Issue(t, secretstest.Valid(-2*time.Hour, -time.Minute))), false},
		"R2 not yet valid":       {show(authority.Issue(t, secretstest.Valid(time.Minute, time.Hour))), false},
		"R2 another role":        {show(authority.Issue(t, in(secretstest.Cluster, "client", ""))), false},
		"R2 another cluster's":   {show(authority.Issue(t, in("other", "peer", ""))), false},
		"R2 no name":             {show(authority.Issue(t, secretstest.URIs())), false},
		"R2 the HTTP port's":     {show(authority.Issue(t, secretstest.Host("localhost"))), false},
		"R2 without its key":     {&tls.Config{Certificates: []tls.Certificate{unproven}}, false},
		"R2 names of two clusters": {
			show(authority.Issue(t, secretstest.URIs("lookupd://test/peer", "lookupd://other/peer"))), false,
		},
	} {
		t.Run(name, func(t *testing.T) {
			if c.peer {
				t.Parallel() // An accepted connection stays open until the handshake timeout.
			}
			c.config.InsecureSkipVerify = true // Only the client certificate is under test.
			if err := handshakeAndWrite(t, peerPort, c.config); (err == nil) != c.peer {
				t.Errorf("peer port: %v", err)
			}
			for port, address := range map[string]string{"V1": d.tcp.Addr().String(), "gossip": gossipPort} {
				if err := handshakeAndWrite(t, address, c.config); err == nil {
					t.Errorf("%s port: a byte gets through", port)
				}
			}
			// HTTPS is for everybody, and a certificate makes nobody an admin.
			if status, asked := requestOverTLS(t, d.http.Addr().String(), c.config); !strings.HasPrefix(status,
				"HTTP/1.1 403") || asked {
				t.Errorf("HTTP port: %s, asks for a certificate: %t", status, asked)
			}
		})
	}
}

// handshakeAndWrite returns nil if the server completes the handshake, accepts a byte and keeps the connection open.
func handshakeAndWrite(t *testing.T, address string, config *tls.Config) error {
	t.Helper()
	raw, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	if err := raw.SetDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	c := tls.Client(raw, config)
	if err := c.Handshake(); err != nil {
		return err
	}
	if _, err := c.Write([]byte{0}); err != nil {
		return err
	}
	_, err = c.Read(make([]byte, 1))
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF): // The handshake limit was reached.
		return nil
	case err == nil:
		return fmt.Errorf("an answer to one byte")
	}
	return err
}

// requestOverTLS calls an admin route and reports whether the server requested a client certificate.
func requestOverTLS(t *testing.T, address string, config *tls.Config) (status string, asked bool) {
	t.Helper()
	config = config.Clone()
	shown := config.Certificates
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		asked = true
		if len(shown) > 0 {
			return &shown[0], nil
		}
		return &tls.Certificate{}, nil
	}
	raw, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	if err := raw.SetDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	c := tls.Client(raw, config)
	if _, err := io.WriteString(c,
		"GET /v1/config HTTP/1.1\r\nHost: "+address+"\r\nConnection: close\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	response, err := io.ReadAll(c)
	if err != nil {
		t.Fatal(err)
	}
	status, _, _ = strings.Cut(string(response), "\r\n")
	return status, asked
}

func TestHTTPCertificateIsReloadedOnlyIfValid(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	authority, next := secretstest.NewAuthority(t), secretstest.NewAuthority(t)
	files := secretstest.WriteServer(t, dir, authority.Issue(t, secretstest.Host("localhost")))
	cfg := loopbackOptions(t, dir+"/data", "-http-tls-cert="+files.Certificate, "-http-tls-key="+files.Key)
	var logged syncBuffer
	d := newHostDaemon(t, cfg, logging.New(&logged, cfg))
	if err := d.start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	fetch := func(a *secretstest.Authority, path string) (string, error) {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(secretstest.PEM(a))
		client := &http.Client{
			Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
		}
		response, err := client.Get("https://" + d.http.Addr().String() + path)
		if err != nil {
			return "", err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		return string(body), err
	}
	if body, err := fetch(authority, "/metrics"); err != nil ||
		!strings.Contains(body, "lookupd_certificate_expiry_timestamp_seconds{listener=\"http\"} 1.") {
		t.Fatal(err, body)
	}
	secretstest.Replace(t, files.Certificate, []byte("garbage"))
	logged.waitFor(t, "keeping what is in use")
	if _, err := fetch(authority, "/ping"); err != nil {
		t.Error(err)
	}
	pair := next.Issue(t, secretstest.Host("localhost"))
	secretstest.Replace(t, files.Key, pair.Key)
	secretstest.Replace(t, files.Certificate, pair.Certificate)
	testutil.Eventually(t, func() error { _, err := fetch(next, "/ping"); return err })
	if _, err := fetch(authority, "/ping"); err == nil {
		t.Error("the old one is still shown")
	}
	if key, err := os.ReadFile(files.Key); err != nil || strings.Contains(logged.String(), string(key[30:60])) {
		t.Error("the key is in the log")
	}
}

func TestUnusableSecretFilesAreReportedUntilFixed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	authority := secretstest.NewAuthority(t)
	peer := secretstest.Write(t, dir, authority.Issue(t), secretstest.PEM(authority))
	server := secretstest.WriteServer(t, dir, authority.Issue(t, secretstest.Host()))
	files := map[string]string{ // The test corrupts one file of each setting.
		"peer-tls-cert": peer.Certificate, "http-tls-cert": server.Key,
		"gossip-key-file":  secretstest.WriteGossipKeys(t, dir, secretstest.GossipKey()),
		"admin-token-file": filepath.Join(dir, "admin"), "lookup-token-file": filepath.Join(dir, "lookup"),
		"write-token-file": filepath.Join(dir, "write"),
	}
	args := []string{
		"-peer-tls-cert=" + peer.Certificate, "-peer-tls-key=" + peer.Key, "-peer-tls-root-ca-file=" + peer.Authorities,
		"-http-tls-cert=" + server.Certificate, "-http-tls-key=" + server.Key,
		"-gossip-key-file=" + files["gossip-key-file"],
	}
	for _, name := range []string{"admin", "lookup", "write"} {
		secretstest.Replace(t, filepath.Join(dir, name), []byte("0123456789abcdef\n"))
		args = append(args, fmt.Sprintf("-%s-token-file=%s", name, filepath.Join(dir, name)))
	}
	good := map[string][]byte{}
	for _, path := range files {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		good[path] = content
	}
	start := func() *daemon {
		d, err := startDaemon(t, loopbackOptions(t, dir+"/data", args...))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	// waitReported waits until the check and the metrics report all files as bad, or none.
	waitReported := func(d *daemon, bad bool) {
		t.Helper()
		testutil.Eventually(t, func() error {
			check := healthyCheck(t, d)
			response, err := getInsecure(d, "/metrics")
			if err != nil {
				return err
			}
			defer response.Body.Close()
			scrape, err := io.ReadAll(response.Body)
			if err != nil {
				return err
			}
			for setting, path := range files {
				// The metric names the group of files, and the check names the broken one.
				found, flag := false, strings.Replace(setting, "http-tls-cert", "http-tls-key", 1)
				for _, f := range check.Findings {
					found = found ||
						f.Rule == "files" && f.Level == api.LevelCrit &&
							strings.Contains(f.What, "solo cannot load -"+flag+":") && strings.Contains(f.What, path)
				}
				if series := fmt.Sprintf("lookupd_file_errors{setting=%q} %g\n",
					setting, metrics.Bool(bad)); found != bad || !strings.Contains(string(scrape), series) {
					return fmt.Errorf("%s: found %v, want %v and %s in %+v",
						setting, found, bad, series, check.Findings)
				}
			}
			return nil
		})
	}
	d := start()
	waitReported(d, false)
	for _, path := range files {
		secretstest.Replace(t, path, []byte("garbage"))
	}
	waitReported(d, true)
	if err := d.stop(); err != nil {
		t.Fatal(err)
	}
	d = start()
	ready := func(want int) {
		t.Helper()
		if _, status := getPath(t, d, "/readyz"); status != want {
			t.Errorf("/readyz: %d, want %d", status, want)
		}
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	waitReported(d, true)
	ready(http.StatusServiceUnavailable)
	for path, content := range good {
		secretstest.Replace(t, path, content)
	}
	waitReported(d, false)
	ready(http.StatusOK)
}

func TestRunningPeerFollowsItsTokenFile(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef"
	path := filepath.Join(t.TempDir(), "tokens")
	secretstest.Replace(t, path, []byte(token))
	chmod(t, path, 0o644)
	d, err := startDaemon(t, loopbackOptions(t, t.TempDir()+"/data", "-lookup-token-file="+path))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	isNote := func(f api.Finding) bool { return f.IsNote() && strings.Contains(f.What, "readable by all users") }
	if check := healthyCheck(t, d); !slices.ContainsFunc(check.Findings, isNote) {
		t.Errorf("no note about the file's mode in %+v", check.Findings)
	}
	request, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+d.http.Addr().String()+"/topics", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	request.Close = true
	awaitStatus := func(want int) {
		t.Helper()
		testutil.Eventually(t, func() error {
			response, err := http.DefaultClient.Do(request)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if response.StatusCode != want {
				return fmt.Errorf("status %d, want %d", response.StatusCode, want)
			}
			return nil
		})
	}
	awaitStatus(http.StatusOK)
	secretstest.Replace(t, path, []byte("# "+token))
	awaitStatus(http.StatusUnauthorized)
}

func TestClientCertificateForNSQDsOutlivesItsFiles(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "[]")
	}))
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	defer server.Close()
	files := secretstest.WriteServer(t, t.TempDir(), secretstest.SelfSigned(t))
	d := &daemon{cfg: loopbackOptions(t, t.TempDir()+"/data",
		"-http-client-tls-cert="+files.Certificate, "-http-client-tls-key="+files.Key)}
	secretstest.Replace(t, files.Key, []byte("garbage"))
	config := d.nsqdTLS()
	config.InsecureSkipVerify = true // Only the client certificate is under test.
	if _, err := nsqapi.New(config).Lookupds(t.Context(), server.URL, nsqapi.NSQDLookupds); err != nil {
		t.Error(err)
	}
}
