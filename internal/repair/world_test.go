package repair_test

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http/httptrace"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/repair"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	peer           = registry.NodeID("a-00000001")
	backlog        = 500
	latency        = 5 * time.Millisecond
	requestTimeout = 5 * time.Second
	deletionDelay  = 10 * time.Second
	maxHidden      = 2 * time.Second
	// An nsqd with more than maxConnections topics can be hidden for maxHiddenInQueue.
	maxConnections, maxHiddenInQueue = 40, 31 * time.Second
)

var (
	allChannels = []string{"a", "b", "c"}
	errInjected = errors.New("injected fault")
)

// world is a real registry with fake nsqds and a succession of leaders, in virtual time.
type world struct {
	t        *testing.T
	state    *store.State
	tasks    sync.WaitGroup
	views    atomic.Int64 // views counts how often a leader has read the registry.
	warnings atomic.Int64

	mu          sync.Mutex
	index, term uint64
	applied     chan struct{} // applied is closed by the next log entry.
	leader      *leader       // leader is nil while there is none.
	disabled    bool          // disabled is set if the next leader and the peers lack -repair-channels.
	byDefault   bool          // byDefault is set if the peers request repairs nevertheless.
	nsqds       map[string]*nsqd
	hiddenSince map[[2]string]time.Time // The key is the host and the topic.
	connections map[string]int          // connections counts the requests in flight to each host.
	inject      func(request) fault
	requests    []request
	results     []registry.RepairStep
}

// request is a call of a leader to the cluster or to an nsqd.
type request struct {
	number     int
	kind, host string
}

// run calls test with a leader and no nsqd, and then checks that lookupd has cleaned up.
func run(t *testing.T, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		state, err := store.CreateState(filepath.Join(t.TempDir(), "state.db"))
		if err != nil {
			t.Fatal(err)
		}
		w := &world{
			t: t, state: state, applied: make(chan struct{}), nsqds: map[string]*nsqd{},
			connections: map[string]int{},
			hiddenSince: map[[2]string]time.Time{}, inject: func(request) fault { return fault{} },
		}
		defer func() {
			w.do(func() { w.deposeLocked(true) })
			w.tasks.Wait()
			if err := errors.Join(state.View((*store.View).Check), state.Close()); err != nil {
				t.Error(err)
			}
		}()
		w.do(func() {
			w.applyLocked(func(c *store.Change) { c.RaiseFormat(store.IdentityFormat, "test") })
			w.electLocked()
		})
		test(w)
		w.do(w.checkCleanLocked)
	})
}

func (w *world) checkCleanLocked() {
	w.view(func(v *store.View) {
		if repairs := v.Repairs(); len(repairs) > 0 {
			w.t.Errorf("%d repairs have not ended, such as %+v", len(repairs), repairs[0])
		}
	})
	for _, n := range w.nsqds {
		for name, t := range n.topics {
			if t.paused != t.pausedByOperator {
				w.t.Errorf("topic %s on %s: paused is %v, want %v", name, n.host, t.paused, t.pausedByOperator)
			}
		}
	}
	if w.t.Failed() {
		w.t.Logf("first requests: %v", w.requests[:min(len(w.requests), 40)])
	}
}

// Write counts a line of the leader's log.
func (w *world) Write(line []byte) (int, error) {
	w.warnings.Add(1)
	return len(line), nil
}

func (w *world) do(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}

// after calls fn with the lock once d has passed.
func (w *world) after(d time.Duration, fn func()) {
	w.tasks.Go(func() { time.Sleep(d); w.do(fn) })
}

func (w *world) view(fn func(*store.View)) {
	if err := w.state.View(func(v *store.View) error { fn(v); return nil }); err != nil {
		w.t.Error(err)
	}
}

// applyLocked commits a log entry, and lets consumers react to what lookups return afterwards.
func (w *world) applyLocked(fn func(*store.Change)) {
	w.index++
	var events []registry.Event
	err := w.state.Update(func(c *store.Change) error {
		c.Entry(w.index, w.term, peer, time.Now().UnixMilli())
		fn(c)
		c.EndEntry()
		events = c.Events()
		return nil
	})
	if err != nil {
		w.t.Error(err)
	}
	close(w.applied)
	w.applied = make(chan struct{})
	for _, e := range events {
		for _, n := range w.nsqds {
			if e.Kind == registry.ProducerAdded && e.Producer == n.info().ID() {
				n.listedLocked(e.Topic)
			}
		}
	}
}

