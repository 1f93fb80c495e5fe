package store_test

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Peers of two releases apply the same log and compare their hashes, so what a command does in a format never changes.
// If this test fails, the change needs a new format. Never update the digest of a format that has been released: those
// up to format 6 are what release 0.2.0 computes.
func TestLogGivesTheSameStateInEveryRelease(t *testing.T) {
	for _, tt := range []struct {
		formats []int // Each log passes through these formats.
		logs    int
		digest  uint64
	}{
		{[]int{1, 2}, 6, 0x58b76b2e8e06ce39},
		{[]int{3, 4}, 12, 0x88d2257411fe7d13},
		{[]int{4, 5}, 10, 0x505cde74ff93c958},
		{[]int{5, 6}, 25, 0x17b339a32b236535},
		{[]int{6, 7}, 40, 0x06b05feeca15939a},
		{[]int{7, 7}, 70, 0x37c20babaafb45c7},
	} {
		t.Run(fmt.Sprint("formats ", tt.formats), func(t *testing.T) {
			t.Parallel()
			digest := fnv.New64a()
			for seed := range tt.logs {
				w, log := newWorld(t), newRandomLog(seed+100*tt.formats[0])
				for _, format := range tt.formats {
					w.do(raiseTo(format))
					w.doAll(log.entries(w, 150, func(c *store.Change, result registry.Result) {
						_, _ = fmt.Fprintln(digest, result, c.Hash()) // A hash never fails.
					})...)
				}
			}
			if got := digest.Sum64(); got != tt.digest {
				t.Errorf("the results and hashes have the digest %#x, want %#x", got, tt.digest)
			}
		})
	}
}

// These logs reach format 8, and have more nsqds and topics with many channels. The digest is what release 0.6.0
// computes. Now and then, the state is replaced by one that is read from its snapshot.
func TestLogOfAFleetGivesTheSameStateInEveryRelease(t *testing.T) {
	const want uint64 = 0xac2d31f7b0778ffd
	digest := fnv.New64a()
	for seed := range 60 {
		w, log := newWorld(t), newFleetLog(seed)
		for _, format := range []int{pick(log, 4, 6, 7, 8, 8, 8), 8, 8, 8} {
			w.do(raiseTo(format))
			w.doAll(log.entries(w, 120, func(c *store.Change, result registry.Result) {
				_, _ = fmt.Fprintln(digest, result, c.Hash()) // A hash never fails.
			})...)
			w.view((*store.View).Check)
			if log.IntN(3) == 0 {
				w = w.restored()
			}
		}
	}
	if got := digest.Sum64(); got != want {
		t.Errorf("the results and hashes have the digest %#x, want %#x", got, want)
	}
}

// restored returns a world with the state that a peer would read from a snapshot of this one.
func (w *world) restored() *world {
	w.t.Helper()
	state, err := read(w.t, written(w.t, w.state))
	if err != nil {
		w.t.Fatal(err)
	}
	return &world{t: w.t, state: state, index: w.index, at: w.at}
}

// commandsSince has the commands that each format adds. A command that is listed twice is drawn twice as often.
var commandsSince = map[int]string{
	1: "open open close orphan suspend resume register register topic topic unregister unregister withdraw " +
		"createTopic createChannel deleteTopic deleteChannel tombstone endTombstone",
	2: "drain finishDrain",
	3: "address",
	4: "prune acknowledge confirmDeletion",
	5: "release repair repair advance advance advance advance",
	6: "members",
	7: "require confirmOptOut deletePending relist advance advance",
}

// randomLog draws commands of every kind, from so few names that they often meet. Each log favors other commands,
// because some states are reached only if certain commands are rare. Any change to it changes the digests.
type randomLog struct {
	*rand.Rand
	commands [][]string // commands has the choices of each format.

	hosts, topics, channels []string
	tasks                   []store.RepairTask // tasks are what the leader saw before the current entry.
}

