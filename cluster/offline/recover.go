package offline

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

// Recover makes the peer of a data directory the only voter of a new cluster that
// keeps its registry. It treats all entries of the log as committed, also those that
// never were. The new cluster gets a new id, so that peers of the old one cannot
// elect a second leader beside it. No process may use the directory. Copy it first:
// after a crash half way, lookupd refuses the directory.
//
// If an entry cannot be applied, Recover fails before it writes a snapshot or empties the log.
func Recover(path string) (p Peer, err error) {
	if p, err = Examine(path); err != nil || p.Mismatch != nil {
		return p, cmp.Or(err, p.Mismatch)
	}
	dir, err := datadir.OpenByName(path)
	if err != nil {
		return p, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	id, _, err := dir.LoadIdentity()
	if err != nil {
		return p, err
	}
	var next [16]byte
	rand.Read(next[:]) // never fails
	recovered := id
	recovered.ClusterID, recovered.Founders = hex.EncodeToString(next[:]), nil
	recovered.Recovery = datadir.Recovery{At: time.Now().UnixMilli(), Epoch: id.Epoch}
	if err := rewriteRaft(dir, id, recovered.ClusterID); err != nil {
		return p, err
	}
	// The addresses are those of the old cluster's peers, and what raft/peers.json asks for is done.
	for _, path := range []string{dir.Path("peers.json"), peersFile(path)} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return p, err
		}
	}
	if err := dir.SaveIdentity(recovered); err != nil {
		return p, err
	}
	p.ClusterID, p.Voters, p.NonVoters = recovered.ClusterID, []registry.NodeID{id.NodeID}, []registry.NodeID{}
	return p, nil
}

// checkUnfinishedRecovery returns an error if the newest snapshot comes from a recovery that did not finish, and
// its registry ends before the entry that Raft takes it to end at. Earlier releases wrote such a snapshot, and emptied
// the log, when they could not apply an entry. Nothing shows whether the missing entries changed the registry.
func checkUnfinishedRecovery(path string, o *datadir.Offline) error {
	newest := o.Snapshots[0]
	content, err := o.OpenSnapshot(newest.ID)
	if err != nil {
		return nil // A recovery does without an unreadable snapshot if it can, and fails otherwise.
	}
	defer content.Close()
	info, err := fsm.Inspect(content)
	if err != nil || info.ClusterID == o.Identity.ClusterID || info.Index >= newest.Index {
		return nil
	}
	return fmt.Errorf("%s: %w: an earlier recovery did not finish, and left a %w that lacks entries %d to %d",
		path, store.ErrRefused, fsm.ErrForeignSnapshot, info.Index+1, newest.Index)
}

// rewriteRaft puts all of the log into a snapshot of the new cluster and empties
// the log.
func rewriteRaft(dir *datadir.Dir, id datadir.Identity, next string) (err error) {
	failed, fatal := context.WithCancelCause(context.Background())
	defer fatal(nil)
	defer func() { err = cmp.Or(context.Cause(failed), err) }() // RecoverCluster does not wrap errors.
	logs, err := dir.OpenLog(raftlog.Config{OnFatal: fatal})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	quiet := hclog.NewNullLogger()
	clusterID := id.ClusterID // of the snapshot that is restored, then of the new one
	usable := func(r io.Reader) error {
		info, err := fsm.Inspect(r)
		if err == nil { // another cluster's, if an earlier recovery was cut off before it stored the identity
			clusterID = info.ClusterID
		}
		return err
	}
	logs.IgnoreEndMark() // Emptying the log clears the mark, so an interrupted recovery leaves it in force.
	if _, err := dir.Verify(id, logs, quiet, usable); err != nil {
		return err
	}
	state, err := dir.MakeState()
	if err != nil {
		return err
	}
	machine, err := fsm.New(fsm.Config{
		Dir: state, ClusterID: func() string { return clusterID }, Logger: slog.New(slog.DiscardHandler), OnFatal: fatal,
		Room: func(bytes int64) error { return datadir.Room(state, bytes) },
	})
	if err != nil {
		return err
	}
	defer func() {
		if err == nil { // else Close may wait for a snapshot that RecoverCluster has not released
			err = machine.Close()
		}
	}()
	snapshots, err := dir.OpenSnapshots(quiet)
	if err != nil {
		return err
	}
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger, cfg.NoLegacyTelemetry = raft.ServerID(id.NodeID), quiet, true
	_, transport := raft.NewInmemTransport(raft.ServerAddress(id.NodeID))
	alone := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id.NodeID), Address: raft.ServerAddress(id.NodeID)}}}
	end, err := endOfData(logs, snapshots)
	if err != nil {
		return err
	}
	begin := func() (configurationIndex uint64) {
		clusterID = next
		return machine.ConfigurationIndex()
	}
	return raft.RecoverCluster(cfg, recoveryFSM{machine, end}, logs, logs, newSnapshots{snapshots, end, begin},
		transport, alone)
}

