package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// notRun are the command blocks of documents that no test can run, by page and a part of the
// block, with the reason. deploy.TestDocumentedCommandsExist checks their flags.
var notRun = map[string]map[string]string{
	"docs/networks.md": {"docker network inspect": "needs Docker: TestCompose runs it"},
	"docs/install.md": {
		"make build deb":    "builds a package",
		"scp dist":          "needs other hosts",
		"dpkg -i":           "needs a released package and systemd",
		"LOOKUPD_BOOTSTRAP": "is a file with settings",
		"LOOKUPD_TCP_":      "is a file with settings",
		"systemctl enable":  "needs systemd",
		"nsqd --lookupd":    "these run until they are stopped",
	},
	"docs/install-other.md": {
		"docker compose":      "needs Docker: TestCompose starts the peers, and make image-test runs the backup",
		"make build dist":     "builds all that a release has",
		"install bin/lookupd": "needs the tar.gz: deploy.TestInstallFromTheArchive runs it",
		"lookupd -data-path":  "needs three hosts",
		"userdel lookupd":     "needs the user that a package creates",
	},
	"docs/kubernetes.md": {"kubectl": "needs Kubernetes", "offline.sh": "needs Kubernetes", "helm": "needs Helm"},
	"docs/upgrade.md":    {"apt install": "needs a package and systemd", "dpkg -i": "needs a package and systemd"},
	"docs/security.md":   {"-g lookupd": "needs the group that a package creates"},
	"docs/backup.md":     {"lookupd-backup": "needs systemd: deploy/package/test.sh runs it"},
	"docs/production.md": {"lookupd-backup": "needs systemd: deploy/package/test.sh runs it"},
}

// example is a command block of a document, with the output that is shown below it.
type example struct{ commands, output string }

var examples = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$(?:\n\n```text\n(.*?)^```$)?")

func examplesOf(t *testing.T, path string) (all []example) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", path))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range examples.FindAllStringSubmatch(string(text), -1) {
		all = append(all, example{m[1], m[2]})
	}
	return all
}

// hosts are the names that the documents use.
const hosts = `127.0.0.1 localhost host1 lookup1 nsqd1 lookupd
127.0.0.2 host2 lookup2
127.0.0.3 host3 lookup3
127.0.0.4 host4
127.0.0.5 old1
127.0.0.6 old2
`

// documentWorld is where the commands of a page run: on host1, whose cluster also has host2 and host3,
// and an nsqd. It has mounts of its own, so /var/lib and /etc are not this machine's.
type documentWorld struct {
	*world
	cluster *supervisor.Cluster
	newPeer *supervisor.Peer // newPeer is the one that "systemctl enable" starts.
	files   string
}

func (n *network) documentWorld(t *testing.T) *documentWorld {
	t.Helper()
	w := &documentWorld{world: newWorld(t), files: t.TempDir()}
	mount := func(args ...string) {
		t.Helper()
		if out, err := exec.Command("mount", args...).CombinedOutput(); err != nil {
			t.Fatalf("mount %v: %v %s", args, err, out)
		}
	}
	for _, dir := range []string{"/srv", "/mnt", "/var/lib"} {
		mount("-t", "tmpfs", "none", dir)
	}
	upper, work := filepath.Join("/mnt", "upper"), filepath.Join("/mnt", "work")
	if err := errors.Join(os.Mkdir(upper, 0o755), os.Mkdir(work, 0o755)); err != nil {
		t.Fatal(err)
	}
	mount("-t", "overlay", "overlay", "-o", "lowerdir=/etc,upperdir="+upper+",workdir="+work, "/etc")
	if err := errors.Join(
		os.WriteFile("/etc/hosts", []byte(hosts), 0o644), os.MkdirAll("/etc/lookupd", 0o750),
		os.Symlink("/var/lib/host1", "/var/lib/lookupd"),
	); err != nil {
		t.Fatal(err)
	}
	return w
}

// peer returns a peer that has the usual ports of 127.0.0.number, and that clients reach at host.
func (w *documentWorld) peer(host string, number int) *supervisor.Peer {
	name := fmt.Sprint("host", number)
	return w.NewPeer(supervisor.PeerConfig{
		Name: name, Path: binaries.lookupd, Dir: "/var/lib", Log: filepath.Join(w.dir, name+".log"),
		Ports: supervisor.PeerPorts{TCP: 4160, HTTP: 4161, Peer: 4162, Gossip: 4163},
		Host:  fmt.Sprint(host, number), PeerHost: fmt.Sprint("127.0.0.", number),
		Join: []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}, Expect: 3,
	})
}

