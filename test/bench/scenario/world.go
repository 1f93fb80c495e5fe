package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
)

const (
	// setupTimeout limits each step that a scenario depends on but does not measure.
	setupTimeout = 90 * time.Second
	// largeGreetingTimeout replaces it for an nsqd that registers thousands of names, one round trip at a time.
	largeGreetingTimeout = 5 * time.Minute
	// effectTimeout is how long a scenario waits for an effect before it reports that there was none.
	effectTimeout = 10 * time.Second
	// detectionTime is long enough for the servers to notice a failure.
	detectionTime = 3500 * time.Millisecond
)

// world is the installation that a scenario runs in. Like testing.T.Fatal, its methods abort the scenario when a step
// fails, so only the scenario's own goroutine may call them.
type world struct {
	ctx     context.Context
	job     Job
	dir     string
	network *lab.Network
	group   *supervisor.Group // Processes other than the servers.
	fleet   *target.Fleet
	servers *target.Target
	nsqds   *lab.Fleet // nsqds is nil until startFleet.
	topics  int        // How many topic names have been generated.
	// survivor is the server that outlives the failure. If the servers have a leader, it is a follower.
	survivor *target.Node

	cleanups     []func() error
	observations []Observation
	err          error
}

func (w *world) run(script func(*world)) error {
	var wg sync.WaitGroup
	wg.Go(func() {
		var err error
		w.network, err = lab.New()
		w.must(err)
		w.dir, err = os.MkdirTemp(w.job.Dir, "scenario-")
		w.must(err)
		w.mountTmpfs(w.dir) // The disks of the nsqds are not under test.
		w.fleet, err = target.NewFleet(w.job.Dir, w.job.Binaries)
		w.must(err)
		w.group = supervisor.NewGroup()
		w.cleanups = append(w.cleanups, w.fleet.Close, w.group.KillAll)
		script(w)
	})
	wg.Wait()
	for _, cleanup := range slices.Backward(w.cleanups) {
		w.err = errors.Join(w.err, cleanup())
	}
	return w.err
}

func (w *world) must(err error) {
	if err != nil {
		w.err = err
		runtime.Goexit()
	}
}

func (w *world) sleep(d time.Duration) {
	select {
	case <-w.ctx.Done():
		w.must(w.ctx.Err())
	case <-time.After(d):
	}
}

