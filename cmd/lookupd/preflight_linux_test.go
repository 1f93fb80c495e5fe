package main

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

// restartScene is a single peer that has a -config file and a snapshot, and runs for the second time.
type restartScene struct {
	*testPeer
	cluster    *testCluster
	configFile string
	// firstRun is a copy of the data directory from the peer's first run.
	firstRun string
}

func newRestartScene(t *testing.T, c *testCluster) restartScene {
	t.Helper()
	s := restartScene{cluster: c, configFile: writeFile(t, "")}
	s.testPeer = c.newPeer("a", "-config", s.configFile)
	startAll(s.testPeer)
	s.firstRun = s.copyDisk()
	s.createTopics("kept", 3)
	s.takeSnapshot()
	s.stop()
	s.start()
	s.awaitVoters(1)
	return s
}

func (s restartScene) configure(text string) {
	noError(s.t, os.WriteFile(s.configFile, []byte(text), 0o600))
}

func (s restartScene) path(name string) string { return filepath.Join(s.dataPath, name) }

func (s restartScene) write(name, text string) {
	noError(s.t, os.WriteFile(s.path(name), []byte(text), 0o600))
}

// replace gives a file of the data directory the content of the same file in another one, as rsync does.
func (s restartScene) replace(name, from string) {
	noError(s.t, os.Remove(s.path(name)))
	copyFile(s.t, filepath.Join(from, name), s.path(name))
}

// otherCluster returns the data directory of a cluster whose snapshot has a higher index.
func (s restartScene) otherCluster() string {
	other := s.cluster.newPeer("other")
	startAll(other)
	other.createTopics("other", 20)
	other.takeSnapshot()
	other.stop()
	return other.dataPath
}

// refusal is a way to make the next start of a running peer fail.
type refusal struct {
	name string
	// want is the error of that start. errSettings stands for any error of config.Parse.
	want  error
	spoil func(restartScene)
	// exits is true if the running peer exits, and false if it holds up a rolling restart.
	exits bool
	// isProcessWide is true if spoil affects other tests.
	isProcessWide bool
}