func newRandomLog(seed int) *randomLog {
	l := &randomLog{Rand: rand.New(rand.NewPCG(uint64(seed), 11)), commands: [][]string{{"open", "register", "topic"}}}
	for format := 1; format <= len(commandsSince); format++ {
		choices := l.commands[format-1]
		for command := range strings.FieldsSeq(commandsSince[format]) {
			for range pick(l, 0, 1, 1, 3) {
				choices = append(choices, command)
			}
		}
		l.commands = append(l.commands, choices)
	}
	l.hosts = strings.Fields(pick(l, "p1", "p1 p2", "p1 p1 p2 p3"))
	l.topics = strings.Fields(pick(l, "t", "e#ephemeral", "t u", "e#ephemeral t"))
	l.channels = strings.Fields(pick(l, "c", "c d", "c x#ephemeral", "c c d x#ephemeral"))
	return l
}

// newFleetLog returns a log with more names, and with the commands of format 8.
func newFleetLog(seed int) *randomLog {
	l := newRandomLog(seed + 800)
	l.commands = append(l.commands, slices.Concat(l.commands[7], []string{"forget", "resumeRepair", "resumeRepair"}))
	for format, choices := range l.commands {
		l.commands[format] = slices.Concat(choices, []string{"crowd", "register", "register", "topic"})
	}
	l.hosts = strings.Fields(pick(l, "p1 p2", "p1 p2 p3", "p1 p10 ::1 p2"))
	l.channels = strings.Fields(pick(l, "c d x#ephemeral", "a b c d", "c d e x#ephemeral y#ephemeral"))
	return l
}

// pick returns one of the choices, or the zero value if there is none.
func pick[T any](l *randomLog, choices ...T) (choice T) {
	if len(choices) > 0 {
		choice = choices[l.IntN(len(choices))]
	}
	return choice
}

// entries returns ops of one or two commands, each of which is reported to applied. The clock sometimes goes back.
func (l *randomLog) entries(w *world, n int, applied func(*store.Change, registry.Result)) (ops []op) {
	for range n {
		ops = append(ops, func(c *store.Change) (result registry.Result) {
			l.tasks = c.RepairTasks()
			for range pick(l, 1, 1, 2) {
				result = l.apply(c)
				applied(c, result)
			}
			w.at = max(w.at+pick[int64](l, -minute, 0, 0, 0, minute/2, minute), 1)
			return result
		})
	}
	return ops
}

