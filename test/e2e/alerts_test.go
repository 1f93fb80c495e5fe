package e2e_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

const alertRules = "../../deploy/prometheus/alerts.yml"

// metrics are the values of series, as Prometheus has them.
type metrics map[string]float64

// incident is what a scrape shows before and after an event.
type incident struct {
	before, after metrics
	goesOn        bool // counters go on to grow as they did in between
}

// incidents are those of all alerts, which happen side by side.
type incidents struct {
	used *regexp.Regexp // metrics in alertRules
	mu   sync.Mutex
	by   map[string]incident
}

func (i *incidents) add(alert string, happened incident) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.by[alert] = happened
}

// alertDeadlines is how soon after its event each alert must fire.
var alertDeadlines = map[string]time.Duration{
	"BackupOld":           32 * time.Hour,
	"CertificateEnds":     11 * time.Minute,
	"ClientsRefused":      6 * time.Minute,
	"DeclaredPending":     2 * time.Minute,
	"DiskLow":             2 * time.Minute,
	"FileUnusable":        2 * time.Minute,
	"LeaderChanges":       time.Minute,
	"LimitNear":           2 * time.Minute,
	"LogSyncSlow":         10 * time.Minute,
	"NSQDMissing":         4 * time.Minute,
	"NSQDWithoutChannels": 2 * time.Minute,
	"NoQuorum":            time.Minute,
	"OrphansHeld":         3 * time.Minute,
	"PeerDown":            3 * time.Minute,
	"PeerLag":             3 * time.Minute,
	"SeparateClusters":    3 * time.Minute,
	"StateDiffers":        time.Minute,
	"ToleranceZero":       6 * time.Minute,
	"TopicLeftPaused":     2 * time.Minute,
	"TopicWithoutNSQD":    3 * time.Minute,
}

// TestEachAlertFires makes the event of each alert happen once. With the metrics of that moment, Prometheus must raise
// the alert by its deadline.
func TestEachAlertFires(t *testing.T) {
	t.Parallel()
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		testutil.SkipMissing(t, "promtool")
	}
	rules, err := os.ReadFile(alertRules)
	must(t, err)
	names := regexp.MustCompile(`lookupd_\w+`).FindAllString(string(rules), -1)
	all := &incidents{by: map[string]incident{}, used: regexp.MustCompile(`(?m)^(` + strings.Join(names, "|") + `)(?:\{(.*)\})? (\S+)$`)}
	t.Run("events", func(t *testing.T) {
		for name, happens := range map[string]func(*testing.T, *world, *incidents){
			"PeerDown": losePeers, "CertificateEnds": neglectPeer, "SeparateClusters": separateClusters, "StateDiffers": differ,
			"LogSyncSlow": slowDisk, "PeerLag": lag, "TopicWithoutNSQD": loseNSQD, "NSQDMissing": restartNSQD, "NSQDWithoutChannels": hideHTTP,
			"TopicLeftPaused": refuseUnpause, "ClientsRefused": refuseConsumer,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				defer func() {
					if t.Skipped() {
						all.add(name, incident{})
					}
				}()
				happens(t, newWorld(t), all)
			})
		}
	})
	for _, rule := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(string(rules), -1) {
		if alertDeadlines[rule[1]] == 0 {
			t.Errorf("alertDeadlines lacks %s", rule[1])
		}
	}
	for alert, within := range alertDeadlines {
		t.Run(alert, func(t *testing.T) {
			happened, known := all.by[alert]
			if !known {
				t.Fatal("its event does not happen in this test")
			} else if happened.after == nil {
				testutil.SkipMissing(t, "the incident that triggers this alert was skipped")
			}
			before := 3 * scrapeEvery(within) // the last scrape before the event
			fires := func(at time.Duration, value string) string {
				return fmt.Sprintf("      - {expr: 'group by (alertname) (ALERTS{alertstate=\"firing\", alertname=%q})', eval_time: %v, exp_samples: [%s]}\n", alert, at, value)
			}
			must(t, testRules(t, promtool, happened, within,
				fires(before, "")+fires(before+within, fmt.Sprintf(`{labels: '{alertname=%q}', value: 1}`, alert))))
		})
	}
	t.Run("healthy", func(t *testing.T) {
		healthy := all.by["PeerDown"].before
		must(t, testRules(t, promtool, incident{before: healthy, after: healthy}, time.Hour,
			"      - {expr: 'ALERTS{alertstate=\"firing\"}', eval_time: 1h, exp_samples: []}\n"))
	})
}