// startPeers runs three peers on the hosts whose names are host followed by 1, 2 and 3.
func (w *documentWorld) startPeers(host string) {
	w.t.Helper()
	w.cluster = &supervisor.Cluster{}
	for i := range 3 {
		w.cluster.Peers = append(w.cluster.Peers, w.peer(host, i+1))
	}
	w.startCluster(w.cluster)
}

// startNSQAdminAt4171 runs an nsqadmin at its usual port.
func (w *documentWorld) startNSQAdminAt4171(lookupds ...string) {
	w.t.Helper()
	w.world.start(w.NewNSQAdmin(supervisor.NSQAdminConfig{
		Name: "nsqadmin", Path: binaries.nsqadmin, Dir: w.dir, Port: 4171, Lookupds: lookupds,
	}))
}

// start runs the peers and the nsqd at their usual ports.
func (w *documentWorld) start() {
	w.t.Helper()
	w.startPeers("127.0.0.")
	w.newPeer = w.peer("127.0.0.", 4)
	nsqd := w.startNSQD(supervisor.NSQDConfig{Name: "nsqd1", Host: "nsqd1", Ports: supervisor.NSQPorts{TCP: 4150, HTTP: 4151}, Lookupds: w.cluster.TCPAddresses()})
	if status, answer := post(w.t.(*testing.T), nsqd.url("/topic/create?topic=orders"), "", ""); status != 200 {
		w.t.Fatal(answer)
	}
	w.awaitLookup("lookup2", "nsqd1")
}

// awaitLookup waits until the host's lookup of the topic orders contains all of the parts.
func (w *documentWorld) awaitLookup(host string, parts ...string) {
	w.t.Helper()
	const relistTimeout = 30 * time.Second // what topics.md allows after a deletion
	t := w.t.(*testing.T)
	must(t, supervisor.Poll(within(t, relistTimeout+patience), func(ctx context.Context) error {
		status, body, err := supervisor.Get(ctx, "http://"+host+":4161/lookup?topic=orders")
		for _, part := range parts {
			if err == nil && !strings.Contains(string(body), part) {
				err = fmt.Errorf("no %s in %d %s", part, status, body)
			}
		}
		return err
	}))
}

// systemd does for host1 what systemctl does for the service, as there is no systemd here.
// The pages enable the service only to start a new peer.
func (w *documentWorld) systemd() (stop func()) {
	server := &http.Server{Addr: "127.0.0.1:1", ReadHeaderTimeout: patience, Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		peer := w.cluster.Peers[0]
		if r.URL.Path == "/enable" {
			peer = w.newPeer
		}
		var err error
		if r.URL.Path != "/start" && peer.Running() {
			err = peer.Stop(patience)
		}
		if r.URL.Path != "/stop" {
			err = errors.Join(err, peer.Start(), peer.WaitReady(r.Context()))
		}
		if err != nil {
			http.Error(rw, err.Error(), http.StatusInternalServerError)
		}
	})}
	go func() { _ = server.ListenAndServe() }()
	return func() { _ = server.Close() }
}

// beforeCommands are shell functions for what is not here: somebody who answers questions, systemd and its log, and a
// sudo that finds lookupctl. The test runs as root.
// The pages tell operators to repeat status until the cluster is healthy, and check may warn.
const beforeCommands = `lookupctl() {
  case " $* " in
  *" status "*) for i in $(seq 200); do command lookupctl "$@" >out && { cat out; return; }; sleep 0.3; done
    cat out; return 1;;
  *" check "*) command lookupctl "$@" || [ $? -eq 1 ];;
  *) command lookupctl --yes "$@" 2>&1;;
  esac
}
curl() { command curl -fsS -m 60 "$@"; }
systemctl() { command curl -fsS -m 120 "http://127.0.0.1:1/$1"; }
sudo() { "$@"; }
journalctl() { cat "$LOGS"/host1.log; }
`

func (w *documentWorld) run(e example) error {
	cmd := exec.CommandContext(within(w.t, 5*patience), "bash", "-euo", "pipefail", "-c", beforeCommands+e.commands)
	cmd.Dir = w.files
	cmd.Env = append(os.Environ(), "PATH="+searchPath(w.t), "LOGS="+w.dir, "LOOKUPD_ADDR=127.0.0.1:4161")
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	w.t.Logf("%s%s", e.commands, out)
	if got, want := masked(string(out)), masked(e.output); err == nil && e.output != "" && !abridges(want, got) {
		err = fmt.Errorf("it printed\n%s\nthe document shows\n%s", got, want)
	}
	return err
}

// abridges reports whether a document's text is the output, where "..." stands for any part of it.
func abridges(text, output string) bool {
	pattern := strings.ReplaceAll(regexp.QuoteMeta(" "+text+" "), ` \.\.\.`, `( .*)?`)
	return regexp.MustCompile("^" + pattern + "$").MatchString(" " + output + " ")
}