var refusals = []refusal{
	{name: "invalid setting", want: errSettings, spoil: func(s restartScene) { s.configure("raft_timing = 99") }},
	{name: "no -config", want: config.ErrFiles, spoil: func(s restartScene) { noError(s.t, os.Remove(s.configFile)) }},
	{name: "port in use", want: syscall.EADDRINUSE, spoil: func(s restartScene) {
		listener, err := s.Listen(s.t.Context(), net.ListenConfig{}, ":5161")
		noError(s.t, err)
		s.t.Cleanup(func() { noError(s.t, listener.Close()) })
		s.configure(`http_address = "0.0.0.0:5161"`)
	}},
	{name: "few open files", want: config.ErrFileLimit, isProcessWide: true, spoil: func(s restartScene) {
		var limit unix.Rlimit
		noError(s.t, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
		noError(s.t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 127, Max: limit.Max}))
		s.t.Cleanup(func() { noError(s.t, unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)) })
	}},
	{name: "no access", want: datadir.ErrNotWritable, isProcessWide: true, spoil: func(s restartScene) {
		s.stop()
		s.flags = nil // Another user could not read the -config file either.
		s.start()
		s.awaitVoters(1)
		noError(s.t, os.Chmod(s.path("raft/raft.db"), 0))
		if os.Geteuid() == 0 {
			const nobody = 65534
			noError(s.t, syscall.Setresuid(nobody, nobody, 0))
			s.t.Cleanup(func() { noError(s.t, syscall.Setresuid(0, 0, 0)) })
		}
	}},
	{name: "read-only", want: datadir.ErrReadOnly, spoil: func(s restartScene) {
		path := s.path("raft/snapshots")
		if err := unix.Mount(path, path, "", unix.MS_BIND, ""); err != nil {
			testutil.SkipMissing(s.t, "root, to mount a directory: "+err.Error())
		}
		s.t.Cleanup(func() { noError(s.t, unix.Unmount(path, unix.MNT_DETACH)) })
		noError(s.t, unix.Mount("", path, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	}},
	{name: "open to all", want: datadir.ErrOpenToOthers, spoil: func(s restartScene) {
		noError(s.t, os.Chmod(s.dataPath, 0o777))
	}},
	{name: "a file", want: datadir.ErrNotDirectory, spoil: func(s restartScene) {
		noError(s.t, os.Rename(s.dataPath, s.dataPath+".moved"))
		s.write("", "")
	}},
	{name: "a link", want: datadir.ErrSymlink, spoil: func(s restartScene) {
		noError(s.t, os.Rename(s.path("raft"), s.dataPath+".raft"))
		noError(s.t, os.Symlink(s.dataPath+".raft", s.path("raft")))
	}},
	{name: "another program's", want: datadir.ErrForeignFile, spoil: func(s restartScene) {
		noError(s.t, errors.Join(os.Rename(s.dataPath, s.dataPath+".moved"), os.Mkdir(s.dataPath, 0o700)))
		s.write("node.json", `{"name": "other"}`)
	}},
	{name: "peers.json", want: offline.ErrPeersFile, spoil: func(s restartScene) { s.write("raft/peers.json", "[]") }},
	{name: "old layout", want: store.OldLayoutError{}, spoil: func(s restartScene) {
		s.write("raft/raft.journal", "")
		s.write("node.json", "{}")
	}},
	{name: "newer format", want: store.ErrNewerFormat, spoil: func(s restartScene) {
		s.write("node.json", `{"format": 99}`)
	}},
	{name: "damaged identity", want: store.ErrDamaged, spoil: func(s restartScene) { s.write("node.json", "{") }},
	{name: "older identity", want: datadir.ErrIdentityOlder, spoil: func(s restartScene) {
		s.stop() // The log may be one start ahead.
		s.start()
		s.awaitVoters(1)
		s.replace("node.json", s.firstRun)
	}},
	{name: "no identity", want: datadir.ErrIdentityMissing, spoil: func(s restartScene) {
		noError(s.t, os.Remove(s.path("node.json"))) // Beside its own log, the peer would write that again.
		s.replace("raft/raft.db", s.firstRun)
	}},
	{name: "no log", want: datadir.ErrLogMissing, spoil: func(s restartScene) {
		noError(s.t, os.Remove(s.path("raft/raft.db")))
	}},
	{name: "older log", want: datadir.ErrLogOlder, spoil: func(s restartScene) {
		s.replace("raft/raft.db", s.firstRun)
	}},
	{name: "another log", want: datadir.ErrLogForeign, spoil: func(s restartScene) {
		s.replace("raft/raft.db", s.otherCluster())
	}},
	{name: "log overwritten in place", want: datadir.ErrLogOlder, exits: true, spoil: func(s restartScene) {
		output, err := exec.Command("dd", "conv=notrunc",
			"if="+s.firstRun+"/raft/raft.db", "of="+s.path("raft/raft.db")).CombinedOutput()
		if err != nil {
			s.t.Fatalf("%v: %s", err, output)
		}
	}},
	{name: "another snapshot", want: fsm.ErrForeignSnapshot, spoil: func(s restartScene) {
		snapshots, err := filepath.Glob(s.otherCluster() + "/raft/snapshots/*")
		noError(s.t, err)
		for _, from := range snapshots {
			noError(s.t, os.Rename(from, s.path("raft/snapshots/"+filepath.Base(from))))
		}
	}},
}

// notRehearsed lists the reasons for an exit that no change on a running peer's host makes its next start fail with.
var notRehearsed = []error{
	datadir.ErrBadNodeName, // Only a first start uses the name.
	datadir.ErrLocked,      // The running peer has the lock.
	datadir.ErrReplaced,    // Only a running peer exits with this.
	fsm.ErrUnknownCommand,  // The running peer has applied the same log.
	// Other peers cause these. The running peer exits or reports them in the same way, as history_test.go shows.
	cluster.ErrOldMember, cluster.ErrCopy, cluster.ErrDisplaced, cluster.ErrOldCopy, cluster.ErrAhead,
	cluster.ErrDiverged, cluster.ErrSuperseded,
}

func TestEveryReasonForAnExitIsRehearsed(t *testing.T) {
	t.Parallel()
	covered := slices.Clone(notRehearsed)
	for _, r := range refusals {
		covered = append(covered, exitFor(r.want).err)
	}
	for _, e := range exits {
		if !slices.Contains(covered, e.err) {
			t.Errorf("no running peer is shown to report %q", e.err)
		}
	}
}

func TestRunningPeerReportsEveryRefusalOfAStart(t *testing.T) {
	for _, r := range refusals {
		t.Run(r.name, func(t *testing.T) {
			run := runCluster
			if r.isProcessWide {
				run = runClusterAlone
			}
			run(t, 0, func(t *testing.T, c *testCluster) {
				s := newRestartScene(t, c)
				r.spoil(s)
				if r.exits {
					t.Log(s.awaitExit())
				} else {
					startStopwatch(t).expectBy(4*time.Second, "a restart must wait", not(s.allowsRestart(1)))
					if len(s.problems("files"))+len(s.problems("disk")) == 0 {
						t.Errorf("the check passes, although %s", s.obstacle(1))
					}
					s.stop()
				}
				err := s.tryStart()
				if _, parseErr := config.Parse(s.flags, nil); parseErr != nil {
					err = errors.Join(errSettings, err)
				}
				if !errors.Is(err, r.want) {
					t.Errorf("the start ends with %v, want %v", err, r.want)
				}
			})
		})
	}
}

// The start would succeed with an empty directory or a copy, but without what the peer has acknowledged.
func TestAnotherDataPathHoldsUpARestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	configFile := writeFile(t, "data_path = '"+dir+"/data'")
	cfg, err := config.Parse([]string{"-config", configFile}, nil)
	noError(t, err)
	data, err := datadir.Open(cfg.DataPath)
	noError(t, errors.Join(err, os.Symlink("data", dir+"/link"), os.WriteFile(dir+"/file", nil, 0o600)))
	defer data.Close()
	for name, holdsUp := range map[string]bool{"data/": false, "link": false, "file": true, "new": true} {
		next, err := config.Parse([]string{"-data-path", dir + "/" + name}, nil)
		noError(t, err)
		err = next.Preflight(hostEnvironment().stack, &config.Running{Config: cfg, Dir: data})
		if (err != nil) != holdsUp {
			t.Errorf("with %s: %v", name, err)
		}
	}
}

