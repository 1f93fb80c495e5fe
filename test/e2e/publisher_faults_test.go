package e2e_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// TestPublishersThroughFaults starts and stops publishers while nsqds are killed, frozen, drained and out of disk
// space, beside two that require TLS or authorization. A consumer must get each message for which no error was
// reported, unless a killed nsqd held it. The flag -seed selects other faults and messages.
func TestPublishersThroughFaults(t *testing.T) {
	t.Parallel()
	inOwnNetwork(t, func(t *testing.T, _ *network) {
		f, seed := newFaultyFleet(t), testutil.Seed(t, *seedFlag)
		defer debug.SetGCPercent(debug.SetGCPercent(-1)) // The collector would close forgotten sockets.
		socketsBefore := openSockets(t)

		var faults, publishers sync.WaitGroup
		var faultsHaveEnded atomic.Bool
		// Each half of the plain nsqds has one fault at a time, so two of them always work.
		for i, half := range [][]*lab.NSQD{f.plain[:2], f.plain[2:]} {
			faults.Go(func() { f.injectFaults(half, rand.New(rand.NewPCG(seed, uint64(i)))) })
		}
		for i, kind := range f.publisherKinds() {
			random := rand.New(rand.NewPCG(seed, uint64(100+i)))
			publishers.Go(func() {
				for !faultsHaveEnded.Load() {
					f.runPublisher(kind, random)
				}
			})
		}
		faults.Wait()
		faultsHaveEnded.Store(true)
		publishers.Wait()

		// The last publisher stops in the middle of a handshake.
		must(t, f.plain[0].Signal(syscall.SIGSTOP))
		f.runPublisher(f.publisherKinds()[0], rand.New(rand.NewPCG(seed, 200)))
		checkNothingIsLeft(t, socketsBefore)
		must(t, f.plain[0].Signal(syscall.SIGCONT))

		f.checkDelivery()
	})
}

// faultyFleet is the state of TestPublishersThroughFaults.
type faultyFleet struct {
	t       *testing.T
	cluster *supervisor.Cluster
	plain   []*lab.NSQD
	tls     *lab.NSQD
	auth    *lab.NSQD

	tlsConfig *tls.Config
	lastID    atomic.Int64

	mu           sync.Mutex
	runs         []*publisherRun
	heldByKilled map[string]bool
}

// newFaultyFleet starts nsqds that write each message to disk. The topic gets its channel only at the end, so the files
// of a killed nsqd show exactly which messages it held.
func newFaultyFleet(t *testing.T) *faultyFleet {
	w := newWorld(t)
	f := &faultyFleet{t: t, cluster: w.cluster(1), heldByKilled: map[string]bool{}}
	const noMemoryQueue = "-mem-queue-size=0"
	for i := range 4 {
		name := fmt.Sprint("plain-", i)
		mountDisk(t, filepath.Join(w.dir, name), faultyDiskSize)
		f.plain = append(f.plain, w.listedNSQD(f.cluster, name, noMemoryQueue))
	}
	tlsArgs, tlsConfig := w.requireTLS()
	f.tls, f.tlsConfig = w.listedNSQD(f.cluster, "tls", append(tlsArgs, noMemoryQueue)...), tlsConfig
	f.auth = w.listedNSQD(f.cluster, "auth", append(w.requireAuth("orders"), noMemoryQueue)...)
	return f
}

const faultyDiskSize = 16 << 20

// injectFaults injects each fault twice, in a random order. Some last longer than a publisher waits for a response.
func (f *faultyFleet) injectFaults(nsqds []*lab.NSQD, random *rand.Rand) {
	faults := []func(d *lab.NSQD, wait func()) error{f.kill, f.freeze, f.drain, f.fillDisk}
	for _, i := range slices.Concat(random.Perm(len(faults)), random.Perm(len(faults))) {
		d, duration := nsqds[random.IntN(len(nsqds))], time.Duration(500+random.IntN(1500))*time.Millisecond
		time.Sleep(200 * time.Millisecond)
		if err := faults[i](d, func() { time.Sleep(duration) }); err != nil {
			f.t.Errorf("fault %d of %s: %v", i, d.Name(), err)
		}
	}
}

var messageID = regexp.MustCompile(`<message \d+>`)

func (f *faultyFleet) kill(d *lab.NSQD, wait func()) error {
	if err := d.Kill(); err != nil {
		return err
	}
	paths, err := filepath.Glob(filepath.Join(d.Data, "orders.diskqueue.*"))
	for _, path := range paths {
		content, readErr := os.ReadFile(path)
		// nsqd would overwrite a file that it has not synced, read ahead in the old content, and lose new messages.
		err = errors.Join(err, readErr, os.Remove(path))
		f.mu.Lock()
		for _, id := range messageID.FindAll(content, -1) {
			f.heldByKilled[string(id)] = true
		}
		f.mu.Unlock()
	}
	wait()
	return errors.Join(err, lab.Start(f.t.Context(), d))
}