// endOfData returns the position of the last entry, in the log or in a snapshot.
func endOfData(logs *raftlog.Log, snapshots *datadir.Snapshots) (end raftlog.Position, err error) {
	if end.Term, end.Index, err = logs.LastTermIndex(); err != nil {
		return end, err
	}
	kept, err := snapshots.List()
	if len(kept) > 0 && kept[0].Index > end.Index {
		end = raftlog.Position{Term: kept[0].Term, Index: kept[0].Index}
	}
	return end, err
}

// recoveryFSM makes the registry in the new snapshot end at the last entry, even if that is not a command. This tells
// checkUnfinishedRecovery that the snapshot is complete.
type recoveryFSM struct {
	*fsm.FSM
	end raftlog.Position
}

func (f recoveryFSM) Snapshot() (raft.FSMSnapshot, error) {
	f.Apply(&raft.Log{Type: raft.LogNoop, Term: f.end.Term, Index: f.end.Index}) // FSM.Snapshot reports a failure.
	return f.FSM.Snapshot()
}

// newSnapshots checks and corrects the snapshot that RecoverCluster takes.
type newSnapshots struct {
	*datadir.Snapshots
	end   raftlog.Position
	begin func() (configurationIndex uint64)
}

func (s newSnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	_ uint64, transport raft.Transport,
) (raft.SnapshotSink, error) {
	// RecoverCluster silently uses an older snapshot if it cannot restore the newest one.
	if index < s.end.Index {
		return nil, fmt.Errorf("the newest snapshot ends at entry %d and cannot be restored, and the log ends before",
			s.end.Index)
	}
	// RecoverCluster passes 1 as the configuration's index. The state knows the last one, and Raft would refuse every
	// later change as meant for another configuration.
	return s.Snapshots.Create(version, index, term, configuration, max(s.begin(), 1), transport)
}

// ErrPeersFile: raft/peers.json asks for a recovery, as operators of Consul and Nomad
// do it. lookupd does not do it at its start: a start after a crash would repeat it,
// and two peers that recover from their own logs would differ.
var ErrPeersFile = fmt.Errorf("%w: raft/peers.json asks for a recovery", store.ErrRefused)

// peersFile is where raft's users put the configuration to recover with.
func peersFile(dir string) string { return filepath.Join(dir, "raft", "peers.json") }

// RefusePeersFile returns ErrPeersFile if there is one.
func RefusePeersFile(dir string) error {
	_, err := os.Lstat(peersFile(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return cmp.Or(err, ErrPeersFile)
}

// CheckPeersFile returns nil unless raft/peers.json in a data directory asks for
// something else than Recover does for the peer whose directory it is: to make it
// the only voter.
func CheckPeersFile(dir string, peer registry.NodeID) error {
	err := RefusePeersFile(dir)
	if !errors.Is(err, ErrPeersFile) {
		return err
	}
	const longest = 64 << 10
	if info, err := os.Lstat(peersFile(dir)); err != nil || !info.Mode().IsRegular() || info.Size() > longest {
		return errors.Join(fmt.Errorf("%s must be a regular file of at most %d bytes: correct it, or delete it", peersFile(dir), longest), err)
	}
	configuration, err := raft.ReadConfigJSON(peersFile(dir))
	if err != nil {
		return fmt.Errorf("%s: %w", peersFile(dir), err)
	}
	var named []registry.NodeID
	for _, s := range configuration.Servers {
		named = append(named, registry.NodeID(s.ID))
	}
	if !slices.Equal(named, []registry.NodeID{peer}) {
		return fmt.Errorf("%s lists %v, but recovery starts with this peer alone: list only %s, or delete the file. The others join later, with empty data directories",
			peersFile(dir), named, peer)
	}
	return nil
}
