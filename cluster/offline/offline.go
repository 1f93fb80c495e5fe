// Package offline works on the data directories of peers that do not run. It shows
// what a directory holds, and makes a new cluster of one when the quorum is lost
// for good (recover.go). lookupctl uses it.
//
// It never talks to a peer, and it changes nothing except in Recover. Package store
// opens the directories and finds damage.
package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/lineage"
)

// Peer is what the data directory of a stopped peer holds.
type Peer struct {
	Path      string          `json:"path"`
	ID        registry.NodeID `json:"id"`
	ClusterID string          `json:"cluster_id"`
	Epoch     uint64          `json:"epoch"`
	Term      uint64          `json:"term"`
	FirstLog  uint64          `json:"first_log"` // 0 if the log is empty
	LastTerm  uint64          `json:"last_term"` // of the last entry, in log or snapshot
	LastIndex uint64          `json:"last_index"`
	Snapshot  uint64          `json:"snapshot"` // index of the newest, 0 without
	// LostEntries is how many entries after LastIndex the peer once had. If it is not 0, lookupd refuses to start.
	LostEntries uint64 `json:"lost_entries,omitempty"`
	// Mismatch is not nil if the files do not belong together, so that a start and a recovery fail.
	Mismatch error `json:"-"`
	// Lineage is the history in the log. KeepsLineage is false if the peer has last run a release that ignores it.
	Lineage      lineage.Lineage `json:"-"`
	KeepsLineage bool            `json:"-"`
	// Voters and NonVoters are the latest configuration, committed or not.
	Voters    []registry.NodeID `json:"voters"`
	NonVoters []registry.NodeID `json:"non_voters"`
}

// Compare orders peers as an election does: by term, then by length of the log.
func (p Peer) Compare(other Peer) int {
	return cmp.Or(cmp.Compare(p.LastTerm, other.LastTerm), cmp.Compare(p.LastIndex, other.LastIndex))
}

// Lacks reports whether p's log lacks an entry that other has seen committed.
func (p Peer) Lacks(other Peer) bool { return p.Lineage.Lacks(other.Lineage, other.Lineage.Committed) }