func (f *faultyFleet) freeze(d *lab.NSQD, wait func()) error {
	err := d.Signal(syscall.SIGSTOP)
	wait()
	return errors.Join(err, d.Signal(syscall.SIGCONT))
}

func (f *faultyFleet) drain(d *lab.NSQD, wait func()) error {
	set := func(isDraining bool) error {
		url := f.cluster.Peers[0].URL(fmt.Sprintf("/v1/nsqds/%s?drain=%v", d.TCPAddress(), isDraining))
		return supervisor.Poll(within(f.t, patience), func(ctx context.Context) error { // It may be reconnecting.
			_, err := lab.AdminRequest(ctx, http.MethodPut, url)
			return err
		})
	}
	err := set(true)
	wait()
	return errors.Join(err, set(false))
}

func (f *faultyFleet) fillDisk(d *lab.NSQD, wait func()) error {
	filler := filepath.Join(d.Data, "filler")
	if err := os.WriteFile(filler, make([]byte, faultyDiskSize), 0o600); !errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("the disk is not full: %w", err)
	}
	wait()
	return os.Remove(filler)
}

// publisherKind describes a program, and the errors that it must expect.
type publisherKind struct {
	name       string
	configure  func(*nsq.Config)
	nsqds      []*lab.NSQD   // If nsqds is empty, the program uses all.
	timeout    time.Duration // timeout applies to the calls that take a context.
	mayTimeOut bool
	isRefused  bool
}

func (f *faultyFleet) publisherKinds() []publisherKind {
	asIs := func(*nsq.Config) {}
	withCredentials := func(c *nsq.Config) {
		c.TlsV1, c.TlsConfig, c.AuthSecret, c.Snappy = true, f.tlsConfig, nsqdSecret, true
	}
	return []publisherKind{
		{name: "without credentials", configure: asIs, timeout: patience},
		{name: "with credentials", configure: withCredentials, timeout: patience},
		{name: "impatient", configure: asIs, timeout: 50 * time.Millisecond, mayTimeOut: true},
		{name: "with two nsqds", configure: asIs, nsqds: f.plain[1:3], timeout: time.Second / 4, mayTimeOut: true},
		{name: "refused", configure: asIs, nsqds: []*lab.NSQD{f.tls, f.auth}, timeout: patience, isRefused: true},
	}
}

// publisherRun is what became of the messages of one Producer.
type publisherRun struct {
	kind      publisherKind
	published []string // published has the messages whose result was nil.
	failed    int
	// withoutResult has the messages of PublishAsync without a done channel. Each failure among them must be logged.
	withoutResult  []string
	loggedFailures errorCounter
}

// errorCounter counts the lines that are written to it.
type errorCounter struct{ atomic.Int64 }

func (c *errorCounter) Write(line []byte) (int, error) {
	c.Add(1)
	return len(line), nil
}