// scrapeEvery is what prometheus.yml has, or more for an alert that takes a day.
func scrapeEvery(long time.Duration) time.Duration { return max(15*time.Second, long/100) }

// testRules gives Prometheus four scrapes from before the event, and those after it for so long.
func testRules(t *testing.T, promtool string, happened incident, long time.Duration, tests string) error {
	t.Helper()
	path, err := filepath.Abs(alertRules)
	must(t, err)
	every := scrapeEvery(long)
	text := fmt.Sprintf("rule_files: [%s]\nevaluation_interval: %v\ntests:\n  - interval: %v\n    input_series:\n", path, every, every)
	series := slices.Concat(slices.Collect(maps.Keys(happened.before)), slices.Collect(maps.Keys(happened.after)))
	slices.Sort(series)
	for _, series := range slices.Compact(series) {
		was, known := happened.before[series]
		is, stays := happened.after[series]
		values, step := "_x4", 0.0
		if known {
			values = fmt.Sprintf("%vx3", was)
		}
		if happened.goesOn && strings.Contains(series, "_seconds_") {
			step = is - was
		}
		if stays {
			values += fmt.Sprintf(" %v+%vx%d", is, step, long/every)
		} else {
			values += " stale"
		}
		text += fmt.Sprintf("      - {series: '%s', values: '%s'}\n", series, values)
	}
	file := filepath.Join(t.TempDir(), "test.yml")
	must(t, os.WriteFile(file, []byte(text+"    promql_expr_test:\n"+tests), 0o600))
	out, err := exec.CommandContext(within(t, patience), promtool, "test", "rules", file).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s\n%s", err, out, text)
	}
	return nil
}

// scrape waits until each peer that runs shows lines like these, and returns what the rules use.
func (i *incidents) scrape(t *testing.T, peers []*supervisor.Peer, lines ...string) metrics {
	t.Helper()
	var found metrics
	eventually(t, func(ctx context.Context) error {
		found = metrics{}
		for _, p := range peers {
			up := 0.0
			if p.Running() {
				up = 1
				status, body, err := supervisor.Get(ctx, p.URL("/metrics"))
				if err != nil || status != http.StatusOK {
					return fmt.Errorf("metrics of %s: %d %w", p.Name(), status, err)
				}
				for _, line := range lines {
					if !regexp.MustCompile("(?m)^" + line + "$").Match(body) {
						return fmt.Errorf("%s does not show %s", p.Name(), line)
					}
				}
				for _, m := range i.used.FindAllStringSubmatch(string(body), -1) {
					value, err := strconv.ParseFloat(m[3], 64)
					if err != nil {
						return err
					}
					if strings.HasSuffix(m[1], "_timestamp_seconds") { // the clock of a test begins at 0
						value -= float64(time.Now().Unix())
					}
					found[fmt.Sprintf("%s{job=\"lookupd\", instance=%q, %s}", m[1], p.Name(), m[2])] = value
				}
			}
			found[fmt.Sprintf("up{job=\"lookupd\", instance=%q}", p.Name())] = up
		}
		return nil
	})
	return found
}

