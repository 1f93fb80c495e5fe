package session

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// The internal tests check single decisions, in states that are hard to reach through a cluster. They write a name as
// "topic" or "topic/channel", in which "#" stands for "#ephemeral".

const ms = time.Millisecond

var (
	ownID   = registry.SessionID{Node: "a-00000001", Epoch: 1, Seq: 1}
	otherID = registry.SessionID{Node: "b-00000002", Epoch: 1, Seq: 1}
	theNSQD = registry.ProducerInfo{RemoteAddress: "10.0.0.1:1", Hostname: "h", BroadcastAddress: "h", TCPPort: 4150}
)

// rig is a Manager that makes no checks and commits nothing by itself, and the cluster of that Manager. Its session s
// is active, and has the connection c. The peer does not serve at first, so no call waits.
type rig struct {
	*testing.T
	m *Manager
	s *session
	c *Connection

	state     *store.State // state is nil until the first entry.
	serving   bool
	outage    time.Duration
	diskLow   bool
	proposed  []registry.Command
	result    registry.Result // result is that of every proposed command.
	failure   error           // failure is the error of every proposal.
	startTime int64           // startTime and verifyErr are the results of Verify.
	verifyErr error
	warnings  int
}

func withRig(t *testing.T, test func(*rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t}
		r.m = NewManager(Config{
			Node: ownID.Node, Epoch: 1, InactiveTimeout: time.Minute, Limits: LimitsFor(DefaultRegistrations),
			Cluster: r, Logger: slog.New(slog.NewTextHandler(r, &slog.HandlerOptions{Level: slog.LevelWarn})),
		})
		defer r.m.Close()
		r.c = r.connect(theNSQD)
		r.s = r.c.s
		test(r)
	})
}

// each runs a test for each case, on a rig of its own.
func each[K comparable, V any](t *testing.T, cases map[K]V, test func(*rig, K, V)) {
	t.Helper()
	for key, value := range cases {
		t.Run(fmt.Sprintf("%+v", key), func(t *testing.T) { withRig(t, func(r *rig) { test(r, key, value) }) })
	}
}

// outcome is a case that changes a rig, and what is expected afterwards.
type outcome[T any] struct {
	change func(*rig)
	want   T
}

func asIs(*rig) {}

// connect adds an established connection that declares some names. An empty batch in flight keeps the session from
// starting its goroutine.
func (r *rig) connect(info registry.ProducerInfo, declares ...string) *Connection {
	s := r.m.sessionLocked(info.ID())
	older := s.connections // Open would doubt them.
	s.inFlight, s.connections = &batch{}, nil
	c, err := r.m.Open(info, false)
	if err != nil {
		r.Fatal(err)
	}
	s.id, s.presence, s.next, s.connections, c.phase = ownID, active, nil, append(older, c), established
	r.declare(c, declares...)
	return c
}

func (r *rig) declare(c *Connection, names ...string) {
	for _, text := range names {
		name := nameOf(text)
		if !c.declared.has(registry.Name{Topic: name.Topic}) {
			r.m.byTopic[name.Topic] = append(r.m.byTopic[name.Topic], c)
		}
		r.m.quota.take(c, c.declared.missing(name))
		c.declared.add(name)
	}
}

func (r *rig) limit(change func(*Limits)) {
	change(&r.m.cfg.Limits)
	r.m.quota.limits, r.m.quota.newNames = r.m.cfg.Limits, newQuota(r.m.cfg.Limits).newNames
}

// queue adds a change to the next batch.
func (r *rig) queue(name string, ch change) {
	r.s.scheduleLocked(lazily)
	r.s.queueLocked(nameOf(name), ch)
}

// apply commits an entry, and returns its index. Entry 1 is made before it, and opens the session.
func (r *rig) apply(change func(*store.Change)) (index uint64) {
	if r.state == nil {
		r.createState()
	}
	err := r.state.Update(func(c *store.Change) error {
		index, _ = c.Applied()
		index++
		c.Entry(index, 1, ownID.Node, 0)
		change(c)
		c.EndEntry()
		return nil
	})
	if err != nil {
		r.Fatal(err)
	}
	return index
}

