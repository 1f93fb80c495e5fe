package fsm_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// TestGroupingDoesNotMatter checks that the state depends on the log alone. Each peer puts other entries into one
// transaction, and restarts from a snapshot at other times.
func TestGroupingDoesNotMatter(t *testing.T) {
	for format := 1; format <= fsm.NewestFormat; format++ {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			t.Parallel()
			log := newRandomLog(t, format)
			grouped := newMachine(t)
			for log.index < 1000 {
				log.compareGroup(grouped, 1+log.random.IntN(64))
				if log.random.IntN(4) > 0 {
					continue
				}
				if err := grouped.restore(grouped.snapshot()); err != nil {
					t.Fatal(err)
				}
			}
			if format < fsm.NewestFormat {
				return
			}
			for _, command := range everyCommand().Commands {
				if kind := reflect.TypeOf(command); command != (registry.Noop{}) && !log.effective[kind] {
					t.Errorf("no %v has changed the state", kind)
				}
			}
		})
	}
}

// randomLog draws log entries, and applies each to its machine in a transaction of its own.
type randomLog struct {
	*machine
	random *rand.Rand
	format int
	// effective has the types of the commands that have changed the state.
	effective map[reflect.Type]bool
}

func newRandomLog(t *testing.T, format int) *randomLog {
	t.Helper()
	l := &randomLog{random: rand.New(rand.NewPCG(1, 2)), format: format, effective: map[reflect.Type]bool{}}
	l.machine = newMachineWith(t, func(c *fsm.Config) {
		c.OnChange = func(_ uint64, command registry.Command) { l.effective[reflect.TypeOf(command)] = true }
	})
	return l
}

// compareGroup draws n entries, and checks that they have the same effect when other applies them all at once.
func (l *randomLog) compareGroup(other *machine, n int) {
	l.t.Helper()
	before := l.index
	var entries []*raft.Log
	var want []any
	for range n {
		entry := l.nextEntry()
		entries, want = append(entries, entry), append(want, l.Apply(entry))
	}
	got := other.ApplyBatch(entries)
	if l.hash() != other.hash() {
		l.t.Fatalf("the rows differ after entries %d to %d:\n%s", before+1, l.index, cmp.Diff(l.rows(), other.rows()))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		l.t.Fatalf("the responses differ:\n%s", diff)
	}
	wantChanges, _, _ := l.Feed().Since(before)
	gotChanges, _, _ := other.Feed().Since(before)
	if diff := cmp.Diff(wantChanges, gotChanges, cmpopts.EquateEmpty()); diff != "" {
		l.t.Fatalf("the changes differ:\n%s", diff)
	}
}

// nextEntry draws an entry. Now and then that is a configuration, or a batch that comes twice or late.
func (l *randomLog) nextEntry() *raft.Log {
	l.index++
	if l.index%50 == 7 {
		return &raft.Log{Index: l.index, Term: 1, Type: raft.LogConfiguration}
	}
	b := batch(pick(l.random, nodeA, nodeB), l.index)
	b.Format, b.At = l.format, int64(l.index)*1000
	if l.index == 1 {
		b.Commands = append(b.Commands, registry.RaiseFormat{Format: l.format, Release: "test"})
	}
	if l.index > 3 && l.random.IntN(10) == 0 {
		b.Number -= l.random.Uint64N(3)
	}
	if l.random.IntN(2) == 0 {
		b.Commands = append(b.Commands, l.confirmations()...)
	}
	for range l.random.IntN(12) {
		draw := pick(l.random, l.sessionCommand, l.sessionCommand, l.sessionCommand, l.leaderCommand, l.adminCommand)
		b.Commands = append(b.Commands, draw(b.Origin))
	}
	return entryOf(l.t, l.index, b)
}

func pick[T any](random *rand.Rand, of ...T) T { return of[random.IntN(len(of))] }

// nsqd draws one of a few hosts at one of a few addresses.
func (l *randomLog) nsqd() registry.ProducerInfo {
	nsqd := info(pick(l.random, "p1", "p2", "p3"))
	nsqd.Hostname = pick(l.random, "h1", "h2")
	return nsqd
}

func (l *randomLog) topic() string   { return pick(l.random, "t", "u", "v#ephemeral") }
func (l *randomLog) channel() string { return pick(l.random, "c", "d", "e#ephemeral") }

func (l *randomLog) recentIndex() uint64 { return l.index - l.random.Uint64N(min(l.index, 5)) }