// losePeers has the leader change, and then loses one peer after another, with an nsqd on each.
func losePeers(t *testing.T, w *world, all *incidents) {
	c := w.cluster(3)
	saveBackup(t, w, c.Peers[0])
	before := all.scrape(t, c.Peers, "lookupd_failure_tolerance 1")
	changes := func() float64 { return metric(t, c.Peers[0], "lookupd_raft_leader_changes_total") }
	first := changes()
	eventually(t, func(context.Context) error { // a busy peer refuses to take over, or misses who led for a moment
		printed, code := lookupctl(t, nil, "-y", "-a", leader(t, c).HTTPAddress(), "leader", "transfer")
		if seen := changes() - first; seen < 5 {
			return fmt.Errorf("%v changes: %d %s", seen, code, printed)
		}
		return nil
	})
	all.add("LeaderChanges", incident{before: before, after: all.scrape(t, c.Peers)})

	lost := follower(t, c)
	fakeNSQD(t, lost.TCPAddress(), "n1.example")
	waitSession(t, lost, fakeID("n1.example"), "open", lost) // IDENTIFY may return before its commit.
	must(t, lost.Kill())
	one := incident{before: before, after: all.scrape(t, c.Peers, `lookupd_peer_up{peer="`+lost.Name()+`"} 0`, "lookupd_failure_tolerance 0", "lookupd_orphans 1")}
	for _, alert := range []string{"PeerDown", "ToleranceZero", "OrphansHeld"} {
		all.add(alert, one)
	}

	must(t, leader(t, c).Kill())
	conn := fakeNSQD(t, c.Running()[0].TCPAddress(), "n2.example")
	if answer, err := conn.call("REGISTER t\n"); err != nil || !strings.HasPrefix(answer, "E_UNAVAILABLE") {
		t.Fatalf("%q %v", answer, err)
	}
	two := incident{before: before, after: all.scrape(t, c.Peers,
		"lookupd_raft_has_leader 0", "lookupd_serving 0", "lookupd_declared_pending [1-9]")}
	all.add("NoQuorum", two)
	all.add("DeclaredPending", two)
}

// neglectPeer lets a certificate expire, and the disk and a limit fill up. Then a wrong certificate
// takes its place, and after one backup there is no other.
func neglectPeer(t *testing.T, w *world, all *incidents) {
	authority := secretstest.NewAuthority(t)
	files := secretstest.Write(t, w.dir, authority.Issue(t, secretstest.Valid(-time.Hour, 5*24*time.Hour)), secretstest.PEM(authority))
	p := w.NewPeer(supervisor.PeerConfig{Name: "a", Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1)[0], Args: []string{
		"-peer-tls-cert=" + files.Certificate, "-peer-tls-key=" + files.Key, "-peer-tls-root-ca-file=" + files.Authorities,
		"-min-free-disk=1000000GiB", "-max-connections=1",
	}})
	w.start(p)
	fakeNSQD(t, p.TCPAddress(), "n1.example")
	after := all.scrape(t, []*supervisor.Peer{p}, "lookupd_disk_low 1", `lookupd_limit_used_ratio{limit="nsqd connections"} 1`)
	for _, alert := range []string{"DiskLow", "LimitNear", "CertificateEnds"} {
		all.add(alert, incident{after: after})
	}
	saveBackup(t, w, p)
	secretstest.Replace(t, files.Certificate, []byte("no certificate"))
	after = all.scrape(t, []*supervisor.Peer{p}, `lookupd_file_errors{setting="peer-tls-cert"} 1`)
	all.add("FileUnusable", incident{after: after})
	all.add("BackupOld", incident{after: after})
}

func saveBackup(t *testing.T, w *world, p *supervisor.Peer) {
	t.Helper()
	if printed, code := served(t, nil, "-a", p.HTTPAddress(), "snapshot", "save", filepath.Join(w.dir, "backup")); code != 0 {
		t.Fatal(code, printed)
	}
}

// separateClusters starts two peers before they know each other. Two clusters side by side are no
// event. Then it makes one of them, as the runbook says, and no topic is lost.
func separateClusters(t *testing.T, w *world, all *incidents) {
	both := ports(t, 2)
	var peers []*supervisor.Peer
	for i, name := range []string{"a", "b"} {
		peers = append(peers, w.NewPeer(supervisor.PeerConfig{Name: name, Path: binaries.lookupd, Dir: w.dir, Ports: both[i]}))
		w.start(peers[i])
		change(t, peers[i], "made-"+name)
	}
	before := all.scrape(t, peers, `lookupd_peers{suffrage="foreign"} 0`)
	for i, p := range peers {
		must(t, p.Stop(patience))
		peers[i] = w.NewPeer(supervisor.PeerConfig{
			Name: p.Name(), Path: binaries.lookupd, Dir: w.dir, Ports: both[i],
			Join: []string{peers[0].GossipAddress(), peers[1].GossipAddress()},
		})
		w.start(peers[i])
	}
	all.add("SeparateClusters", incident{before: before, after: all.scrape(t, peers, `lookupd_peers{suffrage="foreign"} 1`)})
	run := func(want int, p *supervisor.Peer, args ...string) string {
		t.Helper()
		printed, code := served(t, nil, append([]string{"-y", "-a", p.HTTPAddress()}, args...)...)
		if code != want {
			t.Errorf("lookupctl %v ends with %d: %s", args, code, printed)
		}
		return printed
	}
	a, b, backup := peers[0], peers[1], filepath.Join(w.dir, "backup")
	run(3, a, "status")
	run(2, a, "check")
	run(0, b, "snapshot", "save", backup)
	must(t, b.Stop(patience))
	run(0, b, "reset", b.DataPath())
	w.start(b)
	run(0, a, "snapshot", "restore", backup)
	for _, p := range peers {
		if topics := run(0, p, "topics", "-o", "name"); topics != "made-a\nmade-b\n" {
			t.Errorf("%s has the topics %q", p.Name(), topics)
		}
	}
	eventually(t, func(ctx context.Context) error { return says(ctx, a, "/v1/status", http.StatusOK, `"state":"healthy"`) })
}

