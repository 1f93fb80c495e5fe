// Package check says whether what clients saw in a round is what a registry may
// show that keeps lookupd's promises.
//
// It has two judges that know nothing of each other. The witness replays the
// entries that the peers applied, with a reference implementation, and compares
// every answer with the state at the index that it claims to rest on, and the
// indices with the order in which things happened. Porcupine is given the
// answers alone, without any index, and looks for one order of all operations
// on a topic that explains them; the log only tells it which of the changes
// with an unknown outcome took place, and in which order, which deletes had
// nothing to delete, which changes ended an ephemeral topic, which topics were
// withdrawn, and which nsqds a channel repair was hiding.
//
// RevertTrial is the judge of the trials in which disks go back in time.
package check

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
	"github.com/lookupd/lookupd/test/proof/witness"
)

// Command is a command of the log that took effect: its batch was not a
// repetition, and not late.
type Command struct {
	Index, Term uint64
	Origin      registry.NodeID
	registry.Command
	// requestsRepair is set if the Register stands for a RegisterAndRepair.
	requestsRepair bool

	// Witness sets the remaining fields.
	Refused error // Refused is why the reference refuses the command there.
	format  int   // format is the cluster format in which the command is applied.
	creates bool  // creates is set if the name of a Register, CreateTopic or CreateChannel is new.
	mayHide bool  // mayHide is set if the command requests a repair for a topic that is new on the nsqd.
	// forOtherHost is set if an AdvanceRepair has no effect on lookups, because another host has taken its nsqd's ID.
	forOtherHost bool
	// closes has the sessions that an EndOrphan or an OpenSession has closed, without their peer's doing.
	closes []registry.SessionID
	prunes bool // prunes is set if a Prune, which the leader sends for a withdrawn topic, deletes its name.
	lifts  bool // lifts is set if an EndTombstone finds its tombstone.
	// vacuous is set if a delete or tombstone counts as done although it changes nothing: its name was created during
	// the request, or its channel was only pending.
	vacuous bool
	drops   string      // drops is the ephemeral topic that goes because no channel needs it any more, if any.
	answers *history.Op // answers is the HTTP write whose response rests on the command, if any.
}

// plain returns the command without its condition.
func (c *Command) plain() registry.Command { return registry.Unwrap(c.Command) }

// request returns the command as commandOf gives it for the HTTP write that has caused it.
func (c *Command) request() registry.Command {
	command := c.Command
	if weak, ok := command.(registry.UnlessCreated); ok {
		command = weak.Command
	}
	switch m := command.(type) {
	case registry.DeletePendingChannel:
		return registry.DeleteChannel{Topic: m.Topic, Channel: m.Channel}
	case registry.RelistTopic:
		return registry.CreateTopic(m)
	}
	return command
}

// deletes returns the name whose deletion the command records, and false if there is none.
func (c *Command) deletes() (registry.Name, bool) {
	switch m := c.Command.(type) {
	case registry.DeleteTopic:
		return registry.Name{Topic: m.Topic}, true
	case registry.DeleteChannel:
		return registry.Name(m), c.Refused == nil
	case registry.Prune:
		return registry.Name{Topic: m.Topic, Channel: m.Channel}, c.prunes
	case registry.DeletePendingChannel: // It overrides queued REGISTERs even if it finds no channel.
		return registry.Name{Topic: m.Topic, Channel: m.Channel}, true
	}
	return registry.Name{}, false
}

// Log is what a cluster committed.
type Log struct {
	Entries  int
	Last     uint64
	Commands []Command // in order
	// Answered has the index that was noted with each response over V1; see witness.Answer.
	Answered map[AnswerKey]uint64
	// Arrived has the index that the peer had applied when each change over V1 arrived.
	Arrived map[AnswerKey]uint64
	// Labels tells whose session is whose, by what IDENTIFY gave.
	Labels map[registry.SessionID]string
	// OrphansEnd: sessions of a peer that is cut off for long may end in the round.
	OrphansEnd bool
	// Problems are contradictions between the peers.
	Problems []string
}

// AnswerKey names a change on a connection.
type AnswerKey struct {
	Label string
	N     int
}