var varies = regexp.MustCompile(`\b([0-9a-f]{32}|[0-9a-f]{8})\b|[0-9]+(\.[0-9]+)?(ms|s)?|leader [a-c]\b`)

// masked replaces ids, numbers, times and the leader, and the spaces that follow from them.
// It also gives the peers' addresses the names that they have in hosts.
func masked(text string) string {
	text = strings.ReplaceAll(text, "127.0.0.", "host")
	return strings.Join(strings.Fields(varies.ReplaceAllString(text, "N")), " ")
}

// TestDocuments runs the commands of the documents, page by page and in order.
func TestDocuments(t *testing.T) {
	besideSerialTests(t, func(t *testing.T, n *network) {
		w := n.documentWorld(t)
		w.start()
		defer w.systemd()()
		pages := []string{
			"docs/install.md", "docs/http-api.md", "docs/diagnosis.md", "docs/networks.md", "docs/monitoring.md",
			"docs/clients.md", "docs/security.md", "docs/kubernetes.md", "docs/upgrade.md", "docs/install-other.md",
		}
		runbooks, err := filepath.Glob("../../docs/runbooks/*.md")
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range runbooks {
			pages = append(pages, strings.TrimPrefix(path, "../../"))
		}
		// These pages restart peers, or take peers and topics away.
		pages = append(pages, "docs/production.md", "docs/peers.md", "docs/operations.md", "docs/drain.md",
			"docs/topics.md", "docs/backup.md", "docs/recovery.md")
		// This page creates channels that the other pages do not expect.
		pages = append(pages, "docs/channel-repair.md")
		covered := map[string]bool{"README.md": true, "docs/migrate.md": true} // They have their own tests.
		for _, page := range pages {
			covered[page] = true
			w.runPage(page)
		}
		all, err := filepath.Glob("../../docs/*.md")
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range all {
			if page := strings.TrimPrefix(path, "../../"); !covered[page] && len(examplesOf(t, page)) > 0 {
				t.Errorf("nobody runs the commands of %s", page)
			}
		}
	})
}

// leadFromHost1 makes host1 the leader, because the removal of a leader prints more than the pages show.
func (w *documentWorld) leadFromHost1() error {
	return w.run(example{commands: "lookupctl leader transfer host1"})
}

