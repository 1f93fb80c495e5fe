package orphans

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	lostPeer  = registry.NodeID("lost-00000001")
	goodPeer  = registry.NodeID("good-00000002")
	thirdPeer = registry.NodeID("third-00000003")
)

func TestOrphansEndAfterTheTimeout(t *testing.T) {
	w, start := newWatch(300*time.Second, 45*time.Second, time.Hour), time.Now()
	at := func(s int, lostAlive bool, epoch uint64) []Group {
		return w.due(w.observe(start.Add(time.Duration(s)*time.Second), map[registry.NodeID]Peer{
			lostPeer: {Alive: lostAlive, Epoch: epoch}, goodPeer: {Alive: true, Epoch: 0},
		}))
	}
	for _, step := range []struct {
		second int
		alive  bool
		epoch  uint64
		want   []Group
	}{
		{0, true, 7, nil},
		{10, false, 0, nil},  // missed from here on
		{309, false, 0, nil}, // 299 s
		{310, false, 0, []Group{{Peer: lostPeer}}},
		{311, false, 0, nil}, // once is enough
		{400, true, 7, nil},  // back, the same start
		{445, true, 7, []Group{{Peer: lostPeer, Epoch: 7}}},
		{500, false, 0, nil},                                // lost again
		{799, false, 0, nil},                                // the count began anew
		{800, false, 0, []Group{{Peer: lostPeer}}},          // and its new sessions end
		{900, true, 8, nil},                                 // a new start
		{944, true, 8, nil},                                 // its nsqds have 45 s
		{945, true, 8, []Group{{Peer: lostPeer, Epoch: 8}}}, // then what start 7 left goes
		{946, true, 8, nil},
	} {
		if got := at(step.second, step.alive, step.epoch); !slices.Equal(got, step.want) {
			t.Errorf("at %d s: %+v, want %+v", step.second, got, step.want)
		}
	}
}

// One answer is enough: a peer that is heard now and then is not lost.
func TestOneAnswerStartsTheCountAnew(t *testing.T) {
	w, start := newWatch(10*time.Second, time.Second, time.Hour), time.Now()
	for s := range 100 {
		heard := map[registry.NodeID]Peer{lostPeer: {Alive: s%10 == 9}}
		if got := w.due(w.observe(start.Add(time.Duration(s)*time.Second), heard)); got != nil {
			t.Fatalf("at %d s: %+v", s, got)
		}
	}
}

func TestGroupHas(t *testing.T) {
	id := registry.SessionID{Node: lostPeer, Epoch: 7, Seq: 1}
	for _, c := range []struct {
		group Group
		want  bool
	}{
		{Group{Peer: lostPeer}, true},
		{Group{Peer: lostPeer, Epoch: 8}, true},
		{Group{Peer: lostPeer, Epoch: 7}, false},
		{Group{Peer: goodPeer}, false},
	} {
		if c.group.Has(id) != c.want {
			t.Errorf("%+v", c.group)
		}
	}
}

// A leader that was paused does not count the pause: nobody could come back.
func TestPauseOfTheLeaderDoesNotCount(t *testing.T) {
	w, start := newWatch(10*time.Second, 10*time.Second, 2*time.Second), time.Now()
	at := func(s int) []Group {
		return w.due(w.observe(start.Add(time.Duration(s)*time.Second), map[registry.NodeID]Peer{
			lostPeer: {}, goodPeer: {Alive: true, Epoch: 2},
		}))
	}
	for _, second := range []int{0, 1, 61} {
		if got := at(second); len(got) != 0 {
			t.Fatalf("at %d s: %+v", second, got)
		}
	}
	ended := 0
	for second := 62; second < 72; second++ {
		ended += len(at(second))
	}
	if ended != 2 {
		t.Fatalf("%d groups ended", ended)
	}
}

// A peer that is cut off again right after its return has its 45 s while it is
// heard, and one lost answer does not begin them anew.
func TestGraceCountsWhileThePeerIsHeard(t *testing.T) {
	w, start := newWatch(300*time.Second, 45*time.Second, 2*time.Second), time.Now()
	ended := -1
	for s := 0; s < 200 && ended < 0; s++ {
		heard := Peer{Alive: s < 10 || s >= 110 && s%20 != 0, Epoch: 8}
		if len(w.due(w.observe(start.Add(time.Duration(s)*time.Second), map[registry.NodeID]Peer{lostPeer: heard}))) > 0 {
			ended = s
		}
	}
	if ended < 145 || ended > 150 { // 10 s before the cut, 35 s after it
		t.Errorf("ended at %d s", ended)
	}
}

