package fsm_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func text[T ~string](length int) T { return T(strings.Repeat("x", length)) }

// Entries that are in a log must stay valid, so no range may ever shrink. What is outside could stop every peer.
func TestRangesOfFields(t *testing.T) {
	type command = registry.Command
	const p = "p:1"
	repair := func(step registry.RepairStep, failure string, to registry.ProducerID) command {
		return registry.AdvanceRepair{Topic: "t", Producer: p, Step: step, Failure: failure, To: to}
	}
	nsqd := func(tcp, http int) command {
		info := registry.ProducerInfo{TCPPort: tcp, HTTPPort: http}
		return registry.OpenSession{Session: sid(nodeA, 1), Producer: info}
	}
	address := func(host string, tcp, http int) command {
		return registry.SetAddress{NSQD: p, Network: "n", Host: host, TCPPort: tcp, HTTPPort: http}
	}
	members := func(cluster string, leader registry.NodeID, peers ...registry.NodeID) command {
		return registry.RecordMembers{Members: registry.Members{ClusterID: cluster, Leader: leader, Peers: peers}}
	}
	for name, tt := range map[string]struct {
		lowest, highest int
		with            func(n int) command
	}{
		"producer": {1, 1024, func(n int) command { return registry.SetDrain{Producer: text[registry.ProducerID](n)} }},
		"topic":    {1, 64, func(n int) command { return registry.CreateTopic{Topic: text[string](n)} }},
		"release":  {0, 255, func(n int) command { return registry.RaiseFormat{Release: text[string](n)} }},
		"asked by": {0, 64, func(n int) command {
			return registry.Asked{Command: registry.Noop{}, By: text[string](n)}
		}},
		"member": {0, 1024, func(n int) command {
			return registry.RecordEvent{Kind: registry.SnapshotRestored, Member: text[registry.NodeID](n)}
		}},
		"cluster ID": {0, 256, func(n int) command { return members(text[string](n), nodeA) }},
		"leader":     {1, 1024, func(n int) command { return members("c", text[registry.NodeID](n)) }},
		"peer":       {1, 1024, func(n int) command { return members("c", nodeA, text[registry.NodeID](n)) }},
		"peers": {0, 1000, func(n int) command {
			return members("c", nodeA, slices.Repeat([]registry.NodeID{nodeA}, n)...)
		}},
		"failure": {0, 255, func(n int) command { return repair(registry.RepairFailed, text[string](n), "") }},
		"new address": {1, 1024, func(n int) command {
			return repair(registry.RepairMove, "", text[registry.ProducerID](n))
		}},
		"step":                    {1, 6, func(n int) command { return repair(registry.RepairStep(n), "", "") }},
		"step with an address":    {7, 7, func(n int) command { return repair(registry.RepairStep(n), "", p) }},
		"host":                    {0, 255, func(n int) command { return address(text[string](n), 1, 1) }},
		"TCP port":                {0, 65535, func(n int) command { return nsqd(n, 1) }},
		"HTTP port":               {0, 65535, func(n int) command { return nsqd(1, n) }},
		"TCP port of an address":  {0, 65535, func(n int) command { return address("h", n, 1) }},
		"HTTP port of an address": {0, 65535, func(n int) command { return address("h", 1, n) }},
	} {
		for _, n := range []int{tt.lowest - 1, tt.lowest, tt.highest, tt.highest + 1} {
			if n < 0 && !strings.Contains(name, "port") {
				continue
			}
			var want error
			if n < tt.lowest || n > tt.highest {
				want = fsm.ErrBadBatch
			}
			_, err := fsm.EncodeBatch(inFormat(fsm.NewestFormat, tt.with(n)))
			if invalid := fsm.Validate(tt.with(n)); !errors.Is(err, want) || !errors.Is(invalid, want) {
				t.Errorf("%s of %d: EncodeBatch: %v, Validate: %v", name, n, err, invalid)
			}
		}
	}
	for length, want := range map[int]error{1024: nil, 1025: fsm.ErrBadBatch} {
		if _, err := fsm.EncodeBatch(batch(text[registry.NodeID](length), 1)); !errors.Is(err, want) {
			t.Errorf("origin of %d bytes: %v", length, err)
		}
	}
}

func TestValidateRefusesMeaninglessCommands(t *testing.T) {
	create, remove := registry.CreateTopic{Topic: "t"}, registry.DeleteTopic{Topic: "t"}
	for _, command := range []registry.Command{
		registry.UnlessDeleted{Command: remove},
		registry.UnlessChanged{Command: create},
		registry.UnlessCreated{Command: registry.SetDrain{Producer: "p:1"}},
		registry.Asked{Command: registry.Asked{Command: remove}},
		registry.Asked{Command: remove, By: "\xff"},
		registry.RecordEvent{Kind: registry.TopicDeleted},
		registry.SetAddress{NSQD: "p:1"},
		registry.AdvanceRepair{Topic: "t", Producer: "p:1", Step: registry.RepairResume + 1},
	} {
		if err := fsm.Validate(command); !errors.Is(err, fsm.ErrBadBatch) {
			t.Errorf("%#v: %v", command, err)
		}
	}
}