// differ runs a peer whose hashes become wrong.
func differ(t *testing.T, w *world, all *incidents) {
	differs := filepath.Join(t.TempDir(), "differs")
	c := w.clusterWith(lab.ClusterConfig{
		Lookupd: slowLookupd(t), Peers: 2, Env: []string{hangsEnv + "=" + w.dir + "/never-"},
		Configure: func(p *supervisor.PeerConfig) error {
			if p.Name == "b" {
				p.Env = append(p.Env, differsEnv+"="+differs)
			}
			return nil
		},
	})
	must(t, os.WriteFile(differs, nil, 0o600))
	all.add("StateDiffers", incident{before: metrics{}, after: all.scrape(t, c.Peers, "lookupd_states_differ 1")})
}

func slowDisk(t *testing.T, w *world, all *incidents) {
	c := w.cluster(1)
	before := all.scrape(t, c.Peers)
	w.slowSyncs(t, c.Peers[0])
	for i := range 3 {
		change(t, c.Peers[0], fmt.Sprint("t", i))
	}
	all.add("LogSyncSlow", incident{before: before, after: all.scrape(t, c.Peers), goesOn: true})
}

// lag has a follower that applies nothing.
func lag(t *testing.T, w *world, all *incidents) {
	hangs := filepath.Join(t.TempDir(), "hangs-")
	c := w.NewCluster(supervisor.ClusterConfig{
		Path: slowLookupd(t), Dir: w.dir, Ports: ports(t, 3), Env: []string{hangsEnv + "=" + hangs},
		Args: []string{"-raft-timing=5"}, // a peer that hangs ends after 30 times that many seconds
	})
	w.startCluster(c)
	before := all.scrape(t, c.Peers)
	behind := follower(t, c)
	must(t, os.WriteFile(fmt.Sprint(hangs, behind.PID()), nil, 0o600))
	lead := leader(t, c)
	for i := range 300 {
		change(t, lead, fmt.Sprint("t", i))
	}
	all.add("PeerLag", incident{before: before, after: all.scrape(t, c.Peers, `lookupd_peer_lag_entries{peer="`+behind.Name()+`"} [3-9]\d\d`)})
}

// restartNSQD has an nsqd come back with the addresses of its configuration, which are old.
func restartNSQD(t *testing.T, w *world, all *incidents) {
	c := w.cluster(1)
	free, err := testutil.FreePorts(3)
	must(t, err)
	config := supervisor.NSQDConfig{Name: "nsqd", Ports: supervisor.NSQPorts{TCP: free[0], HTTP: free[1]}, Host: supervisor.Loopback, Lookupds: c.TCPAddresses()}
	config.Args = []string{fmt.Sprint("-broadcast-tcp-port=", free[2])} // Its /info has another port than its ID.
	d := w.startNSQD(config)
	before := all.scrape(t, c.Peers, `lookupd_producers{state="active"} 1`, "lookupd_nsqds_missing 0")
	must(t, d.Stop(patience))
	config.Lookupds = []string{supervisor.Address(free[0])}
	d = w.startNSQD(config)
	all.add("NSQDMissing", incident{before: before, after: all.scrape(t, c.Peers, "lookupd_nsqds_missing 1")})
	printed, code := lookupctl(t, nil, "-a", c.Peers[0].HTTPAddress(), "check")
	if code != 1 || !strings.Contains(printed, producerID(d.host, free[2])+" runs, but is registered at no peer") {
		t.Errorf("lookupctl check ends with %d: %s", code, printed)
	}

	// The finding ends when the nsqd is back, not at the next poll.
	must(t, d.Stop(patience))
	config.Lookupds = c.TCPAddresses()
	w.startNSQD(config)
	eventually(t, func(ctx context.Context) error {
		return says(ctx, c.Peers[0], "/nodes", http.StatusOK, fmt.Sprintf(`"tcp_port":%d`, free[2]))
	})
	if printed, _ = lookupctl(t, nil, "-a", c.Peers[0].HTTPAddress(), "check"); strings.Contains(printed, "runs, but") {
		t.Errorf("lookupctl check misses an nsqd that is registered: %s", printed)
	}
}

