package fsm_test

import (
	"testing"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// applyNewest applies commands in one entry of the newest format, and returns the result of the last one.
func (m *machine) applyNewest(commands ...registry.Command) registry.Result {
	b := batch(nodeA, m.index+1, commands...)
	b.Format = fsm.NewestFormat
	return m.apply(b).Results[len(commands)-1]
}

func TestLateCommandIsRefusedIfItsTargetHasChanged(t *testing.T) {
	type commands = []registry.Command
	p1, p2 := info("p1").ID(), info("p2").ID()
	operator := func(c registry.Command) registry.Command { return registry.Asked{Command: c, By: "10.0.0.1"} }
	byP2 := func(topic, channel string) registry.Command {
		return registry.Register{Session: sid(nodeA, 2), Producer: p2, Topic: topic, Channel: channel}
	}
	address := func(p registry.ProducerID, network, host string) registry.Command {
		return registry.SetAddress{NSQD: p, Network: network, Host: host}
	}
	register := registry.Register{Session: sid(nodeA, 1), Producer: p1, Topic: "t", Channel: "c"}
	unregister := registry.Unregister(withChannel(register, ""))
	deleteTopic, deleteChannel := registry.DeleteTopic{Topic: "t"}, registry.DeleteChannel{Topic: "t", Channel: "c"}
	tombstone := registry.Tombstone{Topic: "t", Node: info("p1").HTTPAddress()}
	drain, undrain := registry.SetDrain{Producer: p1, On: true}, registry.SetDrain{Producer: p1}
	for name, test := range map[string]struct {
		late      registry.Command
		meanwhile commands
		refused   bool
	}{
		"topic unchanged":          {deleteTopic, commands{register, byP2("other", "c")}, false},
		"topic registered anew":    {deleteTopic, commands{deleteTopic, register}, true},
		"topic created again":      {deleteTopic, commands{registry.CreateTopic{Topic: "t"}}, true},
		"topic gains an nsqd":      {deleteTopic, commands{byP2("t", "")}, true},
		"topic gains a channel":    {deleteTopic, commands{withChannel(register, "d")}, true},
		"ephemeral channel":        {deleteTopic, commands{withChannel(register, "d#ephemeral")}, false},
		"channel registered anew":  {deleteChannel, commands{deleteChannel, register}, true},
		"channel with a new topic": {deleteChannel, commands{deleteTopic, register}, true},
		"channel gains an nsqd":    {deleteChannel, commands{byP2("t", "c")}, true},
		"another channel":          {deleteChannel, commands{byP2("t", "d")}, false},
		"tombstone":                {tombstone, commands{byP2("other", "")}, false},
		"nsqd has the topic anew":  {tombstone, commands{unregister, register}, true},
		"drain":                    {drain, commands{operator(registry.SetDrain{Producer: p2, On: true})}, false},
		"drain was called off":     {drain, commands{operator(undrain)}, true},
		"drained again":            {undrain, commands{operator(drain)}, true},
		"drained by the leader":    {undrain, commands{drain}, false},
		"address was replaced":     {address(p1, "out", "old"), commands{operator(address(p1, "out", "new"))}, true},
		"another address":          {address(p1, "out", "old"), commands{operator(address(p2, "out", "new"))}, false},
		"address was set anew":     {address(p1, "out", ""), commands{operator(address(p1, "out", "new"))}, true},
		"address is now the last":  {address(p1, "out", ""), commands{operator(address(p2, "out", ""))}, false},
		"another network":          {address(p1, "out", ""), commands{operator(address(p1, "in", "new"))}, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			m.applyNewest(registry.RaiseFormat{Format: fsm.NewestFormat}, open(nodeA, 1, "p1"), open(nodeA, 2, "p2"),
				register, operator(address(p1, "out", "h1")), operator(address(p2, "out", "h2")))
			late := operator(registry.UnlessChanged{Command: test.late, After: m.index})
			m.applyNewest(test.meanwhile...)
			want := changed
			if test.refused {
				want = registry.ResultConflict
			}
			if got := m.applyNewest(late); got != want {
				t.Errorf("result %d, want %d", got, want)
			}
			m.view((*store.View).Check)
		})
	}
}

func withChannel(r registry.Register, channel string) registry.Register {
	r.Channel = channel
	return r
}

// The configuration that a former leader has seen may never have been committed.
func TestMembersOfAnotherTermAreNotRecorded(t *testing.T) {
	m := newMachine(t)
	m.applyNewest(registry.RaiseFormat{Format: fsm.NewestFormat})
	for term, want := range results(registry.ResultTermEnded, changed, registry.ResultTermEnded) {
		record := registry.RecordMembers{Members: registry.Members{ClusterID: "c", Leader: nodeA}, Term: uint64(term)}
		if got := m.applyNewest(record); got != want {
			t.Errorf("a record of term %d has the result %d in term 1", term, got)
		}
	}
}
