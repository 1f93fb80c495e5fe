package raftlog

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Keys that raft uses, and ours.
const (
	keyCurrentTerm = "CurrentTerm"
	keyVoteTerm    = "LastVoteTerm"
	keyVoteFor     = "LastVoteCand"
	keyPeer        = "lookupd.peer" // Checksum of a Stable in JSON, and that
)

// These keys tell lookupd's log from that of another program that uses raft-boltdb, even in a damaged file.
const (
	OwnKey     = keyPeer
	ForeignKey = keyCurrentTerm // Log stores the term under OwnKey.
)

// errNoKey: raft has no such key, or names a candidate before the vote's term.
var errNoKey = errors.New("not a key of raft")

// Stable is all of the stable store: the peer that owns the log, its latest start, and
// raft's current term and last vote, 0 and "" for never. It is stored as one value, so
// that no damage can hide the vote alone.
type Stable struct {
	NodeID                registry.NodeID
	Epoch, Term, VoteTerm uint64
	VoteFor               string

	// Releases up to 0.6.0 drop these fields at their start.

	// PreviousEpoch was in the peer's identity when Epoch began.
	PreviousEpoch uint64 `json:",omitempty"`
	// FirstEpoch is the start since which the lineage and the commit mark have been maintained without a break, or 0.
	// Both name it, so they do not apply once an older release has run, which may have replaced any entry.
	FirstEpoch uint64 `json:",omitempty"`
}

// Set implements raft.StableStore. Raft stores a vote's term first and its
// candidate then; here both become durable with the candidate.
func (l *Log) Set(key, value []byte) error {
	return l.change(func(p *Stable) error {
		if string(key) != keyVoteFor || l.voteTerm == 0 {
			return fmt.Errorf("%w: %q", errNoKey, key)
		}
		p.VoteTerm, p.VoteFor = l.voteTerm, string(value)
		return nil
	})
}

func (l *Log) SetUint64(key []byte, value uint64) error {
	return l.change(func(p *Stable) error {
		switch string(key) {
		case keyCurrentTerm:
			p.Term = value
		case keyVoteTerm:
			l.voteTerm = value
		default:
			return fmt.Errorf("%w: %q", errNoKey, key)
		}
		return nil
	})
}

// SetOwner stores which peer writes the log from now on, which start of it, and which start came before.
func (l *Log) SetOwner(id registry.NodeID, previous, epoch uint64) error {
	var owner Stable
	err := l.change(func(p *Stable) error {
		p.NodeID, p.PreviousEpoch, p.Epoch = id, previous, epoch
		p.FirstEpoch = cmp.Or(p.FirstEpoch, epoch)
		owner = *p
		return nil
	})
	if err != nil {
		return err
	}
	l.commitMark.open(l.path, owner, l.found.Commit)
	return l.guard.run("mark the end of the log", func() error {
		end, err := l.backend.LastIndex()
		if err == nil {
			l.endMark.raise(l.path, owner, end)
		}
		return err
	})
}

// change stores what edit makes of the record.
func (l *Log) change(edit func(*Stable) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.stable
	if err := edit(&next); err != nil || next == l.stable {
		return err
	}
	data, err := json.Marshal(next)
	if err != nil {
		return err
	}
	err = l.guard.run("write stable store", func() error {
		return l.backend.Set([]byte(keyPeer), append([]byte(Checksum(data)), data...))
	})
	if err == nil {
		l.stable = next
	}
	return err
}

func (l *Log) Get(key []byte) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if string(key) != keyVoteFor || l.stable.VoteTerm == 0 {
		return nil, raftboltdb.ErrKeyNotFound
	}
	return []byte(l.stable.VoteFor), nil
}

func (l *Log) GetUint64(key []byte) (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	value := map[string]uint64{keyCurrentTerm: l.stable.Term, keyVoteTerm: l.stable.VoteTerm}[string(key)]
	if value == 0 {
		return 0, raftboltdb.ErrKeyNotFound
	}
	return value, nil
}

func readStable(from raft.StableStore) (p Stable, err error) {
	value, err := from.Get([]byte(keyPeer))
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return p, nil
	}
	if err != nil {
		return p, err
	}
	sum := min(len(Checksum(nil)), len(value))
	if Checksum(value[sum:]) != string(value[:sum]) {
		return p, fmt.Errorf("%w: the checksum of the term and the vote is wrong", store.ErrDamaged)
	}
	return p, json.Unmarshal(value[sum:], &p)
}
