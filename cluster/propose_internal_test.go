package cluster

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
)

// KeepFirstFormat keeps a leader from raising the cluster format, as a member with an old release would: it gets no
// member's status. Call it before Open.
func (n *Node) KeepFirstFormat() { n.timeouts.status = 0 }

// When a peer has restarted, its nsqds come back to it at once. Thousands without names fit
// into a few entries, and reads must not wait until all names of dozens of large ones are applied.
func TestSessionsAreSpreadOverEntries(t *testing.T) {
	const sessions, channels = 64, maxSessionWeight * namesPerCommand
	state, err := fsm.New(fsm.Config{Dir: t.TempDir(), ClusterID: func() string { return "test" }, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer state.Close()
	nsqd := func(size string, i int) registry.ProducerInfo {
		return registry.ProducerInfo{BroadcastAddress: fmt.Sprint(size, i), TCPPort: 4150, HTTPPort: 4151, Hostname: "h", RemoteAddress: "10.0.0.1:1", Version: "1.3.0"}
	}
	var commands []registry.Command
	for i := range channels {
		commands = append(commands, registry.CreateChannel{Topic: "t", Channel: fmt.Sprint("c", i)})
	}
	for i := range sessions {
		id, p := registry.SessionID{Node: "a-00000001", Epoch: 1, Seq: uint64(i + 1)}, nsqd("large", i)
		commands = append(commands, registry.OpenSession{Session: id, Producer: p}, registry.Register{Session: id, Producer: p.ID(), Topic: "t"})
	}
	data, err := fsm.EncodeBatch(fsm.Batch{Origin: "a-00000001", Epoch: 1, Number: 1, Commands: commands})
	if err != nil {
		t.Fatal(err)
	}
	if answer, ok := state.ApplyBatch([]*raft.Log{{Index: 1, Term: 1, Type: raft.LogCommand, Data: data}})[0].(fsm.BatchResult); !ok || len(answer.Results) != len(commands) {
		t.Fatalf("%+v", answer)
	}
	for size, most := range map[string]int{"large": sessions / 8, "small": 1} {
		p := &proposer{leader: newLeaderWatch(), fsm: state, queue: make(chan *proposal, sessions)}
		p.leader.set("a-00000001")
		for i := range sessions {
			p.queue <- &proposal{commands: []registry.Command{registry.OpenSession{Producer: nsqd(size, i)}}}
		}
		entries := 0
		for ; len(p.queue) > 0; entries++ {
			p.collect(t.Context())
		}
		if entries != most {
			t.Errorf("%d %s sessions begin in %d entries, want %d", sessions, size, entries, most)
		}
	}
}
