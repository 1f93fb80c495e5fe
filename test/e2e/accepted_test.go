package e2e_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// TestWaitForCommit shows which response a real nsqd gets to REGISTER, and what check says about it.
func TestWaitForCommit(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		mode     string
		nsqd     nsqdVariant
		response string
	}{
		"auto":            {"auto", nsqdVariant{}, "ACCEPTED"},
		"always":          {"always", nsqdVariant{}, "OK"},
		"never, blocked":  {"never", nsqdVariant{blocked: true}, "ACCEPTED"},
		"TLS required":    {"auto", nsqdVariant{tlsRequired: true}, "ACCEPTED"},
		"mapped TCP port": {"auto", nsqdVariant{mapped: true}, "ACCEPTED"},
		"NSQ 1.2.0":       {"auto", nsqdVariant{version: "1.2.0"}, "ACCEPTED"},
		"NSQ 1.2.1":       {"auto", nsqdVariant{version: "1.2.1", mapped: true}, "ACCEPTED"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			peer := w.cluster(1, "-wait-for-commit="+test.mode).Peers[0]
			proxy := lab.NewV1Proxy(t, peer.TCPAddress(), nil)
			started := time.Now()
			id, createTopic := test.nsqd.start(t, w, proxy.Address)

			const wanted = 20
			var last string
			created := 0
			eventually(t, func(context.Context) error {
				for range wanted {
					created++
					last = fmt.Sprint("topic", created)
					createTopic(last)
				}
				showEverywhere(t, []*supervisor.Peer{peer}, last, id)
				if got := proxy.Count(test.response); got < wanted {
					return fmt.Errorf("nsqd got %s %d times, want at least %d", test.response, got, wanted)
				}
				return nil
			})
			if got := proxy.Count("ACCEPTED"); test.response == "OK" && got > 0 {
				t.Errorf("nsqd got ACCEPTED %d times", got)
			}
			eventually(t, func(ctx context.Context) error {
				var status api.Status
				if err := getJSON(ctx, peer, api.PathStatus, &status); err != nil {
					return err
				}
				var waited time.Duration
				for _, client := range slices.Concat(status.Peers[0].Unverified, status.Peers[0].Waiting) {
					waited += time.Duration(client.WaitedMS) * time.Millisecond
				}
				if age := time.Since(started); waited > age {
					t.Fatalf("status reports a wait of %v for an nsqd that started %v ago", waited, age)
				}
				if test.response == "ACCEPTED" && waited > 0 {
					t.Fatalf("status reports a wait of %v for an nsqd that never waits", waited)
				}
				// On a slow disk the commits take over a second, and then check must warn.
				level, subject := api.LevelOK, ""
				if waited >= time.Second {
					level, subject = api.LevelWarn, id
				}
				f, err := checkFinding(ctx, t, peer, "verified")
				if err == nil && (f.Level != level || f.Subject != subject) {
					err = fmt.Errorf("check reports %+v after a wait of %v, want level %s and subject %q",
						f, waited, level, subject)
				}
				return err
			})
		})
	}
}

// TestPeerRecognizesTheIdentifyOfRealNSQDs uses nsqds that the peer cannot reach, so only their IDENTIFY tells.
func TestPeerRecognizesTheIdentifyOfRealNSQDs(t *testing.T) {
	t.Parallel()
	const pingInterval = 15 * time.Second
	for name, version := range map[string]string{"current": "", "1.2.1": "1.2.1", "1.2.0": "1.2.0"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			c := w.cluster(1)
			peer := c.Peers[0]
			proxy := lab.NewV1Proxy(t, peer.TCPAddress(), nil)
			started := time.Now()
			id, createTopic := nsqdVariant{version: version, blocked: true}.start(t, w, proxy.Address)
			createTopic("orders")
			showEverywhere(t, c.Peers, "orders", id)
			testutil.Eventually(t, func() error {
				if ok := proxy.Count("OK"); ok > int(time.Since(started)/pingInterval) {
					t.Fatalf("nsqd got OK %d times, which is more often than it has sent PING", ok)
				}
				if accepted := proxy.Count("ACCEPTED"); accepted < 2 {
					return fmt.Errorf("nsqd got ACCEPTED %d times for two topics", accepted)
				}
				return nil
			})
			// The exit code is not 0 if any rule warns. A probe would report that lookupctl cannot reach the nsqd.
			w.mustShell("lookupctl -a " + peer.HTTPAddress() + " check --probe=false")

			must(t, fakeNSQD(t, peer.TCPAddress(), "script").commit(within(t, patience), "REGISTER orders\n"))
		})
	}
}