// poll reports whether done became true within the timeout.
func (w *world) poll(timeout time.Duration, done func() bool) bool {
	for deadline := time.Now().Add(timeout); !done(); w.sleep(25 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// await waits for a precondition.
func (w *world) await(what string, done func() bool) {
	if !w.poll(setupTimeout, done) {
		w.must(fmt.Errorf("timed out waiting until %s", what))
	}
}

func (w *world) report(effect, format string, args ...any) {
	w.observations = append(w.observations, Observation{Effect: effect, Text: fmt.Sprintf(format, args...)})
}

func (w *world) reportCount(effect string, n int) {
	w.observations = append(w.observations, Observation{Effect: effect, Text: fmt.Sprint(n), Count: n})
}

// reportViolations reports a count that must be zero for lookupd.
func (w *world) reportViolations(effect string, n int) {
	w.observations = append(w.observations, Observation{Effect: effect, Text: fmt.Sprint(n), Count: n, Violation: true})
}

// reportDuration reports a duration in the given unit, which is time.Second or time.Millisecond.
func (w *world) reportDuration(effect string, d, unit time.Duration) {
	text := fmt.Sprintf("%.1f %s", float64(d)/float64(unit), strings.TrimPrefix(unit.String(), "1"))
	w.observations = append(w.observations, Observation{Effect: effect, Text: text, Duration: d})
}

// reportDelay reports how long it takes until done is true.
func (w *world) reportDelay(effect string, timeout time.Duration, done func() bool) {
	if start := time.Now(); w.poll(timeout, done) {
		w.report(effect, "%.1f s", time.Since(start).Seconds())
	} else {
		w.report(effect, "> %.0f s", timeout.Seconds())
	}
}

// startServers starts the system under test. nsqlookupd has no disk and no peer traffic, so only cfg.Peers affects it.
func (w *world) startServers(cfg target.LookupdConfig) {
	var err error
	if w.job.System == NSQLookupd {
		hosts := make([]*lab.Host, cmp.Or(cfg.Peers, 3))
		if w.nsqds != nil {
			for i := range hosts {
				hosts[i], err = w.network.AddHost(fmt.Sprint("server", i))
				w.must(err)
			}
		}
		w.servers, err = w.fleet.NSQLookupdOn(w.ctx, "servers", hosts)
	} else {
		cfg.Path, cfg.Args = w.job.Binaries.Lookupd, append(strings.Fields(string(w.job.System))[1:], cfg.Args...)
		if w.job.System == Baseline {
			cfg.Path = w.job.Binaries.Baseline
		}
		w.servers, err = w.fleet.LookupdWith(w.ctx, "servers", cfg)
	}
	w.must(err)
	w.survivor = w.servers.Nodes[len(w.servers.Nodes)-1]
}

// killOthers kills every server but the survivor.
func (w *world) killOthers() {
	for _, n := range w.servers.Nodes {
		if n != w.survivor {
			w.must(n.Kill())
		}
	}
	w.sleep(detectionTime)
}

// revive starts the servers that are down.
func (w *world) revive() {
	for _, n := range w.servers.Nodes {
		if !n.Running() {
			w.must(n.Start())
		}
	}
}

func (w *world) reportExits() {
	w.reportCount("servers that exit", len(slices.DeleteFunc(slices.Clone(w.servers.Nodes), (*target.Node).Running)))
}

// newTopic returns a name that has not been used.
func (w *world) newTopic() string {
	w.topics++
	return fmt.Sprint("topic", w.topics)
}

// post returns the status code of a POST request.
func (w *world) post(address, path, body string) int {
	client := http.Client{Timeout: setupTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Post("http://"+address+path, "text/plain", strings.NewReader(body))
	w.must(err)
	w.must(response.Body.Close())
	return response.StatusCode
}

// unresponsivePort returns a port on which requests time out, as they do behind a firewall that drops packets.
func (w *world) unresponsivePort(host string) int {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	w.must(err)
	w.cleanups = append(w.cleanups, l.Close)
	return l.Addr().(*net.TCPAddr).Port
}

// mountTmpfs mounts a file system that goes away with the mount namespace.
func (w *world) mountTmpfs(dir string) {
	w.must(os.MkdirAll(dir, 0o700))
	w.must(syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=512m"))
}

// useSmallDisk gives a peer a disk that shrinkDisks can resize.
func (w *world) useSmallDisk(c *supervisor.PeerConfig) {
	c.Dir, c.Log = filepath.Join(w.dir, "disk-"+c.Name), filepath.Join(w.dir, c.Name+".log")
	w.mountTmpfs(c.Dir)
}

// shrinkDisks leaves the given number of bytes free on each small disk.
func (w *world) shrinkDisks(free uint64) {
	for _, n := range w.servers.Nodes {
		if n.Data == "" {
			continue
		}
		// The kernel refuses the new size if the peer has allocated a block in the meantime.
		w.await("the disk is resized", func() bool {
			var fs syscall.Statfs_t
			w.must(syscall.Statfs(n.Data, &fs))
			size := fmt.Sprint("size=", (fs.Blocks-fs.Bfree)*uint64(fs.Bsize)+free)
			return syscall.Mount("", filepath.Dir(n.Data), "", syscall.MS_REMOUNT, size) == nil
		})
	}
	w.sleep(detectionTime)
}

// straceArgs makes strace delay the syncs of a server. when selects among each thread's syncs, in strace's syntax.
func (w *world) straceArgs(server string, delay time.Duration, when string) []string {
	return []string{
		"-f", "-qq", "-o", w.straceLog(server), "-e", "trace=fsync,fdatasync", "-e", "signal=none",
		"-e", fmt.Sprintf("inject=fsync,fdatasync:delay_enter=%d:when=%s", delay.Microseconds(), when),
	}
}

func (w *world) straceLog(server string) string { return filepath.Join(w.dir, server+".strace") }

// delaySyncs runs each peer under strace. The seccomp filter keeps all other system calls at full speed.
func (w *world) delaySyncs(delay time.Duration, when string) func(*supervisor.PeerConfig) {
	return func(c *supervisor.PeerConfig) {
		c.Wrap = slices.Concat(c.Wrap, []string{"strace", "-D", "--seccomp-bpf"}, w.straceArgs(c.Name, delay, when))
	}
}

// spawn starts a helper process that runs until the scenario is over.
func (w *world) spawn(program string, args ...string) *supervisor.Process {
	p := w.group.NewProcess(supervisor.Spec{Name: program, Path: program, Args: args, Log: os.DevNull})
	w.must(p.Start())
	return p
}