// With a short timeout a peer may be lost twice within recheckInterval: the second
// loss is not taken for the first.
func TestSecondLossIsLookedThroughAtOnce(t *testing.T) {
	w, start := newWatch(2*time.Second, time.Hour, time.Hour), time.Now()
	for second, step := range []struct {
		alive bool
		want  int
	}{{false, 0}, {false, 0}, {false, 1}, {true, 0}, {false, 0}, {false, 0}, {false, 1}} {
		groups := w.observe(start.Add(time.Duration(second)*time.Second), map[registry.NodeID]Peer{lostPeer: {Alive: step.alive}})
		if got := w.due(groups); len(got) != step.want {
			t.Errorf("at %d s: %+v", second, got)
		}
	}
}

// The groups of living peers are due for ever once their grace is over. However
// many there are, the sessions are read once in recheckInterval.
func TestOneLookForAllGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const peers = 5
		looks, began := 0, time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 10*recheckInterval)
		defer cancel()
		Duty{
			Timeout: time.Minute, Grace: time.Second, Log: slog.New(slog.DiscardHandler),
			Ask: func(context.Context) map[registry.NodeID]Peer {
				heard := map[registry.NodeID]Peer{}
				for i := range peers { // each a little after the one before
					if time.Since(began) >= time.Duration(i)*1500*time.Millisecond {
						heard[registry.NodeID(rune('a'+i))] = Peer{Alive: true, Epoch: 1}
					}
				}
				return heard
			},
			Publish: func([]Group) {},
			View:    func(func(*store.View) error) error { looks++; return nil },
		}.Run(ctx)
		if looks < 10 || looks > 10+peers+1 {
			t.Errorf("%d looks in %s", looks, 10*recheckInterval)
		}
	})
}

// Who is not asked any more is forgotten, and counts anew if it comes back.
func TestTheUnheardAreForgotten(t *testing.T) {
	w, start := newWatch(10*time.Second, time.Second, time.Hour), time.Now()
	look := func(second int, heard map[registry.NodeID]Peer) []Group {
		return w.due(w.observe(start.Add(time.Duration(second)*time.Second), heard))
	}
	look(0, map[registry.NodeID]Peer{lostPeer: {}, goodPeer: {Alive: true, Epoch: 3}})
	if got := look(11, map[registry.NodeID]Peer{lostPeer: {}, goodPeer: {Alive: true, Epoch: 3}}); len(got) != 2 {
		t.Errorf("%+v", got)
	}
	look(12, map[registry.NodeID]Peer{})
	if n := len(w.peers) + len(w.ended); n != 0 {
		t.Errorf("%d are remembered", n)
	}
	if got := look(13, map[registry.NodeID]Peer{lostPeer: {}}); len(got) != 0 {
		t.Errorf("right after it is back: %+v", got)
	}
}

// A group that was empty can get another session, because a batch of an earlier start can be committed late.
func TestEmptyGroupsAreCheckedAgain(t *testing.T) {
	state, err := store.CreateState(t.TempDir() + "/state.db")
	if err != nil {
		t.Fatal(err)
	}
	defer state.Close()
	index := uint64(0)
	propose := func(epoch uint64, opens bool) {
		t.Helper()
		index++
		err := state.Update(func(c *store.Change) error {
			c.Entry(index, 1, lostPeer, 0)
			if opens {
				c.OpenSession(registry.SessionID{Node: lostPeer, Epoch: epoch, Seq: index}, registry.ProducerInfo{BroadcastAddress: "nsqd", TCPPort: 4150})
			}
			c.SetOrigin(lostPeer, epoch, index, nil)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	ended, empty := 0, map[registry.NodeID]Group{}
	d := Duty{View: state.View, Log: slog.New(slog.DiscardHandler), End: func(_ context.Context, commands []registry.Command) bool {
		ended += len(commands)
		return state.Update(func(c *store.Change) error {
			index++
			c.Entry(index, 1, goodPeer, 0)
			for _, command := range commands {
				end := command.(registry.EndOrphan)
				c.CloseSession(end.Session, end.Producer)
			}
			return nil
		}) == nil
	}}
	for i, step := range []struct {
		group   Group
		propose func()
		ends    int
	}{
		{Group{Peer: lostPeer}, func() { propose(1, true) }, 1},
		{Group{Peer: lostPeer}, func() {}, 0},
		{Group{Peer: lostPeer}, func() { propose(1, true) }, 1}, // committed late
		{Group{Peer: lostPeer}, func() {}, 0},
		{Group{Peer: lostPeer, Epoch: 2}, func() {}, 0},
		{Group{Peer: lostPeer, Epoch: 2}, func() { propose(1, true) }, 1},
		{Group{Peer: lostPeer, Epoch: 2}, func() { propose(2, true) }, 0},
		{Group{Peer: lostPeer, Epoch: 2}, func() { propose(2, false) }, 0},
		{Group{Peer: lostPeer}, func() {}, 1}, // lost again
	} {
		step.propose()
		ended = 0
		done := d.endGroups(t.Context(), []Group{step.group}, empty)
		if isEmpty := empty[lostPeer] == step.group; !done || ended != step.ends || isEmpty != (step.ends == 0) {
			t.Errorf("step %d: ended %d, want %d; the empty groups are %+v", i, ended, step.ends, empty)
		}
	}
}

func TestOnlyGroupsThatMayHaveSessionsArePublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 2)
		var published atomic.Pointer[[]Group]
		var committing atomic.Bool
		d := f.duty
		d.Timeout, d.Grace, d.LastWithdrawal = time.Minute, time.Second, nil
		d.Ask = func(context.Context) map[registry.NodeID]Peer {
			return map[registry.NodeID]Peer{lostPeer: down, goodPeer: serving}
		}
		d.Publish = func(groups []Group) { published.Store(&groups) }
		d.End = func(ctx context.Context, commands []registry.Command) bool {
			return committing.Load() && f.end(ctx, commands)
		}
		go d.Run(t.Context())

		time.Sleep(2 * d.Timeout)
		if got := *published.Load(); !slices.Equal(got, []Group{{Peer: lostPeer}}) {
			t.Errorf("while the orphans cannot be closed: %+v", got)
		}
		committing.Store(true)
		time.Sleep(2 * recheckInterval)
		if got := *published.Load(); len(got) != 0 {
			t.Errorf("after they are closed: %+v", got)
		}
	})
}