// checkFinding runs lookupctl check and returns the most severe finding of a rule.
func checkFinding(ctx context.Context, t testing.TB, p *supervisor.Peer, rule string) (api.Finding, error) {
	// The exit code is not 0 if any rule warns.
	out, runErr := exec.CommandContext(ctx, lookupctlPath(t),
		"-a", p.HTTPAddress(), "check", "--probe=false", "--format=json").Output()
	var check api.Check
	if err := json.Unmarshal(out, &check); err != nil {
		return api.Finding{}, fmt.Errorf("lookupctl check: %w: %w", runErr, err)
	}
	i := slices.IndexFunc(check.Findings, func(f api.Finding) bool { return f.Rule == rule })
	if i < 0 {
		return api.Finding{}, fmt.Errorf("no rule %s in %s", rule, out)
	}
	return check.Findings[i], nil
}

// nsqdVariant describes how an nsqd differs from the default.
type nsqdVariant struct {
	version     string // version is a directory in testdata/oldnsq.
	blocked     bool   // blocked makes nsqd listen for HTTP at an address that the peer does not know.
	mapped      bool   // mapped announces another TCP port than the one on which nsqd listens.
	tlsRequired bool
}

// start runs the nsqd, and returns the ID that it announces and a function that creates a topic on it.
func (v nsqdVariant) start(t *testing.T, w *world, lookupd string) (id string, createTopic func(string)) {
	t.Helper()
	free, err := testutil.FreePorts(4)
	must(t, err)
	tcpPort, httpPort, httpsPort, mappedPort := free[0], free[1], free[2], free[3]
	config := supervisor.NSQDConfig{
		Name: "nsqd", Path: binaries.nsqd, Dir: w.dir, Lookupds: []string{lookupd},
		Ports: supervisor.NSQPorts{TCP: tcpPort, HTTP: httpPort},
	}
	id, base := supervisor.Address(tcpPort), "http://"+supervisor.Address(httpPort)
	if v.version != "" {
		config.Path = buildOldNSQ(t, v.version, "nsqd")
	}
	if v.blocked {
		address := fmt.Sprint("127.0.0.2:", httpPort) // NSQ 1.2.0 has no -broadcast-http-port.
		config.Args, base = append(config.Args, "-http-address="+address), "http://"+address
	}
	if v.mapped {
		config.Args = append(config.Args, fmt.Sprint("-broadcast-tcp-port=", mappedPort))
		id = supervisor.Address(mappedPort)
	}
	if v.tlsRequired {
		dir := filepath.Join(w.dir, "tls")
		must(t, secrets.Create(dir, "nsq", secrets.Hosts{Names: []string{"localhost"}}, time.Now()))
		config.Args = append(config.Args, "-tls-required=true", "-https-address="+supervisor.Address(httpsPort),
			"-tls-cert="+filepath.Join(dir, "http.pem"), "-tls-key="+filepath.Join(dir, "http-key.pem"))
		base = "https://" + supervisor.Address(httpsPort)
	}
	process, err := w.NewNSQD(config)
	must(t, err)
	must(t, process.Start())

	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	t.Cleanup(client.CloseIdleConnections)
	create := func(topic string) error {
		response, err := client.Post(base+"/topic/create?topic="+topic, "", nil)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("create topic %s: %s", topic, response.Status)
		}
		return nil
	}
	testutil.Eventually(t, func() error { return create("first") }) // This waits for nsqd to listen.
	return id, func(topic string) { must(t, create(topic)) }
}