func TestErrorNamesTheInvalidCommand(t *testing.T) {
	_, err := fsm.EncodeBatch(batch(nodeA, 1, registry.CreateTopic{Topic: "t"}, registry.DeleteTopic{}))
	if !errors.Is(err, fsm.ErrBadBatch) || !strings.Contains(err.Error(), "command 2: invalid topic") {
		t.Errorf("error %v", err)
	}
}

// A condition holds if its sender has seen the entry that it depends on, and fails if it has seen one entry less.
func TestConditionsCompareLogIndexes(t *testing.T) {
	create, remove := registry.CreateTopic{Topic: "t"}, registry.DeleteTopic{Topic: "t"}
	const seen = 2
	for _, tt := range []struct {
		second, command registry.Command
		want            registry.Result
	}{
		{remove, registry.UnlessDeleted{Command: create, After: seen}, changed},
		{remove, registry.UnlessDeleted{Command: create, After: seen - 1}, registry.ResultDeleted},
		{create, registry.UnlessChanged{Command: remove, After: seen}, changed},
		{create, registry.UnlessChanged{Command: remove, After: seen - 1}, registry.ResultConflict},
		{create, registry.UnlessCreated{Command: remove, After: seen}, changed},
		{create, registry.UnlessCreated{Command: remove, After: seen - 1}, registry.ResultConflict},
	} {
		m := newMachine(t)
		m.applyNewest(registry.RaiseFormat{Format: fsm.NewestFormat})
		m.applyNewest(tt.second)
		if got := m.applyNewest(tt.command); got != tt.want {
			t.Errorf("%#v: result %d, want %d", tt.command, got, tt.want)
		}
	}
}

func TestTopicOfAnOrphanIsLostOnlyIfTheLeaderSaysSo(t *testing.T) {
	for _, lost := range []bool{false, true} {
		m := newMachine(t)
		m.apply(batch(nodeB, 1, open(nodeB, 1, "p1"), register(nodeB, 1, "p1", "t", "")))
		m.applyNewest(registry.RaiseFormat{Format: fsm.NewestFormat}, open(nodeA, 1, "p1"),
			registry.EndOrphan{Session: sid(nodeB, 1), Producer: info("p1").ID(), Term: 1, Lost: lost})
		m.view(func(v *store.View) error {
			if a, absent := v.Absence("t"); !absent || a.Lost != lost {
				t.Errorf("lost %v: the absence is %+v", lost, a)
			}
			return nil
		})
	}
}

func TestPruneOfAChannelKeepsItsTopic(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.applyNewest(registry.RaiseFormat{Format: fsm.NewestFormat}, registry.CreateChannel{Topic: "t", Channel: "c"})
	m.applyNewest(registry.Prune{Topic: "t", Channel: "c", ListedAt: m.index})
	m.view(func(v *store.View) error {
		if !v.Exists("t", "") || v.Exists("t", "c") {
			t.Errorf("topics %v, channels %v", v.Topics(), v.Channels("t"))
		}
		return nil
	})
}

func TestLateRegisterDoesNotUndoADeletionOnTheNSQD(t *testing.T) {
	t.Parallel()
	const deletedAt = 2
	for receivedAfter, undoes := range map[uint64]bool{deletedAt - 1: false, deletedAt: true} {
		m := newMachine(t)
		channel := registry.Register{Session: sid(nodeA, 1), Producer: info("p1").ID(), Topic: "t", Channel: "c"}
		m.applyNewest(registry.RaiseFormat{Format: fsm.NewestFormat}, open(nodeA, 1, "p1"), channel)
		m.applyNewest(registry.Unregister(channel), registry.ConfirmOptOut{
			Name: registry.Name{Topic: "t", Channel: "c"}, Producer: channel.Producer, UnregisteredAt: deletedAt,
		})
		// The UNREGISTER begins a new opt-out only if the REGISTER has ended the confirmed one.
		m.applyNewest(registry.UnlessDeleted{Command: channel, After: receivedAfter}, registry.Unregister(channel))
		m.view(func(v *store.View) error {
			if got := v.UnconfirmedOptOuts(); (len(got) > 0) != undoes {
				t.Errorf("received after entry %d: the new opt-outs are %v", receivedAfter, got)
			}
			return nil
		})
	}
}

func TestOrphanIsClosedOnlyInTheTermOfItsLeader(t *testing.T) {
	t.Parallel()
	for _, lost := range []bool{false, true} {
		for term, want := range map[uint64]registry.Result{0: registry.ResultTermEnded, 1: changed} {
			m := newMachine(t)
			m.apply(batch(nodeB, 1, open(nodeB, 1, "p1")))
			end := registry.EndOrphan{Session: sid(nodeB, 1), Producer: info("p1").ID(), Term: term, Lost: lost}
			if got := m.applyNewest(registry.RaiseFormat{Format: fsm.NewestFormat}, end); got != want {
				t.Errorf("%+v in term 1: result %d, want %d", end, got, want)
			}
		}
	}
}