func (r *rig) createState() {
	var err error
	if r.state, err = store.CreateState(filepath.Join(r.TempDir(), "state.db")); err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { _ = r.state.Close() })
	r.apply(func(c *store.Change) { c.RaiseFormat(fsm.NewestFormat, "test"); c.OpenSession(ownID, theNSQD) })
}

// hold makes this peer hold names for the nsqd.
func (r *rig) hold(names ...string) {
	r.apply(func(c *store.Change) {
		for _, text := range names {
			c.Register(ownID, theNSQD.ID(), nameOf(text).Topic, nameOf(text).Channel)
		}
	})
}

// operate commits an entry of an operator. It creates each name, or deletes it if it follows a minus sign.
func (r *rig) operate(names string) (index uint64) {
	return r.apply(func(c *store.Change) {
		for text := range strings.FieldsSeq(names) {
			text, deletes := strings.CutPrefix(text, "-")
			switch name := nameOf(text); {
			case deletes && name.Channel == "":
				c.DeleteTopic(name.Topic)
			case deletes:
				c.DeleteChannel(name.Topic, name.Channel)
			case name.Channel == "":
				c.CreateTopic(name.Topic)
			default:
				c.CreateChannel(name.Topic, name.Channel)
			}
		}
	})
}

func (r *rig) look(fn func(*store.View)) {
	if err := r.View(func(v *store.View) error { fn(v); return nil }); err != nil {
		r.Fatal(err)
	}
}