func (w *world) electLocked() {
	w.deposeLocked(true)
	w.term++
	ctx, cancel := context.WithCancel(context.Background())
	l := &leader{w: w, cancel: cancel}
	w.leader = l
	w.applyLocked(func(*store.Change) {})
	for key := range w.hiddenSince { // Peers share no clock, so each leader measures the time anew.
		w.hiddenSince[key] = time.Now()
	}
	duty := repair.Duty{
		Enabled: !w.disabled,
		Term:    w.term, Cluster: l, NSQDs: l,
		Log:      slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn})),
		Query:    func(p registry.ProducerInfo) nsqapi.Query { return nsqapi.Query{NSQD: p} },
		OnFinish: func(step registry.RepairStep) { w.do(func() { w.results = append(w.results, step) }) },
	}
	w.tasks.Go(func() { duty.Run(ctx) })
}

// deposeLocked ends the term. A leader that is not killed can still call nsqds.
func (w *world) deposeLocked(kill bool) {
	if w.leader != nil {
		w.leader.cancel()
		w.leader.killed, w.leader = kill, nil
	}
}

// count returns the number of requests of some kinds.
func (w *world) count(kinds ...string) (n int) {
	w.do(func() {
		for _, r := range w.requests {
			if slices.Contains(kinds, r.kind) {
				n++
			}
		}
	})
	return n
}

// fault is what happens to a request.
type fault struct {
	before, after func(*world)  // These are called with the lock, around the effect.
	delay         time.Duration // delay is how long the request takes. The caller may give up earlier.
	responseDelay time.Duration // responseDelay is how long the response takes after the effect.
	drop          bool          // drop makes the request fail without an effect.
	loseResponse  bool          // loseResponse makes it fail after its effect.
	late          time.Duration // late makes it fail at once, and take effect that much later.
}

// leader is one term's connection to the cluster and to the nsqds.
type leader struct {
	w      *world
	cancel func()
	killed bool
}

