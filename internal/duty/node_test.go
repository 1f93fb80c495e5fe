package duty_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/duty"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

// inactiveTimeout is the default of -inactive-producer-timeout.
const inactiveTimeout = 300 * time.Second

// leader is a cluster of one real Node. Unlike with peer, the Node runs the duties and Raft commits their proposals.
type leader struct {
	*cluster.Node
	t        *testing.T
	cfg      duty.Config
	sessions uint64
}

// application makes Duties a cluster.Application.
type application struct{ *duty.Duties }

func (a application) Run(ctx context.Context)                                { a.WatchDrains(ctx) }
func (application) Details() []byte                                          { return nil }
func (application) HandleQuery(*peerpb.StatusRequest) *peerpb.StatusResponse { return nil }

// runLeader calls test in virtual time, with a leader that the test configures and starts.
func runLeader(t *testing.T, test func(*testing.T, *leader)) {
	t.Helper()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		dir, err := datadir.Open(filepath.Join(t.TempDir(), "data"))
		if err != nil {
			t.Fatal(err)
		}
		host, log := network.Host("leader"), slog.New(slog.DiscardHandler)
		l := &leader{t: t, Node: cluster.New(cluster.Config{
			Dir: dir, Name: "leader", Version: "0.0.0-test", BootstrapExpect: 1, InactiveTimeout: inactiveTimeout,
			Stack: host, PeerAddress: host.Addr(4162), GossipAddress: host.Addr(4163),
			Logger: log, OnFatal: func(err error) { t.Errorf("fatal: %v", err) },
		})}
		t.Cleanup(func() {
			if err := errors.Join(l.Close(), dir.Close()); err != nil {
				t.Error(err)
			}
		})
		if err := l.Open(); err != nil {
			t.Fatal(err)
		}
		l.cfg = duty.Config{
			Cluster: l.Node, Log: log, IsLeader: l.IsLeader, OnRepair: func(registry.RepairStep) {},
			TombstoneLifetime: 45 * time.Second, InactiveTimeout: inactiveTimeout,
			NSQDs: nsqapi.NewLocator(nsqapi.LocatorConfig{Stack: host}),
		}
		test(t, l)
	})
}

// start starts the Node with its duties, and waits until it has the newest format.
func (l *leader) start() {
	l.t.Helper()
	l.Start(application{duty.New(l.cfg)})
	l.eventually(func(v *store.View) error {
		if format, _ := v.Format(); format != fsm.NewestFormat {
			return fmt.Errorf("the format is %d", format)
		}
		return l.Serving()
	})
}

func (l *leader) propose(commands ...registry.Command) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), testutil.Timeout)
	defer cancel()
	if _, _, err := l.Propose(ctx, commands...); err != nil {
		l.t.Fatal(err)
	}
}

// connect opens a session that has one topic, and returns its registration.
func (l *leader) connect(nsqd registry.ProducerInfo, topic string) registry.Register {
	l.t.Helper()
	l.sessions++
	session := registry.SessionID{Node: l.ID(), Epoch: l.Epoch(), Seq: l.sessions}
	register := registry.Register{Session: session, Producer: nsqd.ID(), Topic: topic}
	l.propose(registry.OpenSession{Session: session, Producer: nsqd}, register)
	return register
}

func (l *leader) disconnect(r registry.Register) {
	l.t.Helper()
	l.propose(registry.CloseSession{Session: r.Session, Producer: r.Producer})
}

// check fails the test if the registry does not satisfy a condition now.
func (l *leader) check(condition func(*store.View) error) {
	l.t.Helper()
	if err := l.View(condition); err != nil {
		l.t.Error(err)
	}
}

// eventually waits until the registry satisfies a condition.
func (l *leader) eventually(condition func(*store.View) error) {
	l.t.Helper()
	testutil.Eventually(l.t, func() error { return l.View(condition) })
}

// nsqdAt returns an nsqd that no host of the network serves.
func nsqdAt(host string) registry.ProducerInfo {
	return registry.ProducerInfo{RemoteAddress: "192.0.2.1:5000", BroadcastAddress: host, TCPPort: 4150, HTTPPort: 4151}
}

func TestTombstonesEndByTheLeadersClock(t *testing.T) {
	t.Parallel()
	runLeader(t, func(_ *testing.T, l *leader) {
		l.start()
		l.connect(nsqd, "orders")
		l.propose(registry.Tombstone{Topic: "orders", Node: nsqd.HTTPAddress()})
		lists := func(want int) func(*store.View) error {
			return func(v *store.View) error {
				if topic, _ := v.Topic("orders"); len(topic.Producers) != want {
					return fmt.Errorf("%d nsqds, want %d; tombstones %v", len(topic.Producers), want, v.Tombstones())
				}
				return nil
			}
		}
		time.Sleep(l.cfg.TombstoneLifetime - time.Millisecond)
		l.check(lists(0))
		time.Sleep(2 * time.Second)
		l.check(lists(1))
	})
}

func TestLeaderConfirmsADeletionOnlyIfTheNSQDStaysConnected(t *testing.T) {
	t.Parallel()
	runLeader(t, func(_ *testing.T, l *leader) {
		l.start()
		stops, deletes := l.connect(nsqdAt("stops"), "a"), l.connect(nsqdAt("deletes"), "b")
		l.propose(registry.Unregister(stops), registry.Unregister(deletes))
		time.Sleep(9 * time.Second)
		l.disconnect(stops)
		l.eventually(func(v *store.View) error {
			if past := v.Past(); len(past) == 0 || past[0].Kind != registry.TopicWithdrawn {
				return fmt.Errorf("not confirmed: %+v", past)
			}
			return nil
		})
		l.disconnect(deletes)
		l.check(func(v *store.View) error {
			left, lost := v.Counts().Producers, v.LostTopics()
			if left != 0 || len(lost) != 1 || lost[0].Topics != 1 || lost[0].NSQD != stops.Producer {
				return fmt.Errorf("%d nsqds, lost topics %+v", left, lost)
			}
			return nil
		})
	})
}