// want compares two values as they are printed.
func (r *rig) want(what string, got, want any) {
	r.Helper()
	if got, want := fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want); got != want {
		r.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func (r *rig) Propose(_ context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	r.proposed = append(r.proposed, commands...)
	return slices.Repeat([]registry.Result{r.result}, len(commands)), 100, r.failure
}

func (r *rig) View(fn func(*store.View) error) error {
	if r.state == nil {
		return store.ErrStateClosed
	}
	return r.state.View(fn)
}

func (r *rig) Serving() error {
	if !r.serving {
		return cluster.ErrNoQuorum
	}
	return nil
}

func (r *rig) ReadBarrier(ctx context.Context) (uint64, error) { return 100, ctx.Err() }
func (r *rig) WaitApplied(context.Context, uint64) error       { return nil }
func (r *rig) HasLeader() bool                                 { return true }
func (r *rig) DiskLow() bool                                   { return r.diskLow }
func (r *rig) UnavailableFor() time.Duration                   { return r.outage }

func (r *rig) Write(line []byte) (int, error) {
	r.warnings++
	return len(line), nil
}

func (r *rig) Verify(context.Context, registry.ProducerInfo) (int64, error) {
	return r.startTime, r.verifyErr
}

func (r *rig) Reach(ctx context.Context, client registry.ProducerInfo) (int64, bool, error) {
	startTime, err := r.Verify(ctx, client)
	return startTime, true, err
}

func (r *rig) Responds(ctx context.Context, nsqd registry.ProducerInfo, startTime int64) bool {
	got, err := r.Verify(ctx, nsqd)
	return err == nil && got == startTime
}

func nsqdAt(address string) registry.ProducerInfo {
	info := theNSQD
	info.BroadcastAddress = address
	return info
}

func nameOf(text string) registry.Name {
	topic, channel, _ := strings.Cut(strings.ReplaceAll(text, "#", "#ephemeral"), "/")
	return registry.Name{Topic: topic, Channel: channel}
}

func textOf(name registry.Name) string {
	return strings.ReplaceAll(strings.TrimSuffix(name.Topic+"/"+name.Channel, "/"), "#ephemeral", "#")
}

// These are the words that the tests use for the states of a name. The zero values have none.
var (
	kinds = map[string]changeKind{
		"unregistered": unregistered, "transient": transient, "restored": restored,
		"unconfirmed": restoredUnconfirmed, "relisted": relisted,
	}
	standings  = map[string]standing{"deleted": deleted, "unheld": unheld, "held": held}
	admissions = map[string]admission{
		"obsolete": obsolete, "postponed": postponed, "noSpace": noSpace, "noRoom": noRoom,
	}
	actions = map[string]action{
		"register": doRegister, "renew": doRenew, "defer": doDefer, "unregister": doUnregister, "release": doRelease,
		"verifyGone": doVerifyGone, "report": doReportDeletion, "reportWithTopic": doReportDeletionWithTopic,
	}
	refusals = map[string]error{"diskLow": ErrDiskLow, "full": errFull, "refusedAsDeleted": registry.ErrDeleted}
)

// parseWord sets a field if the word is one of its states.
func parseWord[T any](states map[string]T, word string, field *T) bool {
	state, found := states[word]
	if found {
		*field = state
	}
	return found
}

// appendWord appends the word for a state, if it has one.
func appendWord[T comparable](words []string, states map[string]T, state T) []string {
	for word, other := range states {
		if other == state {
			return append(words, word)
		}
	}
	return words
}

// stateOf parses a name that is followed by its states, by "charged", and by "@" with change.after.
func stateOf(text string) plannedName {
	words := strings.Fields(text)
	n := plannedName{Name: nameOf(words[0])}
	for _, word := range words[1:] {
		switch {
		case parseWord(kinds, word, &n.kind), parseWord(standings, word, &n.standing):
		case parseWord(admissions, word, &n.admission), parseWord(actions, word, &n.action):
		case parseWord(refusals, word, &n.refusal):
		case word == "charged":
			n.charged = true
		default:
			if _, err := fmt.Sscanf(word, "@%d", &n.after); err != nil {
				panic("unknown state " + word)
			}
		}
	}
	return n
}

// String is the inverse of stateOf. It sorts the words after the name.
func (n plannedName) String() string {
	words := appendWord(nil, kinds, n.kind)
	words = appendWord(words, standings, n.standing)
	words = appendWord(words, admissions, n.admission)
	words = appendWord(words, actions, n.action)
	words = appendWord(words, refusals, n.refusal)
	if n.charged {
		words = append(words, "charged")
	}
	if n.after != 0 {
		words = append(words, fmt.Sprint("@", n.after))
	}
	slices.Sort(words)
	return strings.Join(append([]string{textOf(n.Name)}, words...), " ")
}

// queued describes the next batch.
func (r *rig) queued() string {
	if r.s.next == nil {
		return ""
	}
	var list []string
	for _, name := range slices.SortedFunc(maps.Keys(r.s.next.changes), compareNames) {
		list = append(list, plannedName{Name: name, change: r.s.next.changes[name]}.String())
	}
	return strings.Join(list, ", ")
}

func commandsText(commands []registry.Command) string {
	var list []string
	for _, command := range commands {
		switch c := registry.Unwrap(command).(type) {
		case registry.Register:
			list = append(list, "+"+textOf(registry.Name{Topic: c.Topic, Channel: c.Channel}))
		case registry.Unregister:
			list = append(list, "-"+textOf(registry.Name{Topic: c.Topic, Channel: c.Channel}))
		case registry.Release:
			list = append(list, "release "+textOf(registry.Name{Topic: c.Topic, Channel: c.Channel}))
		case registry.CreateTopic, registry.CreateChannel:
			name, _ := registry.Creates(c)
			list = append(list, "create "+textOf(name))
		default:
			list = append(list, strings.TrimPrefix(fmt.Sprintf("%T", c), "registry."))
		}
	}
	return strings.Join(list, ", ")
}

// rto is the retransmission timeout of watch.
const rto = 100 * ms

// watch sets the state of the connection's socket.
func (r *rig) watch(state tcp.State) {
	state.RTO = rto
	r.c.WatchSocket(func() tcp.State { return state })
}

// locked calls fn with the mutex, and waits until the goroutines that it starts are blocked or done.
func (r *rig) locked(fn func()) {
	r.m.mu.Lock()
	fn()
	r.m.mu.Unlock()
	synctest.Wait()
}

// sleep lets time pass. Tests use the fields without the mutex, so it first orders those accesses before the ones of
// the goroutines that timers wake.
func (r *rig) sleep(d time.Duration) {
	r.locked(func() {})
	time.Sleep(d)
	synctest.Wait()
}

// standby makes a connection a replaced one that the nsqd may still have open.
func (r *rig) standby(c *Connection) {
	c.leaveLocked(replaced)
	r.m.cfg.Verifier, r.s.standby = r, append(r.s.standby, c)
}
