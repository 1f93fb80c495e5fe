package main

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/logging"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestCheckReportsRiskySettings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	authority := secretstest.NewAuthority(t)
	files := secretstest.Write(t, dir, authority.Issue(t, secretstest.Valid(-time.Hour, 20*24*time.Hour)),
		secretstest.PEM(authority))
	// The CA certificate expires in an hour, and the earliest expiry in the chain counts.
	certificates := []string{
		"-peer-tls-cert=" + files.Certificate, "-peer-tls-key=" + files.Key,
		"-peer-tls-root-ca-file=" + files.Authorities,
	}
	https := secretstest.WriteServer(t, dir,
		authority.Issue(t, secretstest.Host("localhost"), secretstest.Valid(-24*time.Hour, time.Hour)))
	renewed := secretstest.WriteServer(t, t.TempDir(), authority.Issue(t, secretstest.Host("other")))
	key := "-gossip-key-file=" + secretstest.WriteGossipKeys(t, dir, secretstest.GossipKey())
	// This certificate ends well before its CA, so it counts as short-lived and is not due for renewal.
	rotating := secretstest.Write(t, t.TempDir(), authority.Issue(t, secretstest.Valid(-time.Minute, 30*time.Minute)),
		secretstest.PEM(authority, secretstest.NewAuthority(t)))
	twoKeys := "-gossip-key-file=" +
		secretstest.WriteGossipKeys(t, t.TempDir(), secretstest.GossipKey(), secretstest.GossipKey())
	for name, test := range map[string]struct {
		flags            []string
		rule, what       string
		level            api.Level
		otherwiseHealthy bool
	}{
		"on loopback": {
			nil, "security", "the ports between peers are protected", api.LevelOK, true,
		},
		"no gossip key": {
			append(certificates, "-peer-address=0.0.0.0:0", "-gossip-address=0.0.0.0:0", "-insecure"), "security",
			"solo has no gossip key, off loopback", api.LevelWarn, false,
		},
		"nothing": {
			[]string{"-peer-address=0.0.0.0:0", "-insecure"},
			"security",
			"solo has no mutual TLS on the peer port and no gossip key", api.LevelWarn, false,
		},
		"one CA and one gossip key": {
			append(certificates, key), "security", "the ports between peers are protected", api.LevelOK, false,
		},
		"an old gossip key": {[]string{twoKeys}, "security", "solo accepts 2 gossip keys", api.LevelOK, true},
		"an old CA and an old gossip key": {
			[]string{
				"-peer-tls-cert=" + rotating.Certificate, "-peer-tls-key=" + rotating.Key,
				"-peer-tls-root-ca-file=" + rotating.Authorities, twoKeys,
			},
			"security", "solo accepts 2 CAs and 2 gossip keys", api.LevelOK, true,
		},
		"a certificate about to end": {
			append(certificates, key), "certificates",
			`the CA "CN=authority of ` + t.Name() + `" of the certificate of solo expires on `, api.LevelCrit, false,
		},
		"an HTTP certificate about to end": {
			[]string{"-http-tls-cert=" + https.Certificate, "-http-tls-key=" + https.Key},
			"certificates",
			"the certificate of the HTTP port of solo expires on ", api.LevelCrit, false,
		},
		"a short-lived HTTP certificate": {
			[]string{"-http-tls-cert=" + renewed.Certificate, "-http-tls-key=" + renewed.Key},
			"certificates", "no certificate that a peer presents is due for renewal", api.LevelOK, true,
		},
		"an HTTP certificate for another host": {
			[]string{
				"-http-tls-cert=" + renewed.Certificate, "-http-tls-key=" + renewed.Key, "-broadcast-address=localhost",
			},
			"certificates", "the certificate of the HTTP port of solo does not name", api.LevelOK, true,
		},
		"address that does not answer": {
			[]string{"-broadcast-address=127.0.0.9"},
			"addresses", "solo does not answer at 127.0.0.9:",
			api.LevelWarn, false,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := loopbackOptions(t, t.TempDir()+"/data", test.flags...)
			d, err := startDaemon(t, cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := d.stop(); err != nil {
					t.Error(err)
				}
			}()
			testutil.Eventually(t, func() error { // On a busy machine, the peer's ping to itself can time out.
				c := healthyCheck(t, d)
				if (c.Level == api.LevelOK) != test.otherwiseHealthy {
					return fmt.Errorf("level %s: %+v", c.Level, c.Findings)
				}
				for _, f := range c.Findings {
					if f.Rule == test.rule && f.Level == test.level && strings.HasPrefix(f.What, test.what) {
						return nil
					}
				}
				return fmt.Errorf("not found: %+v", c.Findings)
			})
		})
	}
}

