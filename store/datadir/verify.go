package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/hashicorp/go-hclog"

	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/raftlog"
)

// Reasons to refuse an identity and a log that do not belong together.
var (
	// ErrLogMissing: raft has run under this identity, and its log is gone. With an
	// empty log the peer would forget the votes that it gave.
	ErrLogMissing = fmt.Errorf("%w: the raft log is missing", store.ErrRefused)
	// ErrLogOlder: the log is behind what the identity has seen of it.
	ErrLogOlder = fmt.Errorf("%w: the raft log is an older copy", store.ErrRefused)
	// ErrLogForeign: the log was written under another node id.
	ErrLogForeign = fmt.Errorf("%w: the raft log belongs to another peer", store.ErrRefused)
	// ErrIdentityMissing: there is a log or a snapshot, but no identity.
	ErrIdentityMissing = fmt.Errorf("%w: node.json, which identifies the peer, is missing", store.ErrRefused)
	// ErrIdentityOlder: the identity is behind what the log has seen of it.
	ErrIdentityOlder = fmt.Errorf("%w: node.json is an older copy", store.ErrRefused)
)

const (
	logFile = "raft.db"
	// tornLimit is more than bbolt and raft-boltdb write to a new file before
	// raft writes, on machines with pages of 4 KiB.
	tornLimit = 64 << 10
)

// OpenLog opens the log, or makes an empty one if raft has never run under the
// identity in the directory. It fails with store.ErrDamaged, ErrLogMissing,
// ErrIdentityMissing, or LoadIdentity's errors; the file is then unchanged.
//
// Verify decides whether the log belongs to the identity and the snapshots.
func (d *Dir) OpenLog(cfg raftlog.Config) (*raftlog.Log, error) {
	if err := d.makeSubdir(raftDir); err != nil {
		return nil, err
	}
	found, err := d.checkLog()
	if errors.Is(err, errTornLog) {
		err = dirError(d.named(raftDir, logFile), os.Remove(d.Path(raftDir, logFile)))
	}
	if err != nil {
		return nil, err
	}
	log, err := raftlog.Open(d.Path(raftDir, logFile), found, cfg)
	if err != nil {
		return nil, dirError(d.named(raftDir, logFile), err)
	}
	// bbolt syncs the file, not its name.
	if err := errors.Join(SyncDir(d.Path(raftDir)), SyncDir(d.Path())); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	d.log.Store(log)
	return log, nil
}

// errTornLog means that raft has never run, and that a crash has torn the first write of the log.
var errTornLog = errors.New("the log was never completed")

