package fsm_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/fsm/fsmpb"
	"github.com/lookupd/lookupd/registry"
)

// everyCommand has one command of each kind, all fields set, in the order of the kinds.
func everyCommand() fsm.Batch {
	id, p := registry.SessionID{Node: nodeA, Epoch: 2, Seq: 3}, info("p1")
	p.TopologyZone, p.TopologyRegion = "zone", "region"
	return fsm.Batch{Format: 8, Origin: nodeA, Epoch: 2, Number: 7, Commands: []registry.Command{
		registry.OpenSession{Session: id, Producer: p, StartTime: 1_766_000_000},
		registry.CloseSession{Session: id, Producer: p.ID()},
		registry.SuspendSession{Session: id, Producer: p.ID()},
		registry.ResumeSession{Session: id, Producer: p.ID()},
		registry.Register{Session: id, Producer: p.ID(), Topic: "t", Channel: "c"},
		registry.Unregister{Session: id, Producer: p.ID(), Topic: "t", Channel: "c"},
		registry.UnlessDeleted{Command: registry.CreateTopic{Topic: "t"}},
		registry.UnlessChanged{Command: registry.DeleteTopic{Topic: "t"}},
		registry.CreateChannel{Topic: "t", Channel: "c"},
		registry.DeleteChannel{Topic: "t", Channel: "c"},
		registry.Tombstone{Topic: "t", Node: "p1:4151\xff"}, // as the client wrote it
		registry.EndTombstone{Topic: "t", Producer: p.ID(), SetAt: 9},
		registry.Noop{},
		registry.EndOrphan{Session: id, Producer: p.ID(), Term: 4, Lost: true},
		registry.RaiseFormat{Format: 1, Release: "0.1.0"},
		registry.SetDrain{Producer: p.ID(), On: true},
		registry.FinishDrain{Producer: p.ID(), SetAt: 7},
		registry.SetAddress{NSQD: p.ID(), Network: "outside", Host: "*.example.com", TCPPort: 14150, HTTPPort: 14151},
		registry.Prune{Topic: "t", Channel: "c", ListedAt: 5},
		registry.Acknowledge{Topic: "t", ListedAt: 6},
		registry.ConfirmDeletion{Topic: "t", UnregisteredAt: 8},
		registry.Release{Session: id, Producer: p.ID(), Topic: "t", Channel: "c"},
		registry.RegisterAndRepair{Session: id, Producer: p.ID(), Topic: "t"},
		registry.AdvanceRepair{
			Topic: "t", Producer: p.ID(), Index: 3, Term: 4, Step: registry.RepairMove,
			Failure: "timeout", Movable: true, To: "p2:4150", Hostname: "h",
		},
		registry.RecordMembers{
			Members: registry.Members{ClusterID: "c", Leader: nodeA, Peers: []registry.NodeID{nodeA}}, Term: 4,
		},
		registry.RecordEvent{Kind: registry.LeadershipTransferred, Member: nodeA},
		registry.RequireChannel{Topic: "t", Channel: "c"},
		registry.ConfirmOptOut{Name: registry.Name{Topic: "t", Channel: "c"}, Producer: p.ID(), UnregisteredAt: 5},
		registry.UnlessCreated{
			Command: registry.DeletePendingChannel{Topic: "t", Channel: "c", Listed: true}, After: 3,
		},
		registry.RelistTopic{Topic: "t"},
		registry.Forget{Topic: "t", Producer: p.ID(), ListedAt: 4},
	}}
}

func inFormat(format int, command registry.Command) fsm.Batch {
	b := batch(nodeA, 1, command)
	b.Format = format
	return b
}

func TestBatchRoundTrip(t *testing.T) {
	for name, b := range map[string]fsm.Batch{
		"every command": everyCommand(),
		"no command":    {Origin: nodeA, Epoch: 1, Number: 1, Commands: []registry.Command{}},
		"of somebody": {Format: 3, Origin: nodeA, Epoch: 1, Number: 1, At: 1_766_000_000_000, Commands: []registry.Command{
			registry.Asked{Command: registry.DeleteTopic{Topic: "t"}, By: "10.0.0.1"},
		}},
		"leadership": {Commands: []registry.Command{registry.Noop{}}},
	} {
		t.Run(name, func(t *testing.T) {
			data, err := fsm.EncodeBatch(b)
			if err != nil {
				t.Fatal(err)
			}
			got, err := fsm.DecodeBatch(data)
			if diff := cmp.Diff(b, got); diff != "" || err != nil {
				t.Errorf("error %v, (-want +got):\n%s", err, diff)
			}
		})
	}
}