// loseNSQD kills the only nsqd of a topic.
func loseNSQD(t *testing.T, w *world, all *incidents) {
	c := w.cluster(1)
	d := w.nsqd("nsqd", c.TCPAddresses()...)
	d.publish(t, "orders", "x")
	showEverywhere(t, c.Peers, "orders", d.id()) // else nobody knows that it had an nsqd
	before := all.scrape(t, c.Peers, `lookupd_producers{state="active"} 1`, "lookupd_lost_topics 0")
	must(t, d.Kill())
	all.add("TopicWithoutNSQD", incident{before: before, after: all.scrape(t, c.Peers, "lookupd_lost_topics 1")})
}

// hideHTTP has a peer advertise an address at which nsqds do not reach its HTTP port.
func hideHTTP(t *testing.T, w *world, all *incidents) {
	p := w.NewPeer(supervisor.PeerConfig{Name: "a", Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1)[0], Args: []string{"-broadcast-address=127.0.0.9"}})
	w.start(p)
	peers := []*supervisor.Peer{p}
	d := w.nsqd("nsqd", p.TCPAddress())
	// A topic is new if it comes after the first PING: nsqd has declared by then what it had.
	before := all.scrape(t, peers, `lookupd_tcp_request_duration_seconds_count{command="PING"} [1-9]\d*`, "lookupd_nsqds_without_channels 0")
	d.publish(t, "orders", "hello")
	all.add("NSQDWithoutChannels", incident{before: before, after: all.scrape(t, peers, "lookupd_nsqds_without_channels 1")})
}

// refuseUnpause has a simulated nsqd accept the pause of a repair, and fail the requests that would undo it.
func refuseUnpause(t *testing.T, w *world, all *incidents) {
	var paused atomic.Bool
	nsqd := httptest.NewServer(http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/info":
			fmt.Fprint(response, `{"broadcast_address":"127.0.0.1","hostname":"nsqd","tcp_port":4150}`)
		case "/stats":
			fmt.Fprintf(response, `{"start_time":1,"topics":[{"topic_name":"orders","paused":%t,`+
				`"depth":0,"message_count":0,"channels":[]}]}`, paused.Load())
		case "/topic/pause":
			paused.Store(true)
		case "/topic/unpause":
			response.WriteHeader(http.StatusInternalServerError)
		}
	}))
	defer nsqd.Close()
	c := w.cluster(1, "-repair-channels", "-wait-for-commit=always")
	peer := c.Peers[0]
	printed, code := lookupctl(t, nil, "-a", peer.HTTPAddress(), "channel", "create", "orders", "billing")
	if code != 0 {
		t.Fatal(printed)
	}
	before := all.scrape(t, c.Peers, "lookupd_stuck_pauses 0")
	port := nsqd.Listener.Addr().(*net.TCPAddr).Port
	connect(t, peer, said{Address: "127.0.0.1", Hostname: "nsqd", TCPPort: 4150, HTTPPort: port, Version: "1.3.0"},
		"orders")
	all.add("TopicLeftPaused", incident{before: before, after: all.scrape(t, c.Peers, "lookupd_stuck_pauses 1")})
	eventually(t, func(ctx context.Context) error {
		f, err := checkFinding(ctx, t, peer, "pauses")
		if want := "curl -X POST '" + nsqd.URL + "/topic/unpause?topic=orders'"; err == nil && f.Command != want {
			err = fmt.Errorf("got %+v, want the command %s", f, want)
		}
		return err
	})
}
