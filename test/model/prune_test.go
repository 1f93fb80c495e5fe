package model_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/test/model/reference"
)

// TestPruneAgreesWithTheReference prunes by listings of random age while nsqds come and go.
func TestPruneAgreesWithTheReference(t *testing.T) {
	t.Parallel()
	const node = registry.NodeID("a-00000001")
	f, err := fsm.New(fsm.Config{
		Dir: t.TempDir(), ClusterID: func() string { return "c" }, Logger: slog.New(slog.DiscardHandler),
		OnFatal: func(err error) { t.Fatal(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	model, random := reference.New(), rand.New(rand.NewPCG(1, 1))
	pick := func(of ...string) string { return of[random.IntN(len(of))] }
	pruned, spared := 0, 0
	for index := uint64(1); index <= 4000; index++ {
		info := registry.ProducerInfo{BroadcastAddress: pick("p1", "p2"), TCPPort: 4150, HTTPPort: 4151}
		session := registry.SessionID{Node: node, Epoch: 1, Seq: 1}
		topic, channel := pick("t", "u", "e#ephemeral"), pick("", "", "c", "d", "e#ephemeral")
		register := registry.Register{Session: session, Producer: info.ID(), Topic: topic, Channel: channel}
		prune := registry.Prune{Topic: topic, Channel: channel, ListedAt: index - min(index, 1+random.Uint64N(40))}
		command := []registry.Command{
			registry.OpenSession{Session: session, Producer: info},
			registry.CloseSession{Session: session, Producer: info.ID()},
			registry.CreateChannel{Topic: topic, Channel: "c"},
			registry.Acknowledge{Topic: topic, ListedAt: index - 1},
			register, register, registry.Unregister(register), prune, prune, prune,
		}[random.IntN(10)]
		if index == 1 {
			command = registry.RaiseFormat{Format: fsm.NewestFormat, Release: "model"}
		}
		data, err := fsm.EncodeBatch(fsm.Batch{
			Format: fsm.NewestFormat, Origin: node, Epoch: 1, Number: index, Commands: []registry.Command{command},
		})
		if err != nil {
			t.Fatal(err)
		}
		existed := model.Exists(topic, channel)
		f.Apply(&raft.Log{Index: index, Term: 1, Data: data})
		_ = model.Apply(index, 1, command) // A refusal changes neither.
		if command == prune && existed && model.Exists(topic, channel) {
			spared++
		} else if command == prune && existed {
			pruned++
		}
		err = f.View(func(v *store.View) error {
			if diff := cmp.Diff(answersOfModel(model), answersOf(v)); diff != "" {
				return fmt.Errorf("the reference and the state differ:\n%s", diff)
			}
			return v.Check()
		})
		if err != nil {
			t.Fatalf("after %#v at index %d: %v", command, index, err)
		}
	}
	if pruned < 50 || spared < 50 {
		t.Errorf("only %d names were pruned and %d spared", pruned, spared)
	}
}