func TestDeletionsOfLogEntries(t *testing.T) {
	var got fsm.Deletions
	got.Add(&raft.Log{Type: raft.LogConfiguration, Data: []byte("no batch")})
	b := everyCommand()
	b.Commands = append(b.Commands, registry.Asked{Command: registry.DeleteTopic{Topic: "u"}, By: "10.0.0.1"},
		registry.Prune{Topic: "v", Channel: "c"}, registry.CreateTopic{Topic: "w"})
	got.Add(entryOf(t, 1, b))
	want := fsm.Deletions{
		{Topic: "t"}: true, {Topic: "t", Channel: "c"}: true, {Topic: "u"}: true,
		{Topic: "v", Channel: "c"}: true,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// TestKindsHaveTheirNumbers: they are in logs, so they never change.
func TestKindsHaveTheirNumbers(t *testing.T) {
	kinds := new(fsmpb.Command).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	if kinds.Len() != len(everyCommand().Commands) {
		t.Fatalf("%d kinds", kinds.Len())
	}
	for i, name := range []string{
		"open_session", "close_session", "suspend_session", "resume_session", "register", "unregister",
		"create_topic", "delete_topic", "create_channel", "delete_channel", "tombstone", "end_tombstone", "noop",
		"end_orphan", "raise_format", "set_drain", "finish_drain", "set_address", "prune", "acknowledge",
		"confirm_deletion", "release", "register_and_repair", "advance_repair", "record_members", "record_event",
		"require_channel", "confirm_opt_out", "delete_pending_channel", "relist_topic", "forget",
	} {
		number := i + 1
		if number > 17 {
			number++ // 18 is no kind
		}
		if number > 23 {
			number++ // Neither is 24.
		}
		if number > 26 {
			number++ // Neither is 27.
		}
		if number > 33 {
			number++ // Neither is 34.
		}
		if string(kinds.Get(i).Name()) != name || int(kinds.Get(i).Number()) != number {
			t.Errorf("kind %d is %s", kinds.Get(i).Number(), kinds.Get(i).Name())
		}
	}
}

func TestEncodeRefusesWhatCannotBeApplied(t *testing.T) {
	id, p := sid(nodeA, 1), info("p1")
	zeroByte, notUTF8 := p, p
	zeroByte.BroadcastAddress, notUTF8.Hostname = "p\x00", "\xff"
	for name, b := range map[string]fsm.Batch{
		"no origin":        {Commands: []registry.Command{registry.CreateTopic{Topic: "t"}}},
		"nil command":      batch(nodeA, 1, nil),
		"session's node":   batch(nodeA, 1, registry.CloseSession{Producer: p.ID()}),
		"zero byte":        batch(nodeA, 1, registry.OpenSession{Session: id, Producer: zeroByte}),
		"not UTF-8":        batch(nodeA, 1, registry.OpenSession{Session: id, Producer: notUTF8}),
		"register topic":   batch(nodeA, 1, register(nodeA, 1, "p1", "", "c")),
		"register channel": batch(nodeA, 1, register(nodeA, 1, "p1", "t", "c/d")),
		"create topic":     batch(nodeA, 1, registry.CreateTopic{Topic: "*"}),
		"create channel":   batch(nodeA, 1, registry.CreateChannel{Topic: "t"}),
		"delete channel":   batch(nodeA, 1, registry.DeleteChannel{Topic: "t", Channel: "*"}),
		"tombstone":        batch(nodeA, 1, registry.Tombstone{Topic: "*", Node: "p1:4151"}),
		"tombstone's end":  batch(nodeA, 1, registry.EndTombstone{Topic: "t"}),
		"suspend, no node": batch(nodeA, 1, registry.SuspendSession{Producer: p.ID()}),
		"prune channel":    inFormat(4, registry.Prune{Topic: "t", Channel: "*"}),
		"network":          batch(nodeA, 1, registry.SetAddress{NSQD: p.ID(), Network: "10.0.0.1/8", Host: "h"}),
		"resume, no node":  batch(nodeA, 1, registry.ResumeSession{Producer: p.ID()}),
		"unregister channel": batch(nodeA, 1,
			registry.Unregister{Session: id, Producer: p.ID(), Topic: "t", Channel: "*"}),
	} {
		if _, err := fsm.EncodeBatch(b); !errors.Is(err, fsm.ErrBadBatch) {
			t.Errorf("%s: error %v", name, err)
		}
	}
}

func TestDecodeRefusesFieldsOfNewerVersions(t *testing.T) {
	data, err := fsm.EncodeBatch(everyCommand())
	if err != nil {
		t.Fatal(err)
	}
	kinds := new(fsmpb.Command).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		kind := kinds.Get(i).Number()
		// {command: {kind: {15: 1}}}
		command := protowire.AppendBytes(protowire.AppendTag(nil, kind, protowire.BytesType), []byte{0x78, 1})
		newer := protowire.AppendBytes([]byte{0x22}, command)
		if _, err := fsm.DecodeBatch(slices.Concat(data, newer)); !errors.Is(err, fsm.ErrUnknownCommand) {
			t.Errorf("kind %d: error %v", kind, err)
		}
	}
	for name, newer := range map[string][]byte{
		"batch":    {0x78, 1},
		"command":  {0x22, 2, 0x78, 1},
		"session":  {0x22, 6, 5<<3 | 2, 4, 0x0a, 2, 0x78, 1},
		"producer": {0x22, 6, 1<<3 | 2, 4, 0x12, 2, 0x78, 1},
	} {
		if _, err := fsm.DecodeBatch(slices.Concat(data, newer)); !errors.Is(err, fsm.ErrUnknownCommand) {
			t.Errorf("%s: error %v", name, err)
		}
	}
}

func TestDecodeRefusesACommandWithoutAKind(t *testing.T) {
	if b, err := fsm.DecodeBatch([]byte("\x22\x00")); !errors.Is(err, fsm.ErrBadBatch) {
		t.Errorf("%+v, error %v", b, err)
	}
}