func TestClientCertificateAndConfigFileAreReported(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	client := secretstest.WriteServer(t, dir, secretstest.SelfSigned(t, secretstest.Valid(-time.Hour, -time.Minute)))
	secretstest.Replace(t, dir+"/lookupd.toml", nil)
	d, err := startDaemon(t, loopbackOptions(t, dir+"/data", "-config="+dir+"/lookupd.toml",
		"-http-client-tls-cert="+client.Certificate, "-http-client-tls-key="+client.Key))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	secretstest.Replace(t, dir+"/lookupd.toml", []byte("log_levl = 1"))
	for text, path := range map[string]string{
		`lookupd_certificate_expiry_timestamp_seconds{listener="http-client"}`: "/metrics",
		`"certificates":[{"setting":"http-client-tls-cert"`:                    "/v1/status",
		"the client certificate of solo expired on":                            "/v1/check",
		"solo would not serve after a restart: -config":                        "/v1/check",
	} {
		testutil.Eventually(t, func() error {
			if body, _ := getPath(t, d, path); !strings.Contains(body, text) {
				return fmt.Errorf("%s lacks %s: %s", path, text, body)
			}
			return nil
		})
	}
}

// getInsecure sends a GET request over HTTP or HTTPS without verifying the certificate.
func getInsecure(d *daemon, path string) (*http.Response, error) {
	client := &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true},
	}
	scheme := "http"
	if d.cfg.Secrets.HTTPS != nil {
		scheme = "https"
	}
	return client.Get(scheme + "://" + d.http.Addr().String() + path)
}

// healthyCheck waits until the cluster is healthy and returns the result of /v1/check.
func healthyCheck(t *testing.T, d *daemon) api.Check {
	t.Helper()
	return awaitCheck(t, d, "Healthy")
}

// awaitCheck returns the first check whose status begins with a prefix.
func awaitCheck(t *testing.T, d *daemon, prefix string) (c api.Check) {
	t.Helper()
	testutil.Eventually(t, func() error {
		response, err := getInsecure(d, "/v1/check")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		c = api.Check{}
		if err := json.NewDecoder(response.Body).Decode(&c); err != nil {
			return err
		}
		if !strings.HasPrefix(c.Status, prefix) {
			return errors.New(c.Status)
		}
		return nil
	})
	return c
}

func TestCheckReportsSharedNSQDAddress(t *testing.T) {
	t.Parallel()
	d, err := startDaemon(t, loopbackOptions(t, t.TempDir()+"/data"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	healthyCheck(t, d)
	connections := make([]v1Conn, 2)
	for i := range connections {
		local := net.IPv4(127, 0, 0, byte(2+i))
		c, err := dialV1(d, &net.TCPAddr{IP: local})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.declare("n1", fmt.Sprint("h", i), "REGISTER t"); err != nil {
			t.Fatal(err)
		}
		connections[i] = c
	}
	testutil.Eventually(t, func() error {
		if response, err := connections[0].Call("PING\n"); err != nil || response != "OK" {
			return fmt.Errorf("PING: %q %w", response, err)
		}
		c := healthyCheck(t, d)
		for _, f := range c.Findings {
			if f.Rule == "shared" &&
				f.What == "address n1:4150 is used by two nsqds: h0 (127.0.0.2) and h1 (127.0.0.3)" {
				return nil
			}
		}
		return fmt.Errorf("not found: %+v", c.Findings)
	})
}

// syncBuffer collects log output and is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

func (s *syncBuffer) waitFor(t *testing.T, text string) {
	t.Helper()
	testutil.Eventually(t, func() error {
		if !strings.Contains(s.String(), text) {
			return fmt.Errorf("%q is not in the log: %s", text, s)
		}
		return nil
	})
}

// put sends PUT and returns the answer.
func put(t *testing.T, url string) (body string, status int) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := testutil.Operator.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text), response.StatusCode
}