// apply draws a command that the format has, and applies it.
func (l *randomLog) apply(c *store.Change) registry.Result {
	format, _ := c.Format()
	index, _ := c.Applied()
	recent := index - l.Uint64N(min(index, 6))
	nsqd, node := info(pick(l, l.hosts...)), pick(l, nodeA, nodeA, nodeB)
	p, session := nsqd.ID(), sid(node, 1)
	if _, sessions, found := c.Producer(p); found && l.IntN(10) > 0 {
		session = pick(l, sessions...).ID
	}
	if l.IntN(30) == 0 {
		session.Epoch++
	}
	topic, channel := pick(l, l.topics...), pick(l, l.channels...)
	c.By, c.ReceivedAfter = pick(l, "", "", "10.0.0.1"), pick(l, 0, recent, index-1, index/2)

	switch command := pick(l, l.commands[format]...); command {
	case "open":
		nsqd.Hostname = pick(l, nsqd.Hostname, nsqd.Hostname, nsqd.Hostname, "replacement")
		return c.OpenProcessSession(sid(node, session.Seq+l.Uint64N(2)), nsqd, l.Int64N(3))
	case "close":
		return c.CloseSession(session, p)
	case "orphan":
		return c.EndOrphan(session, p)
	case "suspend":
		return c.SuspendSession(session, p)
	case "resume":
		return c.ResumeSession(session, p)
	case "register":
		return c.Register(session, p, topic, channel)
	case "topic":
		return c.Register(session, p, topic, "")
	case "unregister":
		return c.Unregister(session, p, topic, channel)
	case "withdraw":
		return c.Unregister(session, p, topic, "")
	case "createTopic":
		return c.CreateTopic(topic)
	case "createChannel":
		return c.CreateChannel(topic, channel)
	case "deleteTopic":
		return c.DeleteTopic(topic)
	case "deleteChannel":
		return c.DeleteChannel(topic, channel)
	case "tombstone":
		return c.Tombstone(topic, nsqd.HTTPAddress())
	case "endTombstone":
		return c.EndTombstone(topic, p, pick(l, pick(l, c.Tombstones()...).SetAt, recent))
	case "drain":
		return c.SetDrain(p, l.IntN(2) == 0)
	case "finishDrain":
		return c.FinishDrain(p, pick(l, pick(l, c.Drains()...).SetAt, recent))
	case "address":
		return c.SetAddress(registry.NetworkAddress{NSQD: p, Network: pick(l, "in", "out"), Host: pick(l, "", "h")})
	case "prune":
		return c.Prune(store.Name{Topic: topic, Channel: pick(l, channel, "")}, recent)
	case "acknowledge":
		return c.Acknowledge(topic, recent)
	case "confirmDeletion":
		return c.ConfirmDeletion(topic, pick(l, pick(l, c.UnconfirmedDeletions()...).UnregisteredAt, recent))
	case "release":
		return c.Release(session, p, topic, pick(l, channel, ""))
	case "repair":
		return c.RegisterAndRepair(session, p, topic)
	case "advance":
		return l.advance(c, registry.AdvanceRepair{Topic: topic, Producer: p, Index: recent})
	case "members":
		peers := pick(l, []registry.NodeID{nodeA, nodeB}, []registry.NodeID{nodeA, nodeC})
		return c.RecordMembers(registry.Members{ClusterID: pick(l, "x", "x", "y"), Leader: node, Peers: peers})
	case "require":
		return c.RequireChannel(topic, channel)
	case "confirmOptOut":
		o := registry.ConfirmOptOut{Name: store.Name{Topic: topic, Channel: channel}, Producer: p}
		o = pick(l, append(c.UnconfirmedOptOuts(), o)...)
		o.UnregisteredAt = pick(l, o.UnregisteredAt, o.UnregisteredAt, recent)
		return c.ConfirmOptOut(o)
	case "deletePending":
		pending := registry.DeletePendingChannel{Topic: topic, Channel: channel, Listed: l.IntN(2) == 0}
		return c.DeletePendingChannel(pending)
	case "relist":
		return c.RelistTopic(topic)
	case "forget":
		return c.Forget(registry.Forget{Topic: topic, Producer: p, ListedAt: recent})
	case "resumeRepair":
		step := registry.AdvanceRepair{Topic: topic, Producer: p, Index: recent, Step: registry.RepairResume}
		return c.AdvanceRepair(step)
	case "crowd":
		suffix := pick(l, "#ephemeral", "#ephemeral", "#ephemeral", "")
		for i := range 40 {
			c.Register(session, p, topic, fmt.Sprint("crowd", i, suffix))
		}
		return registry.ResultChanged
	default:
		panic("unknown command " + command)
	}
}

// advance applies any step, mostly to one of the leader's tasks. Steps that end a repair are drawn less often.
func (l *randomLog) advance(c *store.Change, step registry.AdvanceRepair) registry.Result {
	if task := pick(l, l.tasks...); task.Topic != "" && l.IntN(5) > 0 {
		step.Topic, step.Producer, step.Index = task.Topic, task.NSQD.ID(), pick(l, task.Version, task.Index)
	}
	steps := []registry.RepairStep{1, 2, 2, 2, 3, 4, 5}
	if format, _ := c.Format(); format >= store.RepairFormat {
		steps = append(steps, 6, 6, 7, 7)
		step.Movable, step.To = l.IntN(3) > 0, id(pick(l, l.hosts...))
	}
	step.Step, step.Failure = pick(l, steps...), "timeout"
	return c.AdvanceRepair(step)
}