// Examine reads a data directory without changing it. Its errors are
// datadir.OpenOffline's.
func Examine(path string) (p Peer, err error) {
	o, err := datadir.OpenOffline(path)
	if err != nil {
		return p, err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	p = Peer{
		Path: path, ID: o.Identity.NodeID, ClusterID: o.Identity.ClusterID, Epoch: o.Identity.Epoch, Term: o.Term,
		FirstLog: o.First.Index, LastTerm: o.Last.Term, LastIndex: o.Last.Index, Mismatch: o.Mismatch,
		Voters: []registry.NodeID{}, NonVoters: []registry.NodeID{}, Lineage: o.Lineage,
		KeepsLineage: o.Identity.KeepsLineage,
	}
	var configuration raft.Configuration
	if len(o.Snapshots) > 0 {
		newest := o.Snapshots[0]
		p.Snapshot, configuration = newest.Index, newest.Configuration
		if newest.Index > p.LastIndex {
			p.LastTerm, p.LastIndex = newest.Term, newest.Index
		}
		p.Mismatch = cmp.Or(p.Mismatch, checkUnfinishedRecovery(path, o))
	}
	p.LostEntries = max(o.Marked, p.LastIndex) - p.LastIndex
	err = o.Entries(p.Snapshot+1, func(entry *raft.Log) error {
		if entry.Type == raft.LogConfiguration {
			configuration = raft.DecodeConfiguration(entry.Data) // OpenOffline has tried
		}
		return nil
	})
	for _, s := range configuration.Servers {
		if s.Suffrage == raft.Voter {
			p.Voters = append(p.Voters, registry.NodeID(s.ID))
		} else {
			p.NonVoters = append(p.NonVoters, registry.NodeID(s.ID))
		}
	}
	slices.Sort(p.Voters)
	slices.Sort(p.NonVoters)
	return p, err
}

// Entry is one entry of a stopped peer's log.
type Entry struct {
	Index, Term uint64
	Kind        string // command, configuration, noop or barrier
	What        string
	Bytes       int
}

// ReadLog calls fn for the entries of a stopped peer's log, from an index on, until
// fn returns false.
func ReadLog(path string, from uint64, fn func(Entry) bool) (err error) {
	o, err := datadir.OpenOffline(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	enough := errors.New("enough")
	err = o.Entries(from, func(l *raft.Log) error {
		if !fn(describe(l)) {
			return enough
		}
		return nil
	})
	if errors.Is(err, enough) {
		return nil
	}
	return err
}

func describe(l *raft.Log) Entry {
	e := Entry{Index: l.Index, Term: l.Term, Bytes: len(l.Data)}
	switch l.Type {
	case raft.LogCommand:
		e.Kind = "command"
		batch, err := fsm.DecodeBatch(l.Data)
		if err != nil {
			e.What = err.Error()
			break
		}
		e.What = "by the leader:"
		if batch.Origin != "" {
			e.What = fmt.Sprintf("by %s, start %d, batch %d:", batch.Origin, batch.Epoch, batch.Number)
		}
		for _, c := range batch.Commands {
			by := ""
			if asked, is := c.(registry.Asked); is {
				c, by = asked.Command, " for "+asked.By
			}
			if conditional, is := c.(registry.UnlessChanged); is {
				c, by = conditional.Command, fmt.Sprintf("%s unless changed after %d", by, conditional.After)
			}
			if conditional, is := c.(registry.UnlessCreated); is {
				c, by = conditional.Command, fmt.Sprintf("%s unless created after %d", by, conditional.After)
			}
			e.What += fmt.Sprintf(" %s%+v", strings.TrimPrefix(fmt.Sprintf("%T", c), "registry."), c) + by
		}
	case raft.LogConfiguration:
		e.Kind = "configuration"
		for _, s := range raft.DecodeConfiguration(l.Data).Servers {
			e.What += fmt.Sprintf("%s %s ", s.Suffrage, s.ID)
		}
	case raft.LogBarrier:
		e.Kind = "barrier"
	default:
		e.Kind = "noop"
	}
	return e
}

// Rebuild calls fn with a snapshot of the registry that a stopped peer would have
// with all of its log applied, entries that were never committed included. It
// builds that in the empty directory scratch.
func Rebuild(path, scratch string, fn func(io.Reader) error) (err error) {
	o, err := datadir.OpenOffline(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	failed, fatal := context.WithCancelCause(context.Background())
	defer fatal(nil)
	machine, err := fsm.New(fsm.Config{
		Dir: scratch, ClusterID: func() string { return o.Identity.ClusterID }, Logger: slog.New(slog.DiscardHandler), OnFatal: fatal,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, machine.Close()) }()
	next, err := restoreNewest(o, machine)
	if err != nil {
		return err
	}
	err = o.Entries(next, func(entry *raft.Log) error {
		if entry.Index != next {
			return fmt.Errorf("%w: entries %d to %d of the log are missing", store.ErrDamaged, next, entry.Index-1)
		}
		next++
		machine.ApplyBatch([]*raft.Log{entry})
		return context.Cause(failed)
	})
	if err != nil {
		return err
	}
	if len(o.Snapshots) > 0 && next <= o.Snapshots[0].Index {
		return fmt.Errorf("%w: its newest snapshot ends at entry %d and cannot be restored, and the log ends before", store.ErrDamaged, o.Snapshots[0].Index)
	}
	saved, _, err := machine.Save()
	if err != nil {
		return err
	}
	defer saved.Close()
	return fn(saved)
}

// restoreNewest restores the newest intact snapshot and returns the index of the
// first entry after it.
func restoreNewest(o *datadir.Offline, machine *fsm.FSM) (next uint64, err error) {
	var errs []error
	for _, s := range o.Snapshots {
		content, err := o.OpenSnapshot(s.ID)
		if err == nil {
			err = errors.Join(machine.Restore(content), content.Close())
		}
		if err == nil {
			return s.Index + 1, nil
		}
		errs = append(errs, fmt.Errorf("snapshot %s: %w", s.ID, err))
	}
	if len(errs) > 0 && o.First.Index > 1 {
		return 0, errors.Join(errs...)
	}
	return 1, nil
}