// ReadLog reads the witnesses' notes, and the logs on the disks of peers that
// do not run, and puts them together.
func ReadLog(witnessDir string, dataDirs []string) (*Log, error) {
	l := &Log{
		Answered: map[AnswerKey]uint64{}, Arrived: map[AnswerKey]uint64{}, Labels: map[registry.SessionID]string{},
	}
	entries := map[uint64]witness.Entry{}
	err := witness.ReadApplied(witnessDir, func(file string, e witness.Entry) error {
		if old, ok := entries[e.Index]; !ok {
			entries[e.Index] = e
		} else if !same(old, e) {
			l.problem("%s applied another entry at index %d than another peer: term %d and %d", filepath.Base(file), e.Index, e.Term, old.Term)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for index := range entries {
		l.Last = max(l.Last, index)
	}
	for _, dir := range dataDirs {
		if err := l.compareDisk(dir, entries); err != nil {
			return nil, fmt.Errorf("%s: %w", dir, err)
		}
	}
	err = witness.ReadAnswered(witnessDir, func(a witness.Answer) error {
		key := AnswerKey{a.Label, a.N}
		l.Answered[key], l.Arrived[key] = a.Index, a.Arrived
		return nil
	})
	if err != nil {
		return nil, err
	}
	return l, l.decode(entries)
}

func (l *Log) problem(format string, args ...any) {
	l.Problems = append(l.Problems, fmt.Sprintf(format, args...))
}

func same(a, b witness.Entry) bool {
	return a.Term == b.Term && a.Kind == b.Kind && bytes.Equal(a.Data, b.Data)
}

func openLog(dataDir string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{
		Path: filepath.Join(dataDir, "raft", "raft.db"), BoltOptions: &bbolt.Options{ReadOnly: true},
	})
}

// compareDisk holds a stopped peer's log, read with raft-boltdb alone, against what
// was applied.
func (l *Log) compareDisk(dataDir string, entries map[uint64]witness.Entry) (err error) {
	db, err := openLog(dataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	first, err := db.FirstIndex()
	if err != nil {
		return err
	}
	last, err := db.LastIndex()
	if err != nil {
		return err
	}
	if first == 0 {
		return nil
	}
	for index := first; index <= min(last, l.Last); index++ {
		var e raft.Log
		switch err := db.GetLog(index, &e); {
		case errors.Is(err, raft.ErrLogNotFound):
			l.problem("%s has entries from %d on and lacks entry %d", filepath.Base(dataDir), first, index)
			return nil
		case err != nil:
			return fmt.Errorf("entry %d: %w", index, err)
		}
		applied, ok := entries[index]
		onDisk := witness.Entry{Index: index, Term: e.Term, Kind: uint8(e.Type), Data: e.Data}
		switch {
		case ok && !same(applied, onDisk):
			l.problem("%s holds another entry at index %d than was applied", filepath.Base(dataDir), index)
		case !ok && e.Type == raft.LogCommand:
			l.problem("%s holds a command at index %d that nobody applied, though later ones were", filepath.Base(dataDir), index)
		}
	}
	return nil
}

func (l *Log) decode(entries map[uint64]witness.Entry) error {
	indices := make([]uint64, 0, len(entries))
	for index := range entries {
		indices = append(indices, index)
	}
	slices.Sort(indices)
	l.Entries = len(indices)
	type position struct{ epoch, number uint64 }
	latest := map[registry.NodeID]position{}
	for _, index := range indices {
		e := entries[index]
		if raft.LogType(e.Kind) != raft.LogCommand {
			continue
		}
		b, err := fsm.DecodeBatch(e.Data)
		if err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		if b.Origin != "" {
			was, now := latest[b.Origin], position{b.Epoch, b.Number}
			if now.epoch < was.epoch || now.epoch == was.epoch && now.number <= was.number {
				continue // a repetition, or late
			}
			latest[b.Origin] = now
		}
		for _, c := range b.Commands {
			if asked, is := c.(registry.Asked); is {
				c = asked.Command
			}
			if required, is := c.(registry.RequireChannel); is { // The two differ only for channel repair.
				c = registry.CreateChannel(required)
			}
			command := Command{Index: index, Term: e.Term, Origin: b.Origin}
			command.Command, command.requestsRepair = withoutRepair(c)
			l.Commands = append(l.Commands, command)
			if open, ok := c.(registry.OpenSession); ok {
				l.Labels[open.Session] = open.Producer.Version
			}
		}
	}
	return nil
}

// withoutRepair replaces a RegisterAndRepair, conditional or not, by its Register, and reports whether it did.
func withoutRepair(c registry.Command) (registry.Command, bool) {
	switch m := c.(type) {
	case registry.RegisterAndRepair:
		return registry.Register{Session: m.Session, Producer: m.Producer, Topic: m.Topic}, true
	case registry.UnlessDeleted:
		command, replaced := withoutRepair(m.Command)
		return registry.UnlessDeleted{Command: command, After: m.After}, replaced
	}
	return c, false
}