// checkLog reads the whole log, and changes nothing.
func (d *Dir) checkLog() (found raftlog.Contents, err error) {
	path := d.Path(raftDir, logFile)
	defer func() { err = dirError(d.named(raftDir, logFile), err) }()
	id, _, err := d.LoadIdentity()
	if err != nil {
		return found, err
	}
	var size int64
	file, err := openFile(path, os.O_RDONLY, 0)
	if err == nil {
		size, err = file.Seek(0, io.SeekEnd)
		err = errors.Join(err, file.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return found, err
	}
	if size == 0 {
		if id.Epoch > 0 {
			return found, ErrLogMissing
		}
		return found, nil
	}
	found, err = raftlog.Check(path)
	switch {
	case id.Epoch > 0:
	case errors.Is(err, store.ErrDamaged) && size <= tornLimit:
		return found, errTornLog
	case err == nil && !found.Empty():
		err = ErrIdentityMissing
	}
	return found, err
}

// Verify makes sure, before raft starts, that id, log and the snapshots belong
// together and that raft can start from them: there is no gap between the newest
// snapshot that can be read and the log. A new identity must be verified too: there may
// be snapshots of a peer that lost its own.
//
// Unless usable is nil, Verify calls it with the content of a snapshot, to ask whether
// the state machine can restore it. An error that wraps store.ErrRefused (another
// cluster's snapshot) is returned, any other means that the snapshot is damaged.
//
// Damaged snapshots are moved away, so that neither a restart nor a follower that needs
// one depends on them; their names are returned. If the log does not reach as far as
// one of them, what it had is lost, and Verify fails with store.ErrDamaged, as it does
// for a gap. After an error nothing was changed.
//
// Entries that the newest snapshot has replaced are removed from the log.
func (d *Dir) Verify(id Identity, log *raftlog.Log, logger hclog.Logger, usable func(io.Reader) error) (damaged []string, err error) {
	newest, damaged, err := d.newestSnapshot(logger, usable)
	if err != nil {
		return nil, err
	}
	found := log.Found()
	if err := checkLogOf(id, found, newest); err != nil {
		file := d.named(raftDir, logFile)
		if errors.Is(err, ErrIdentityMissing) || errors.Is(err, ErrIdentityOlder) {
			file = d.named(identityFile)
		}
		err = fmt.Errorf("%s: %w", file, err)
		if len(damaged) > 0 {
			err = fmt.Errorf("%w; these snapshots cannot be read: %v", err, damaged)
		}
		return nil, err
	}
	end := max(newest.Index, found.Last.Index)
	for _, name := range damaged {
		if at, _, ok := parseSnapshotName(name); ok && at.Index > end {
			return nil, fmt.Errorf("%s: %w: the snapshot cannot be read, and the log ends at entry %d",
				d.named(raftDir, snapshotsDir, name), store.ErrDamaged, end)
		}
	}
	if err := d.moveAway(damaged); err != nil {
		return damaged, err
	}
	return damaged, log.RemoveReplaced(newest)
}

// checkLogOf makes sure that a log is that of id and continues the snapshot, the zero
// Position if there is none.
//
// Up to the snapshot the log may have gaps and terms that go back: what was there when
// a snapshot was installed, and is never applied. After the snapshot raft would panic on
// either.
func checkLogOf(id Identity, log raftlog.Contents, snapshot raftlog.Position) error {
	next := snapshot.Index + 1
	switch s := log.Stable; {
	case id.Epoch == 0 && (!log.Empty() || snapshot.Index > 0):
		return ErrIdentityMissing
	case id.Epoch == 0: // an owner may be there: a crash came before the identity was saved
	case s.NodeID == "":
		return fmt.Errorf("%w: the file exists, but raft has never written to it", ErrLogMissing)
	case s.NodeID != id.NodeID:
		return fmt.Errorf("%w: it belongs to %s, but node.json names %s", ErrLogForeign, s.NodeID, id.NodeID)
	case s.Epoch < id.Epoch:
		return fmt.Errorf("%w: it is from start %d of this peer, but node.json is from start %d", ErrLogOlder, s.Epoch, id.Epoch)
	case s.Epoch > id.Epoch+1 && s.PreviousEpoch != id.Epoch: // one ahead: a crash came before the identity was saved
		return fmt.Errorf("%w: it is from start %d of this peer, but the raft log is from start %d", ErrIdentityOlder, id.Epoch, s.Epoch)
	}
	term := log.Stable.Term
	switch {
	case term < max(log.Last.Term, log.Stable.VoteTerm, snapshot.Term):
		return fmt.Errorf("%w: the current term is %d, the last entry is of term %d, the vote of %d, the snapshot of %d",
			store.ErrDamaged, term, log.Last.Term, log.Stable.VoteTerm, snapshot.Term)
	case log.Last.Index >= next && log.First.Index > next:
		return fmt.Errorf("%w: there is a gap before entry %d", store.ErrDamaged, log.First.Index)
	case log.First.Index == next && log.First.Term < snapshot.Term:
		return fmt.Errorf("%w: the term goes back from %d to %d at entry %d", store.ErrDamaged, snapshot.Term, log.First.Term, next)
	}
	// The log's end goes back only when a leader of a later term overwrites it, and
	// that leader's term is stored first.
	last := max(log.Last.Index, snapshot.Index)
	if term < id.LastTerm || term == id.LastTerm && last < id.LastIndex {
		return fmt.Errorf("%w: it ends at entry %d of term %d, but node.json knows of entry %d of term %d",
			ErrLogOlder, last, term, id.LastIndex, id.LastTerm)
	}
	if last < log.Marked {
		return fmt.Errorf("%w: it ends at entry %d, but raft.db.end shows that it had reached entry %d",
			store.ErrDamaged, last, log.Marked)
	}
	return nil
}