// That a group was empty in one outage says nothing about the next one.
func TestOrphansOfASecondOutageArePublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 0)
		var published atomic.Pointer[[]Group]
		var alive atomic.Bool
		d := f.duty
		d.Timeout, d.Grace, d.LastWithdrawal = time.Minute, time.Hour, nil
		d.Ask = func(context.Context) map[registry.NodeID]Peer {
			return map[registry.NodeID]Peer{lostPeer: {Alive: alive.Load(), Epoch: 1}}
		}
		d.Publish = func(groups []Group) { published.Store(&groups) }
		d.End = func(ctx context.Context, _ []registry.Command) bool { <-ctx.Done(); return false }
		go d.Run(t.Context())

		time.Sleep(2 * d.Timeout)
		alive.Store(true)
		time.Sleep(d.Timeout)
		f.commit(lostPeer, func(c *store.Change) { c.OpenSession(sessionAt(lostPeer), nsqd(0)) })
		alive.Store(false)
		time.Sleep(2 * d.Timeout)
		if got := *published.Load(); !slices.Equal(got, []Group{{Peer: lostPeer}}) {
			t.Errorf("while the orphan cannot be closed: %+v", got)
		}
	})
}

// runDuty runs the fixture's duty in the background. lostPeer is down, and goodPeer serves.
func (f *fixture) runDuty(adjust func(*Duty)) {
	d := f.duty
	d.Timeout, d.Grace, d.Publish = time.Minute, time.Hour, func([]Group) {}
	d.Ask = func(context.Context) map[registry.NodeID]Peer {
		return map[registry.NodeID]Peer{lostPeer: down, goodPeer: serving}
	}
	adjust(&d)
	go d.Run(f.t.Context())
}

func TestWhenTheDutyClosesAnOrphan(t *testing.T) {
	const ms = time.Millisecond
	for name, tt := range map[string]struct {
		timeout             time.Duration
		session             func(*store.Change, int)
		timeoutOnly         bool
		failedViews, failed int // failed counts the proposals that fail.
		want                time.Duration
	}{
		"a check every 10 ms at most":    {timeout: 101 * ms, session: absent, want: 110 * ms},
		"20 checks in a timeout":         {timeout: 2000 * ms, session: absent, failed: 1, want: 2100 * ms},
		"a check every second at least":  {timeout: 60500 * ms, session: absent, want: 61000 * ms},
		"retry after an unreadable view": {time.Minute, absent, true, 2, 0, 62000 * ms},
		"superseded":                     {timeout: time.Minute, session: sameNames, want: time.Second},
		"superseded, with a retry":       {timeout: time.Minute, session: sameNames, failed: 1, want: 2 * time.Second},
		"superseded, unreadable view":    {time.Minute, sameNames, false, 2, 0, 2 * time.Second},
		"without LastWithdrawal":         {time.Minute, sameNames, true, 0, 0, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, start, closed := newFixture(t, 1), time.Now(), make(chan time.Duration, 1)
				f.commit(goodPeer, func(c *store.Change) { tt.session(c, 0) })
				f.runDuty(func(d *Duty) {
					if d.Timeout = tt.timeout; tt.timeoutOnly {
						d.LastWithdrawal = nil
					}
					d.View = func(fn func(*store.View) error) error {
						err := f.state.View(fn)
						if tt.failedViews--; tt.failedViews >= 0 {
							return store.ErrStateDamaged
						}
						return err
					}
					d.End = func(ctx context.Context, commands []registry.Command) bool {
						if tt.failed--; tt.failed >= 0 {
							return false
						}
						defer func() { closed <- time.Since(start) }()
						return f.end(ctx, commands)
					}
				})
				select {
				case got := <-closed:
					if got != tt.want {
						t.Errorf("closed after %v, want %v", got, tt.want)
					}
				case <-time.After(2 * time.Minute):
					t.Error("the orphan stays")
				}
			})
		})
	}
}