func (l *randomLog) sessionCommand(node registry.NodeID) registry.Command {
	id, nsqd := sid(node, pick[uint64](l.random, 1, 2, 2, 2)), l.nsqd()
	p := nsqd.ID()
	channel := pick(l.random, "", "c", l.channel())
	name := registry.Register{Session: id, Producer: p, Topic: l.topic(), Channel: channel}
	return pick[registry.Command](l.random,
		registry.OpenSession{Session: id, Producer: nsqd},
		registry.OpenSession{Session: id, Producer: nsqd, StartTime: 1 + l.random.Int64N(3)},
		registry.CloseSession{Session: id, Producer: p},
		registry.SuspendSession{Session: id, Producer: p},
		registry.ResumeSession{Session: id, Producer: p},
		name, name, name,
		registry.UnlessDeleted{Command: name, After: l.recentIndex()},
		registry.RegisterAndRepair{Session: id, Producer: p, Topic: name.Topic},
		registry.Unregister(name), registry.Unregister(name),
		registry.Release(name),
	)
}

// leaderCommand prefers the commands that the state asks for, because random ones hardly ever match.
func (l *randomLog) leaderCommand(node registry.NodeID) registry.Command {
	p := l.nsqd().ID()
	commands := []registry.Command{
		registry.EndOrphan{Session: sid(node, 2), Producer: p, Term: 1, Lost: pick(l.random, true, false)},
		registry.FinishDrain{Producer: p, SetAt: l.recentIndex()},
		registry.RecordMembers{
			Members: registry.Members{ClusterID: "c", Leader: node, Peers: []registry.NodeID{node}}, Term: 1,
		},
	}
	l.view(func(v *store.View) error {
		for _, end := range v.Tombstones() {
			commands = append(commands, end)
		}
		for _, task := range v.RepairTasks() {
			commands = append(commands, l.repairStep(task), l.repairStep(task))
		}
		return nil
	})
	return pick(l.random, commands...)
}

// confirmations returns those that the state awaits. Most of them would lapse within a few entries.
func (l *randomLog) confirmations() (commands []registry.Command) {
	l.view(func(v *store.View) error {
		for _, confirm := range v.UnconfirmedDeletions() {
			commands = append(commands, confirm)
		}
		for _, confirm := range v.UnconfirmedOptOuts() {
			commands = append(commands, confirm)
		}
		return nil
	})
	return commands
}

func (l *randomLog) repairStep(task store.RepairTask) registry.AdvanceRepair {
	step := registry.AdvanceRepair{
		Topic: task.Topic, Producer: task.NSQD.ID(), Hostname: task.NSQD.Hostname, Index: task.Version, Term: 1,
		Failure: "refused", Movable: true,
		Step: pick(l.random, registry.RepairList, registry.RepairPause, registry.RepairPause, registry.RepairFill,
			registry.RepairMove, registry.RepairResume, registry.RepairFailed, registry.RepairDone,
			registry.RepairUnneeded),
	}
	if step.Step == registry.RepairMove {
		step.To = l.nsqd().ID()
	}
	return step
}

func (l *randomLog) adminCommand(node registry.NodeID) registry.Command {
	nsqd, topic, channel, index := l.nsqd(), l.topic(), l.channel(), l.recentIndex()
	return pick[registry.Command](l.random,
		registry.CreateTopic{Topic: topic},
		registry.RelistTopic{Topic: topic},
		registry.CreateChannel{Topic: topic, Channel: channel},
		registry.RequireChannel{Topic: topic, Channel: channel},
		registry.UnlessChanged{Command: registry.DeleteTopic{Topic: topic}, After: index},
		registry.DeleteChannel{Topic: topic, Channel: channel},
		registry.UnlessCreated{Command: registry.DeletePendingChannel{Topic: topic, Channel: channel}, After: index},
		registry.Tombstone{Topic: topic, Node: nsqd.HTTPAddress()},
		registry.SetDrain{Producer: nsqd.ID(), On: true},
		registry.Asked{Command: registry.SetDrain{Producer: nsqd.ID()}, By: "192.0.2.1"},
		registry.SetAddress{NSQD: nsqd.ID(), Network: "outside", Host: nsqd.Hostname, TCPPort: 1, HTTPPort: 2},
		registry.Prune{Topic: topic, Channel: pick(l.random, "", channel), ListedAt: index},
		registry.Acknowledge{Topic: topic, ListedAt: index},
		registry.Forget{Topic: topic, Producer: nsqd.ID(), ListedAt: index},
		registry.RecordEvent{Kind: registry.LeadershipTransferred, Member: node},
	)
}