// runPublisher starts a Producer, publishes in all ways for a short or a long time, and stops it at once.
func (f *faultyFleet) runPublisher(kind publisherKind, random *rand.Rand) {
	run := &publisherRun{kind: kind}
	config := nsq.NewConfig()
	kind.configure(config)
	handler := slog.NewTextHandler(&run.loggedFailures, &slog.HandlerOptions{Level: slog.LevelError})
	options := discovery.Options{Logger: slog.New(handler)}
	if len(kind.nsqds) > 0 {
		options.PublishFilter = onlyNSQDs(kind.nsqds...)
	}
	p, err := discovery.NewProducerWith(config, options, f.cluster.HTTPAddresses()...)
	if err != nil {
		f.t.Error(err)
		return
	}

	calls := []int{10, 50, 500}[random.IntN(3)]
	results, expectedResults := make(chan *nsq.ProducerTransaction, calls), 0
	for range calls {
		id, body := f.newMessage()
		ctx, cancel := context.WithTimeout(f.t.Context(), kind.timeout)
		switch random.IntN(5) {
		case 0:
			f.record(run, p.PublishContext(ctx, "orders", body), id)
		case 1:
			f.record(run, p.DeferredPublishContext(ctx, "orders", time.Millisecond, body), id)
		case 2:
			otherID, otherBody := f.newMessage()
			f.record(run, p.MultiPublishContext(ctx, "orders", [][]byte{body, otherBody}), id, otherID)
		case 3:
			err = errors.Join(err, p.PublishAsync("orders", body, results, id))
			expectedResults++
		case 4:
			err = errors.Join(err, p.PublishAsync("orders", body, nil))
			run.withoutResult = append(run.withoutResult, id)
		}
		cancel()
		time.Sleep(time.Duration(random.IntN(3)) * 3 * time.Millisecond)
	}
	p.Stop()

	close(results)
	if err != nil || len(results) != expectedResults {
		f.t.Errorf("publisher %s: %d results for %d calls of PublishAsync, with the errors: %v",
			kind.name, len(results), expectedResults, err)
	}
	for result := range results {
		f.record(run, result.Error, result.Args[0].(string))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.runs = append(f.runs, run)
}

// newMessage returns a body that is large enough for a full disk to show soon.
func (f *faultyFleet) newMessage() (id string, body []byte) {
	id = fmt.Sprintf("<message %d>", f.lastID.Add(1))
	return id, fmt.Appendf(nil, "%-500s", id)
}

func (f *faultyFleet) record(run *publisherRun, err error, ids ...string) {
	isExpected := err == nil || run.kind.mayTimeOut && errors.Is(err, context.DeadlineExceeded)
	if run.kind.isRefused {
		isExpected = errors.Is(err, discovery.ErrInvalid)
	}
	if !isExpected {
		f.t.Errorf("publisher %s: %s has the result %v", run.kind.name, ids[0], err)
	}
	if err == nil {
		run.published = append(run.published, ids...)
	} else {
		run.failed += len(ids)
	}
}

// checkDelivery consumes the topic, and waits until every message is accounted for.
func (f *faultyFleet) checkDelivery() {
	consumer := newConsumer(f.t, lab.ConsumerConfig{Topic: "orders", Channel: "c", Configure: func(c *nsq.Config) {
		c.TlsConfig, c.AuthSecret = f.tlsConfig, nsqdSecret
	}})
	for _, d := range append(f.plain, f.tls, f.auth) {
		must(f.t, consumer.ConnectToNSQD(d.TCPAddress()))
	}
	copies := func(id string) int { return consumer.Count(fmt.Sprintf("%-500s", id)) }
	missing := func(ids []string) []string {
		return slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
			return copies(id) > 0 || f.heldByKilled[id]
		})
	}
	eventually(f.t, func(context.Context) error {
		for _, run := range f.runs {
			if lost := missing(run.published); len(lost) > 0 {
				return fmt.Errorf("publisher %s: these were reported as published: %v", run.kind.name, lost)
			}
			if lost, logged := missing(run.withoutResult), run.loggedFailures.Load(); len(lost) > int(logged) {
				return fmt.Errorf("publisher %s: only %d failures were logged for %v", run.kind.name, logged, lost)
			}
		}
		return nil
	})

	var published, failed, logged, duplicates int
	for _, run := range f.runs {
		published, failed = published+len(run.published), failed+run.failed
		logged += int(run.loggedFailures.Load())
		for _, id := range run.published {
			duplicates += max(0, copies(id)-1)
		}
	}
	f.t.Logf("%d publishers, %d messages: %d acknowledged with %d duplicates, %d failed, %d logged, %d on killed nsqds",
		len(f.runs), f.lastID.Load(), published, duplicates, failed, logged, len(f.heldByKilled))
	if published == 0 || failed == 0 || logged == 0 {
		f.t.Error("one of the outcomes has never occurred, so it was not checked")
	}
}

// openSockets returns the sockets of this process.
func openSockets(t *testing.T) map[string]bool {
	t.Helper()
	paths, err := filepath.Glob("/proc/self/fd/*")
	must(t, err)
	sockets := map[string]bool{}
	for _, path := range paths {
		if target, _ := os.Readlink(path); strings.HasPrefix(target, "socket:") { // One may be closed meanwhile.
			sockets[target] = true
		}
	}
	return sockets
}

// checkNothingIsLeft gives goroutines a moment to exit, but less than the 5 s after which a forgotten connection would
// time out by itself.
func checkNothingIsLeft(t *testing.T, socketsBefore map[string]bool) {
	t.Helper()
	err := supervisor.Poll(within(t, 3*time.Second), func(context.Context) error {
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		if strings.Contains(string(stacks), "github.com/lookupd/lookupd/discovery") {
			return fmt.Errorf("goroutines are left:\n%s", stacks)
		}
		sockets := openSockets(t)
		maps.DeleteFunc(sockets, func(socket string, _ bool) bool { return socketsBefore[socket] })
		if len(sockets) > 0 {
			return fmt.Errorf("%d sockets are left", len(sockets))
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