func TestRelativeDataPathOutlastsTheWorkingDirectory(t *testing.T) {
	dir := t.TempDir()
	noError(t, os.Mkdir(dir+"/release", 0o700))
	t.Chdir(dir + "/release")
	cfg, err := config.Parse([]string{"-data-path", "../data"}, nil)
	noError(t, err)
	data, err := datadir.Open(cfg.DataPath)
	noError(t, errors.Join(err, os.Remove(dir+"/release")))
	defer data.Close()
	noError(t, cfg.Preflight(hostEnvironment().stack, &config.Running{Config: cfg, Dir: data}))
}

func (p *testPeer) wantRestartAllowedFor(duration time.Duration) {
	p.t.Helper()
	for range duration / (250 * time.Millisecond) {
		time.Sleep(250 * time.Millisecond)
		if obstacle := p.obstacle(1); obstacle != "" {
			p.t.Fatal(obstacle)
		}
	}
}

// A call that hangs in the kernel would stop the virtual clock, so the rehearsal hangs at a port instead of a disk.
func TestHungRehearsalHoldsUpARestartButNoStop(t *testing.T) {
	runCluster(t, 0, func(t *testing.T, c *testCluster) {
		configFile := writeFile(t, "")
		p := c.newPeer("a", "-config", configFile)
		p.start()
		noError(t, os.WriteFile(configFile, []byte(`http_address = "0.0.0.0:5161"`), 0o600))
		p.awaitVoters(1)
		p.stack.listenDelay.Store(int64(2 * time.Second))
		p.wantRestartAllowedFor(20 * time.Second)
		p.stack.listenDelay.Store(int64(time.Minute))
		startStopwatch(t).expect(9*time.Second, 18*time.Second, "a restart must wait", not(p.allowsRestart(1)))
		p.awaitRule("files", api.LevelWarn, "has hung")
		began := time.Now()
		if p.stop(); time.Since(began) > time.Second {
			t.Errorf("the stop has taken %v", time.Since(began))
		}
		time.Sleep(time.Minute) // The bubble must not end before the abandoned call.
	})
}

