package model_test

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/test/model/reference"
)

// TestStateAgreesWithTheReference applies random commands to both, including those that the simulation does not cause,
// such as a Prune by a listing of any age.
func TestStateAgreesWithTheReference(t *testing.T) {
	for format := store.RetirementFormat; format <= fsm.NewestFormat; format++ {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			t.Parallel()
			compareWithReference(t, format)
		})
	}
}

func newStateMachine(t *testing.T) *fsm.FSM {
	t.Helper()
	f, err := fsm.New(fsm.Config{
		Dir: stateDir(t), ClusterID: func() string { return "c" }, Logger: slog.New(slog.DiscardHandler),
		OnFatal: func(err error) { t.Fatal(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// asWrittenIn returns a command as the releases of a format have logged it.
func asWrittenIn(format int, command registry.Command) registry.Command {
	switch c := command.(type) {
	case registry.OpenSession:
		if format < store.SessionFormat {
			c.StartTime = 0
		}
		return c
	case registry.Release:
		if format < store.SessionFormat {
			return registry.Unregister(c)
		}
	case registry.UnlessDeleted:
		if format < store.SessionFormat {
			return c.Command
		}
	case registry.AdvanceRepair:
		if format < store.IdentityFormat {
			c.Hostname = ""
		}
		return c
	}
	return command
}

func compareWithReference(t *testing.T, format int) {
	t.Helper()
	f := newStateMachine(t)
	model, random := reference.New(), rand.New(rand.NewPCG(1, 1))
	pick := func(of ...string) string { return of[random.IntN(len(of))] }
	var repairs *repairLog
	if format >= store.RepairFormat {
		repairs = newRepairLog(model, format)
	}
	pruned, spared := 0, 0
	for index := uint64(1); index <= 7000; index++ {
		node := registry.NodeID(pick("a-00000001", "b-00000002"))
		info := registry.ProducerInfo{
			BroadcastAddress: pick("p1", "p2"), Hostname: pick("h", "h", "i"), TCPPort: 4150, HTTPPort: 4151,
		}
		session := registry.SessionID{Node: node, Epoch: 1, Seq: 1}
		topic, channel := pick("t", "u", "e#ephemeral"), pick("", "", "c", "d", "e#ephemeral")
		register := registry.Register{Session: session, Producer: info.ID(), Topic: topic, Channel: channel}
		prune := registry.Prune{Topic: topic, Channel: channel, ListedAt: index - min(index, 1+random.Uint64N(40))}
		command := []registry.Command{
			registry.OpenSession{Session: session, Producer: info, StartTime: random.Int64N(3)},
			registry.CloseSession{Session: session, Producer: info.ID()},
			registry.CreateChannel{Topic: topic, Channel: "c"},
			registry.Acknowledge{Topic: topic, ListedAt: index - 1},
			registry.DeleteTopic{Topic: topic},
			registry.DeleteChannel{Topic: topic, Channel: "c"},
			registry.UnlessDeleted{Command: register, After: prune.ListedAt},
			registry.UnlessDeleted{Command: registry.CreateChannel{Topic: topic, Channel: "d"}, After: prune.ListedAt},
			register, register, register, registry.Unregister(register), registry.Release(register),
			prune, prune, prune, prune, prune, prune, prune,
		}[random.IntN(20)]
		if format >= store.SessionFormat && random.IntN(4) == 0 {
			command = registry.RegisterAndRepair{Session: session, Producer: info.ID(), Topic: topic}
			if r, found := model.Repairs[reference.Placement{Topic: topic, Producer: info.ID()}]; found {
				command = registry.AdvanceRepair{
					Topic: topic, Producer: info.ID(), Index: r.Index - random.Uint64N(5)/4,
					Term: 1 + random.Uint64N(5)/4,
					Step: registry.RepairList + registry.RepairStep(random.IntN(5)), Failure: "refused",
				}
			}
		}
		if format >= store.RepairFormat && random.IntN(5) == 0 {
			step := registry.AdvanceRepair{
				Topic: topic, Producer: info.ID(), Index: index - min(index, 1+random.Uint64N(30)), Term: 1,
				Step: registry.RepairList + registry.RepairStep(random.IntN(7)), Failure: "refused", Movable: true,
				Hostname: info.Hostname,
			}
			if step.Step == registry.RepairMove {
				step.To = registry.ProducerID(pick("p1:4150", "p2:4150"))
			}
			command = step
		}
		if format >= store.ConditionFormat && random.IntN(8) == 0 {
			command = registry.UnlessChanged{After: prune.ListedAt, Command: []registry.Command{
				registry.DeleteTopic{Topic: topic},
				registry.DeleteChannel{Topic: topic, Channel: "c"},
				registry.Tombstone{Topic: topic, Node: info.HTTPAddress()},
			}[random.IntN(3)]}
		}
		if format >= store.RepairFormat && random.IntN(20) == 0 {
			command = registry.RequireChannel{Topic: topic, Channel: pick("c", "d", "e#ephemeral")}
		}
		if format >= store.RepairFormat && random.IntN(8) == 0 {
			pending := registry.DeletePendingChannel{Topic: topic, Channel: pick("c", "d"), Listed: random.IntN(2) == 0}
			commands := []registry.Command{
				pending,
				registry.UnlessCreated{Command: pending, After: prune.ListedAt},
				registry.UnlessCreated{Command: registry.DeleteTopic{Topic: topic}, After: prune.ListedAt},
				registry.RelistTopic{Topic: topic},
				registry.EndOrphan{Session: session, Producer: info.ID(), Term: 1, Lost: random.IntN(2) == 0},
				registry.Unregister{Session: session, Producer: info.ID(), Topic: "e#ephemeral"},
			}
			_ = f.View(func(v *store.View) error {
				for _, confirm := range v.UnconfirmedDeletions() {
					commands = append(commands, confirm, confirm, confirm)
				}
				return nil
			})
			command = commands[random.IntN(len(commands))]
		}
		if format >= store.IdentityFormat && random.IntN(40) == 0 {
			command = registry.Forget{Topic: topic, Producer: info.ID(), ListedAt: index - 1}
		}
		if index == 1 {
			command = registry.RaiseFormat{Format: format, Release: "model"}
		}
		command = asWrittenIn(format, command)
		data, err := fsm.EncodeBatch(fsm.Batch{
			Format: format, Origin: node, Epoch: 1, Number: index, Commands: []registry.Command{command},
		})
		if err != nil {
			t.Fatal(err)
		}
		existed := model.Exists(topic, channel)
		applied := f.Apply(&raft.Log{Index: index, Term: 1, Data: data}).(fsm.BatchResult)
		if repairs != nil {
			repairs.apply(index, command, applied.Results[0])
		}
		_ = model.Apply(index, 1, command) // A refusal changes neither.
		if command == prune && existed && model.Exists(topic, channel) {
			spared++
		} else if command == prune && existed {
			pruned++
		}
		err = f.View(func(v *store.View) error {
			if repairs == nil {
				return checkAgainstReference(v, model, nil)
			}
			repairs.endEntry()
			return errors.Join(repairs.checkIntents(v), repairs.checkHidden(v),
				checkAgainstReference(v, model, repairs))
		})
		if err != nil {
			t.Fatalf("after %#v at index %d: %v", command, index, err)
		}
	}
	if pruned < 50 || spared < 50 {
		t.Errorf("only %d names were pruned and %d spared", pruned, spared)
	}
}

// TestEphemeralTopicWithDrains compares the state with the reference while drained and undrained nsqds give up one
// ephemeral topic. With many names and commands, those orders of events are too rare.
func TestEphemeralTopicWithDrains(t *testing.T) {
	t.Parallel()
	const topic = "e#ephemeral"
	f, model, random := newStateMachine(t), reference.New(), rand.New(rand.NewPCG(1, 1))
	repairs := newRepairLog(model, fsm.NewestFormat)
	session := registry.SessionID{Node: "a-00000001", Epoch: 1, Seq: 1}
	var confirmations []registry.ConfirmDeletion
	for index := uint64(1); index <= 5000; index++ {
		info := registry.ProducerInfo{BroadcastAddress: fmt.Sprint("p", random.IntN(2)), TCPPort: 4150, HTTPPort: 4151}
		commands := []registry.Command{
			registry.OpenSession{Session: session, Producer: info},
			registry.OpenSession{Session: session, Producer: info},
			registry.CloseSession{Session: session, Producer: info.ID()},
			registry.Register{Session: session, Producer: info.ID(), Topic: topic},
			registry.Register{Session: session, Producer: info.ID(), Topic: topic, Channel: "c"},
			registry.Unregister{Session: session, Producer: info.ID(), Topic: topic},
			registry.Release{Session: session, Producer: info.ID(), Topic: topic},
			nextDrainStep(model, info.ID()),
		}
		for _, confirm := range confirmations {
			commands = append(commands, confirm)
		}
		command := commands[random.IntN(len(commands))]
		if index == 1 {
			command = registry.RaiseFormat{Format: fsm.NewestFormat, Release: "model"}
		}
		data, err := fsm.EncodeBatch(fsm.Batch{
			Format: fsm.NewestFormat, Origin: session.Node, Epoch: 1, Number: index,
			Commands: []registry.Command{command},
		})
		if err != nil {
			t.Fatal(err)
		}
		f.Apply(&raft.Log{Index: index, Term: 1, Data: data})
		_ = model.Apply(index, 1, command) // A refusal changes neither.
		err = f.View(func(v *store.View) error {
			confirmations = v.UnconfirmedDeletions()
			return checkAgainstReference(v, model, repairs)
		})
		if err != nil {
			t.Fatalf("after %#v at index %d: %v", command, index, err)
		}
	}
}

// nextDrainStep returns the command that starts, finishes or removes the drain of an nsqd, whichever comes next.
func nextDrainStep(model *reference.Registry, p registry.ProducerID) registry.Command {
	drain, marked := model.Drains[p]
	if marked && !drain.Finished {
		return registry.FinishDrain{Producer: p, SetAt: drain.SetAt}
	}
	return registry.SetDrain{Producer: p, On: !marked}
}