func (w *documentWorld) runPage(page string) {
	t := w.t.(*testing.T)
	before := map[string]func() error{
		"openssl req":               func() error { return w.run(example{commands: "cp secrets/ca.pem secrets/ca-key.pem ."}) },
		"-in /etc/lookupd/peer.pem": func() error { return w.run(example{commands: "cp secrets/peer.pem /etc/lookupd"}) },
		"./bin/lookupctl": func() error {
			return w.run(example{commands: `mkdir bin && ln -s "$(type -P lookupctl)" bin`})
		},
		"peer remove host2": w.leadFromHost1,
		"nsqd set-lookupds": func() error {
			if page != "docs/peers.md" {
				return nil
			}
			removed := w.cluster.Peers[1]
			w.cluster.Peers[1] = w.newPeer
			return removed.Stop(patience)
		},
		"peer remove host3": func() error { // host3 loses its disk.
			w.newPeer = w.cluster.Peers[2]
			return errors.Join(w.leadFromHost1(), w.newPeer.Kill(), os.RemoveAll(w.newPeer.DataPath()))
		},
		"4171/config": func() error {
			w.startNSQAdminAt4171("host1:4161", "host2:4161")
			return nil
		},
		"billing archive --everywhere": func() error { // drain.md ends with a drained nsqd.
			return w.run(example{commands: "lookupctl nsqd undrain nsqd1:4150"})
		},
		"prune test_": func() error {
			return w.run(example{commands: `curl -X POST 'http://nsqd1:4151/topic/create?topic=test_1'
until lookupctl lookup test_1 | grep nsqd1; do sleep 0.1; done
curl -X POST 'http://nsqd1:4151/topic/delete?topic=test_1'
until lookupctl prune test_ --dry-run | grep test_1; do sleep 0.1; done`})
		},
		"lookupctl topic create orders": func() error { // The section before has deleted the topic on the nsqd too.
			err := w.run(example{commands: "lookupctl channel create orders billing archive --everywhere"})
			w.awaitLookup("host1", "nsqd1", "billing", "archive")
			return errors.Join(err, w.run(example{commands: "lookupctl topic delete orders"}))
		},
		"lookupctl lookup orders\n": func() error {
			if page == "docs/topics.md" {
				w.awaitLookup("host1", "nsqd1", "billing", "archive")
			}
			return nil
		},
		"channel create orders billing\n": func() error {
			return w.run(example{commands: "lookupctl channel delete orders billing"})
		},
		"lookupd.snap --dry-run": func() error {
			return w.run(example{commands: "lookupctl topic delete orders"})
		},
		"systemctl enable": func() error {
			if page != "docs/recovery.md" {
				return nil
			}
			// Two new hosts replace the lost ones. The page's command starts the second.
			w.newPeer = w.peer("127.0.0.", 8)
			return w.peer("127.0.0.", 7).Start()
		},
		"recover plan": func() error { // the others are lost, but for their disks
			return errors.Join(w.cluster.Peers[1].Kill(), w.cluster.Peers[2].Kill(), os.MkdirAll("/mnt/host2", 0o700), os.MkdirAll("/mnt/host3", 0o700),
				os.Symlink("/var/lib/host4", "/mnt/host2/lookupd"), os.Symlink("/var/lib/host3", "/mnt/host3/lookupd"))
		},
	}
	reasons := maps.Clone(notRun[page])
	for _, e := range examplesOf(t, page) {
		at := slices.IndexFunc(slices.Collect(maps.Keys(notRun[page])), func(part string) bool { return strings.Contains(e.commands, part) })
		if at >= 0 {
			maps.DeleteFunc(reasons, func(part, _ string) bool { return strings.Contains(e.commands, part) })
			continue
		}
		for part, do := range before {
			if strings.Contains(e.commands, part) {
				if err := do(); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := w.run(e); err != nil {
			t.Errorf("%s: %s%v", page, e.commands, err)
		}
	}
	for part := range reasons {
		t.Errorf("%s has no command with %q any more", page, part)
	}
}

// TestREADME does what the README says first: build, run, take the tour, and install.
func TestREADME(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T, _ *network) {
		root, err := filepath.Abs("../..")
		if err != nil {
			t.Fatal(err)
		}
		t.Setenv("GIT_CONFIG_COUNT", "1") // the repository is here, not at GitHub
		t.Setenv("GIT_CONFIG_KEY_0", "url."+root+".insteadOf")
		t.Setenv("GIT_CONFIG_VALUE_0", "https://github.com/lookupd/lookupd")
		t.Setenv("TMPDIR", t.TempDir()) // where dev commands find each other
		w := &documentWorld{world: newWorld(t), files: t.TempDir()}
		t.Setenv("GOBIN", t.TempDir())
		try := examplesOf(t, "README.md")[:5]
		dev := w.NewProcess(supervisor.Spec{
			Name: "dev", Path: "/bin/bash", Args: []string{"-euc", strings.Replace(try[0].commands, "make dev", "exec make dev", 1)},
			Dir: w.files, Log: filepath.Join(w.dir, "dev.log"),
		})
		if err := dev.Start(); err != nil {
			t.Fatal(err)
		}
		// After a failure, killing make would leave the cluster running.
		t.Cleanup(func() { _ = dev.Stop(patience) })
		must(t, supervisor.Poll(within(t, 5*patience), func(context.Context) error { // it builds first
			out, err := os.ReadFile(dev.LogPath())
			if err == nil && !strings.Contains(string(out), "Logs and data:") {
				err = errors.New(string(out))
			}
			return err
		}))
		w.files = filepath.Join(w.files, "lookupd")
		try[4].commands = strings.Replace(try[4].commands, "make test", "", 1) // would start this test
		for _, e := range try[1:] {
			if strings.Contains(e.commands, "dev kill a") { // a leads, unless the machine was busy
				must(t, w.run(example{commands: "lookupctl leader transfer a"}))
				// The comparison with the README ignores numbers.
				e.commands = strings.TrimSpace(e.commands) + " | tee out; grep -q 'Missing: 0' out\n"
			}
			if err := w.run(e); err != nil {
				t.Error(err)
			}
		}
		// The tour has killed a. With -on-no-quorum=stale, the last peer serves lookups on its own.
		killed := example{commands: "./bin/lookupctl dev kill c | grep 'lookups return the last known nsqds'\n"}
		must(t, w.run(killed))
		eventually(t, func(context.Context) error { return statusIs(t, "127.0.0.1:4261", exitNoQuorum, "No quorum") })
		if body := mustGet(t, "http://127.0.0.1:4261/lookup?topic=orders"); !strings.Contains(body, `"tcp_port":4150`) {
			t.Errorf("the last peer does not return the nsqd: %s", body)
		}
		if err := dev.Stop(patience); err != nil {
			t.Error(err)
		}
		if supervisor.WantOK(t.Context(), "http://127.0.0.1:4261/ping") == nil {
			t.Error("make dev has exited, but its peers still run")
		}
	})
}