func TestPeerReplacesASnapshotThatWasOverwritten(t *testing.T) {
	runCluster(t, 0, func(t *testing.T, c *testCluster) {
		s := newRestartScene(t, c)
		files, err := filepath.Glob(s.path("raft/snapshots/*/state.bin"))
		noError(t, err)
		for _, file := range files { // Some backup programs change these times.
			noError(t, os.Chtimes(file, time.Now(), time.Now()))
		}
		s.wantRestartAllowedFor(10 * time.Second)
		for _, file := range files {
			noError(t, os.WriteFile(file, []byte("damaged"), 0o600))
		}
		await(t, "a restart must wait", not(s.allowsRestart(1)))
		s.awaitVoters(1)
		s.stop()
		if startAll(s.testPeer); strings.Contains(s.log.String(), "damaged snapshot") {
			t.Error("the restart has needed the damaged snapshot")
		}
	})
}

func TestPeersWithoutALogAcknowledgeNoChangeButKeepServing(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		kept := c.peers[0].createTopics("kept", 1)
		for _, p := range c.peers {
			noError(t, os.Remove(p.dataPath+"/raft/raft.db"))
		}
		for _, p := range c.peers {
			for _, path := range []string{"/topic/create?topic=lost", "/topic/delete?topic=" + kept[0]} {
				got := p.request(http.MethodPost, path, "")
				if got.status != http.StatusServiceUnavailable || !strings.Contains(got.body, api.CodeLogDeleted) {
					t.Errorf("%s at %s: %d %s", path, p.name, got.status, got.body)
				}
			}
		}
		time.Sleep(time.Minute)
		c.startNSQD("nsqd")
		wantTopics(c.peers, kept, []string{testTopic})
		_, err := fsm.Inspect(strings.NewReader(c.peers[0].must(http.MethodGet, api.PathSnapshot, "")))
		noError(t, err)
	})
}

func TestCheckConfigSaysWhyAStartWouldFailAndChangesNothing(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/data"
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer taken.Close()
	const free = "127.0.0.1:0"
	want := func(tcpAddress, warning string) {
		t.Helper()
		args := []string{"-check-config", "-data-path", path, "-tcp-address", tcpAddress, "-http-address", free}
		var stderr bytes.Buffer
		code := run(args, nil, io.Discard, &stderr)
		isAsWanted := (stderr.Len() == 0) == (warning == "") && strings.Contains(stderr.String(), warning)
		if code != exitStopped || !isAsWanted {
			t.Errorf("exit code %d, want the warning %q: %s", code, warning, &stderr)
		}
	}
	want(taken.Addr().String(), "")
	if _, err := os.Stat(path); err == nil {
		t.Error("the data directory has been created")
	}
	d, err := startDaemon(t, loopbackOptions(t, path))
	noError(t, err)
	want(d.tcp.Addr().String(), "")
	noError(t, d.stop())
	want(free, "")
	want(taken.Addr().String(), "address already in use")
	noError(t, os.WriteFile(path+"/raft/raft.db", bytes.Repeat([]byte("x"), 1<<20), 0o600))
	want(free, "damaged")
}