// A check takes at most the interval and AskTimeout. Twice that is what a pause of the leader counts for.
func TestHowMuchOfAPauseCounts(t *testing.T) {
	for askTimeout, want := range map[time.Duration]time.Duration{0: 3 * time.Second, time.Second: 4 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			published := make(chan []Group)
			newFixture(t, 1).runDuty(func(d *Duty) {
				d.AskTimeout, d.LastWithdrawal = askTimeout, nil
				d.Publish = func(groups []Group) { published <- groups }
			})
			time.Sleep(time.Hour)
			<-published
			if groups := <-published; groups[1] != (Group{Peer: lostPeer, EndsIn: time.Minute - want}) {
				t.Errorf("with AskTimeout %v, the groups are %+v, want %v counted", askTimeout, groups, want)
			}
		})
	}
}

func TestExpiredGroupIsDueEveryTenSeconds(t *testing.T) {
	w, now := newWatch(0, 0, time.Hour), time.Now()
	for i, pause := range []time.Duration{0, 10*time.Second - 1, 1, 10*time.Second - 1, 1} {
		now = now.Add(pause)
		if due := w.due(w.observe(now, map[registry.NodeID]Peer{lostPeer: down})); len(due) != (i+1)%2 {
			t.Errorf("check %d: the due groups are %+v", i, due)
		}
	}
}

func TestEachGroupIsClosedWhateverBecomesOfTheOthers(t *testing.T) {
	f := newFixture(t, 1)
	f.commit("empty", func(*store.Change) {})
	f.commit(goodPeer, func(c *store.Change) { sameNames(c, 0) })
	for _, failing := range []registry.NodeID{"", goodPeer, lostPeer} {
		var got []registry.NodeID
		f.duty.End = func(_ context.Context, commands []registry.Command) bool {
			end, _ := commands[0].(registry.EndOrphan)
			got = append(got, end.Session.Node)
			return end.Session.Node != failing
		}
		groups := []Group{{Peer: "empty"}, {Peer: goodPeer}, {Peer: lostPeer}}
		done := f.duty.endGroups(t.Context(), groups, map[registry.NodeID]Group{})
		if done != (failing == "") || !slices.Equal(got, []registry.NodeID{goodPeer, lostPeer}) {
			t.Errorf("when closing fails for %q: done is %v after proposals for %v", failing, done, got)
		}
	}
}

func TestExpiredOrphanCountsAsLost(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	f.duty.endGroups(t.Context(), []Group{{Peer: lostPeer}}, map[registry.NodeID]Group{})
	if f.closed != 1 || !f.lost {
		t.Errorf("%d sessions closed, lost: %v", f.closed, f.lost)
	}
}

// A new leader has a group for each healthy peer. Their sessions must not add to the work for the one that is lost.
func TestChecksReadOnlyOrphans(t *testing.T) {
	allocations := func(healthy int) float64 {
		f := newFixture(t, 1)
		f.commit(goodPeer, func(c *store.Change) {
			for i := range healthy {
				fewerNames(c, 1+i)
			}
		})
		f.duty.End = func(context.Context, []registry.Command) bool { return true }
		peers := map[registry.NodeID]Peer{lostPeer: down, goodPeer: serving}
		groups := []Group{{Peer: goodPeer, Epoch: serving.Epoch}, {Peer: lostPeer}}
		return testing.AllocsPerRun(10, func() {
			clear(f.suspects)
			f.check(t.Context(), peers)
			f.check(t.Context(), peers) // Only the second check lists the sessions.
			f.duty.endGroups(t.Context(), groups, map[registry.NodeID]Group{})
		})
	}
	const few, many = 100, 1100
	if small, large := allocations(few), allocations(many); large-small > (many-few)/10 {
		t.Errorf("%.0f allocations beside %d healthy sessions, and %.0f beside %d", small, few, large, many)
	}
}