// call sends a request, whose effect runs with the lock.
func (l *leader) call(ctx context.Context, kind, host string, effect func() error) error {
	w := l.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.killed || ctx.Err() != nil {
		return context.Canceled
	}
	r := request{len(w.requests) + 1, kind, host}
	w.requests = append(w.requests, r)
	f := w.inject(r)
	wait := func(d time.Duration) error {
		w.mu.Unlock()
		defer w.mu.Lock()
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	trace := httptrace.ContextClientTrace(ctx)
	if trace != nil {
		trace.GetConn(host)
	}
	if f.before != nil {
		f.before(w)
	}
	if f.late > 0 {
		w.after(f.late, func() { _ = effect() })
	}
	if err := wait(latency + f.delay); err != nil || f.drop || f.late > 0 {
		return errors.Join(err, errInjected)
	}
	if trace != nil {
		trace.GotFirstResponseByte()
	}
	err := effect()
	if f.after != nil {
		f.after(w)
	}
	if f.loseResponse {
		err = errInjected
	}
	return errors.Join(err, wait(latency+f.responseDelay))
}

func (l *leader) View(fn func(*store.View) error) error {
	l.w.views.Add(1)
	return l.w.state.View(fn)
}

func (l *leader) WaitApplied(ctx context.Context, index uint64) error {
	for {
		l.w.mu.Lock()
		reached, applied := l.w.index >= index, l.w.applied
		l.w.mu.Unlock()
		if reached {
			return nil
		}
		select {
		case <-applied:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (l *leader) ReadBarrier(ctx context.Context) (uint64, error) {
	return 0, l.call(ctx, "barrier", "", func() error { return nil })
}

func (l *leader) Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	var results []registry.Result
	var index uint64
	kind := "commit"
	if step, _ := commands[0].(registry.AdvanceRepair); step.Step == registry.RepairList {
		kind = "list"
	}
	err := l.call(ctx, kind, "", func() error {
		if l.w.leader == nil {
			return errors.New("no quorum")
		}
		l.w.applyLocked(func(c *store.Change) {
			for _, command := range commands {
				result := registry.ResultTermEnded
				if step := command.(registry.AdvanceRepair); step.Term == l.w.term {
					result = c.AdvanceRepair(step)
				}
				results = append(results, result)
			}
		})
		index = l.w.index
		return nil
	})
	if err != nil {
		return nil, 0, err
	}
	return results, index, nil
}

// callNSQD is call for a request to an nsqd. The effect gets nil if the nsqd lacks the topic.
func (l *leader) callNSQD(ctx context.Context, kind, host, name string, effect func(*nsqd, *topic) error) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	l.w.do(func() {
		if l.w.connections[host]++; kind != "locate" && l.w.connections[host] > maxConnections {
			l.w.t.Errorf("%s has %d connections", host, l.w.connections[host])
		}
	})
	defer l.w.do(func() { l.w.connections[host]-- })
	return l.call(ctx, kind, host, func() error {
		n := l.w.nsqds[host]
		if n.stopped {
			return errors.New("connection refused")
		}
		return effect(n, n.topics[name])
	})
}

func (l *leader) Locate(ctx context.Context, q nsqapi.Query) (nsqapi.Target, error) {
	p := q.NSQD
	target := nsqapi.Target{URL: p.BroadcastAddress}
	err := l.callNSQD(ctx, "locate", target.URL, "", func(n *nsqd, _ *topic) error {
		if n.hostname != p.Hostname {
			return errors.New("another host responds")
		}
		target.Identity = nsqapi.Identity{ID: p.ID(), Hostname: n.hostname, StartTime: n.startTime}
		target.Started = n.started
		return nil
	})
	if err != nil { // A late request may still set target.
		return nsqapi.Target{}, err
	}
	return target, nil
}

func (l *leader) Topic(ctx context.Context, target nsqapi.Target, name string) (nsqstats.Topic, bool, error) {
	var stats nsqstats.Topic
	err := l.callNSQD(ctx, "read", target.URL, name, func(n *nsqd, t *topic) error {
		if n.startTime != target.StartTime {
			return errors.New("another process responds")
		}
		if t != nil {
			stats.Name, stats.Paused = name, t.paused
			stats.Depth, stats.OnDisk = int64(t.depth), int64(t.earlier)
			stats.Messages = uint64(max(0, t.depth-t.earlier))
			for channel := range t.channels {
				stats.Channels = append(stats.Channels, nsqstats.Channel{Name: channel})
			}
		}
		return nil
	})
	if err != nil {
		return nsqstats.Topic{}, false, err
	}
	return stats, stats.Name != "", nil
}

var errNoTopic = errors.New("status 404 TOPIC_NOT_FOUND")

func (l *leader) SetPaused(ctx context.Context, target nsqapi.Target, name string, paused bool) error {
	kind := map[bool]string{true: "pause", false: "unpause"}[paused]
	return l.callNSQD(ctx, kind, target.URL, name, func(_ *nsqd, t *topic) error {
		if t == nil {
			return errNoTopic
		}
		t.paused = paused
		t.pump()
		return nil
	})
}

func (l *leader) CreateChannel(ctx context.Context, target nsqapi.Target, name registry.Name) error {
	l.w.view(func(v *store.View) {
		if !v.Exists(name.Topic, name.Channel) || registry.IsEphemeral(name.Channel) {
			l.w.t.Errorf("lookupd creates %v, which is deleted or ephemeral", name)
		}
	})
	return l.callNSQD(ctx, "create", target.URL, name.Topic, func(n *nsqd, t *topic) error {
		if t == nil {
			return errNoTopic
		}
		n.createChannelLocked(name)
		return nil
	})
}

// nsqd keeps its topics, their messages and their pauses across a restart. world.mu guards it.
type nsqd struct {
	w         *world
	host      string // host is the address.
	hostname  string // hostname is the part of the address before the first dot, unless a test changes it.
	startTime int64
	started   time.Time
	topics    map[string]*topic
	session   registry.SessionID
	stopped   bool
	consumers bool // consumers subscribe to all channels, one by one, once lookups return the nsqd.
}

type topic struct {
	paused, pausedByOperator bool
	depth, earlier           int            // earlier is the part of depth that an earlier process has left.
	channels                 map[string]int // The values are numbers of messages.
}

// pump gives the waiting messages to the channels that exist now.
func (t *topic) pump() {
	if !t.paused && len(t.channels) > 0 {
		for channel := range t.channels {
			t.channels[channel] += t.depth
		}
		t.depth = 0
	}
}

// startNSQD starts an nsqd whose topics have a backlog but none of the channels that the registry has.
func (w *world) startNSQD(host string, topics ...string) *nsqd {
	n := &nsqd{w: w, host: host, topics: map[string]*topic{}, session: registry.SessionID{Node: peer, Epoch: 1}}
	n.hostname, _, _ = strings.Cut(host, ".")
	w.do(func() {
		w.applyLocked(func(c *store.Change) {
			for _, name := range topics {
				n.topics[name] = &topic{depth: backlog, channels: map[string]int{}}
				for _, channel := range append([]string{"e#ephemeral"}, allChannels...) {
					c.CreateChannel(name, channel)
				}
			}
		})
		w.nsqds[host] = n
		n.startLocked()
	})
	return n
}

func (n *nsqd) info() registry.ProducerInfo {
	return registry.ProducerInfo{Hostname: n.hostname, BroadcastAddress: n.host, TCPPort: 4150, HTTPPort: 4151}
}

func (n *nsqd) startLocked() {
	if n.stopped = false; n.w.leader == nil { // Its REGISTERs wait for a quorum.
		n.w.after(time.Second, n.startLocked)
		return
	}
	n.startTime, n.started = n.startTime+1, time.Now()
	n.connectLocked()
}

func (n *nsqd) connectLocked() {
	n.session.Seq++
	n.w.applyLocked(func(c *store.Change) {
		c.OpenProcessSession(n.session, n.info(), n.startTime)
		for name, t := range n.topics {
			if n.w.disabled && !n.w.byDefault {
				c.Register(n.session, n.info().ID(), name, "")
			} else if len(t.channels) == 0 {
				c.RegisterAndRepair(n.session, n.info().ID(), name)
				n.w.hiddenSince[[2]string{n.host, name}] = time.Now()
			}
			for channel := range t.channels {
				c.Register(n.session, n.info().ID(), name, channel)
			}
		}
	})
}

func (n *nsqd) restartLocked(downtime time.Duration) {
	if n.stopped {
		return
	}
	n.stopLocked()
	n.w.after(downtime, n.startLocked)
}

func (n *nsqd) stopLocked() {
	n.stopped = true
	n.w.applyLocked(func(c *store.Change) { c.CloseSession(n.session, n.info().ID()) })
	maps.DeleteFunc(n.w.hiddenSince, func(key [2]string, _ time.Time) bool { return key[0] == n.host })
}

func (n *nsqd) createChannelLocked(name registry.Name) {
	t := n.topics[name.Topic]
	if _, exists := t.channels[name.Channel]; exists {
		return
	}
	t.channels[name.Channel] = 0
	t.pump()
	n.w.after(latency/2, func() {
		n.w.applyLocked(func(c *store.Change) { c.Register(n.session, n.info().ID(), name.Topic, name.Channel) })
	})
}

// listedLocked is called when lookups of a topic begin to return the nsqd.
func (n *nsqd) listedLocked(name string) {
	key, limit := [2]string{n.host, name}, maxHidden
	if len(n.topics) > maxConnections {
		limit = maxHiddenInQueue
	}
	if since, hidden := n.w.hiddenSince[key]; hidden && n.w.leader != nil && time.Since(since) > limit {
		n.w.t.Errorf("lookups of %s omitted %s for %v", name, n.host, time.Since(since))
	}
	delete(n.w.hiddenSince, key)
	for i, channel := range allChannels {
		if n.consumers {
			n.w.after(time.Duration(i+1)*100*time.Millisecond, func() {
				if !n.stopped {
					n.createChannelLocked(registry.Name{Topic: name, Channel: channel})
				}
			})
		}
	}
}

// wantBacklog requires that a topic has exactly these channels, each with all messages.
func (n *nsqd) wantBacklog(name string, channels ...string) {
	n.w.t.Helper()
	want := map[string]int{}
	for _, channel := range channels {
		want[channel] = backlog
	}
	n.wantMessages(name, want)
}

// wantMessages requires that a topic has exactly these channels and numbers of messages.
func (n *nsqd) wantMessages(name string, want map[string]int) {
	n.w.t.Helper()
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	if got := n.topics[name].channels; !maps.Equal(got, want) {
		n.w.t.Errorf("topic %s on %s: the channels have %v, want %v", name, n.host, got, want)
	}
}