func TestAdminRoutesExposeSettingsLogAndBundle(t *testing.T) {
	t.Parallel()
	const token = "a-token-that-nobody-may-see"
	dir := t.TempDir()
	tokenFile, configFile := filepath.Join(dir, "token"), filepath.Join(dir, "lookupd.toml")
	for path, text := range map[string]string{tokenFile: token, configFile: "tombstone_lifetime = 1500\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cfg := loopbackOptions(t, dir+"/data", "-config="+configFile, "-admin-token-file="+tokenFile, "-log-level=WARN")
	var logged syncBuffer
	d := newHostDaemon(t, cfg, logging.New(&logged, cfg))
	if err := d.start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	})
	base := "http://" + d.http.Addr().String()

	origins := func() map[string]string {
		body, status := get(t, base+"/v1/config")
		var c api.Settings
		if err := json.Unmarshal([]byte(body), &c); err != nil || status != http.StatusOK || c.SeenBy != "solo" {
			t.Fatal(status, err, body)
		}
		found := map[string]string{}
		for _, s := range c.Settings {
			found[s.Name] = s.Value + ", " + s.Origin
		}
		return found
	}
	found := origins()
	for name, want := range map[string]string{
		"node-name": "solo, flag", "tombstone-lifetime": "1.5s, file " + configFile, "on-no-quorum": "error, default",
		"admin-token-file": tokenFile + ", flag", "log-level": "WARN, flag", "join": ", default",
		"max-registrations": "2000000, default",
	} {
		if found[name] != want {
			t.Errorf("%s: %q, want %q", name, found[name], want)
		}
	}

	if body, status := put(t, base+"/v1/log-level?level=debug"); status != http.StatusOK ||
		!strings.Contains(body, `{"level":"debug","before":"warn"}`) {
		t.Fatal(status, body)
	}
	if got := origins()["log-level"]; got != "debug, PUT /v1/log-level" {
		t.Error(got)
	}
	// Derived loggers, such as Raft's, follow the new level too.
	d.log.With("component", "raft").Debug("seen from now on")
	if body, status := put(t, base+"/v1/log-level?level=error"); status != http.StatusOK {
		t.Fatal(status, body)
	}
	d.log.With("component", "raft").Warn("not seen any more")
	if body, status := put(t, base+"/v1/log-level?level=chatty"); status != http.StatusBadRequest {
		t.Error(status, body)
	}
	for line, want := range map[string]bool{
		"from=warn to=debug by=\"local 127.0.0.1:": true, "from=debug to=error by=\"local 127.0.0.1:": true,
		"seen from now on": true, "not seen any more": false,
		"uri=\"/v1/log-level?level=debug\"": true,
	} {
		if strings.Contains(logged.String(), line) != want {
			t.Errorf("%q in the log: %t, want %t\n%s", line, !want, want, logged.String())
		}
	}
	if body, _ := get(t, base+"/v1/logs?lines=10000"); body != logged.String() {
		t.Errorf("the kept lines are not those that were written: %s", body)
	}
	bundle, status := get(t, base+"/v1/bundle")
	if status != http.StatusOK || len(bundle) < 1000 || strings.Contains(bundle, token) {
		t.Error(status, len(bundle))
	}
}

func TestLibrariesFollowLogLevelChanges(t *testing.T) {
	var logged syncBuffer
	cfg := loopbackOptions(t, t.TempDir()+"/data")
	d := newHostDaemon(t, cfg, logging.New(&logged, cfg))
	if _, err := d.log.SetLogLevel("debug", "test"); err != nil {
		t.Fatal(err)
	}
	if _, err := d.log.SetLogLevel("error", "test"); err != nil {
		t.Fatal(err)
	}
	if err := d.start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	quiet := logged.String()
	if _, err := d.log.SetLogLevel("debug", "test"); err != nil {
		t.Fatal(err)
	}
	logged.waitFor(t, "component=raft")
	if strings.Contains(quiet, "component=") {
		t.Errorf("the libraries spoke at error: %s", fmt.Sprintf("%.2000s", quiet))
	}
}

func TestEachLogFormatIsWrittenAndBuffered(t *testing.T) {
	t.Parallel()
	for format, want := range map[string]string{
		"nsq":  "[lookupd] 20",
		"text": `level=INFO msg="nsqd connected to this peer" producer=n1:4150` + "\n",
		"json": `"level":"INFO","msg":"nsqd connected to this peer","producer":"n1:4150"}` + "\n",
	} {
		var logged bytes.Buffer
		j := logging.New(&logged, loopbackOptions(t, t.TempDir()+"/data", "-log-format="+format, "-log-level=info"))
		j.Debug("not this")
		j.Info("nsqd connected to this peer", "producer", "n1:4150")
		if !strings.Contains(logged.String(), want) || strings.Count(logged.String(), "\n") != 1 {
			t.Errorf("%s: %s", format, logged.String())
		}
		if lines, _ := j.Log().Last(9); len(lines) != 1 || lines[0] != logged.String() {
			t.Errorf("%s: %q is kept", format, lines)
		}
		if _, err := j.SetLogLevel("fatal", "test"); err != nil {
			t.Fatal(err)
		}
		j.Error("not seen")
		if strings.Contains(logged.String(), "not seen") {
			t.Errorf("%s: the level is not obeyed", format)
		}
	}
	var stderr bytes.Buffer
	if code := run([]string{"-log-format=xml", "-check-config"}, nil, io.Discard, &stderr); code != exitConfig ||
		!strings.Contains(stderr.String(), `invalid value "xml"; use nsq, text, json`) {
		t.Errorf("exit code %d: %s", code, stderr.String())
	}
}

func TestStatusReportsLowDiskAndNoQuorumMode(t *testing.T) {
	t.Parallel()
	d, err := startDaemon(t, loopbackOptions(t, t.TempDir()+"/data", "-min-free-disk=999999GiB", "-on-no-quorum=stale"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	const degraded = "Degraded. 1 of 1 peers up; one more failure stops the cluster. The disk of"
	if f := awaitCheck(t, d, degraded).Findings[0]; f.Rule != "disk" || f.Level != api.LevelCrit {
		t.Errorf("most severe finding: %+v", f)
	}
	if body, _ := getPath(t, d, "/v1/status"); !strings.Contains(body, `"serving":true,"on_no_quorum":"stale"`) {
		t.Error(body)
	}
}
