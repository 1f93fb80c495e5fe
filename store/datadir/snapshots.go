package datadir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/raftlog"
)

// The names but checksum are raft's.
const (
	snapshotsDir = "snapshots" // FileSnapshotStore appends it to its base
	unusableDir  = "unusable"
	snapshotTemp = ".tmp"
	contentFile  = "state.bin"
	metaFile     = "meta.json"
	checksumFile = "checksum" // of meta.json

	// snapshotsKept is how many snapshots raft keeps. If the newest one cannot be read,
	// the previous one is used.
	snapshotsKept = 2
)

// Snapshots is raft's FileSnapshotStore with a checksum of each meta.json, which says
// who votes: raft verifies the content alone.
type Snapshots struct {
	*raft.FileSnapshotStore
	// Stored, if set, is told where each new snapshot ends, once it is on disk and before
	// raft uses it.
	Stored func(end raftlog.Position)
	dir    *Dir
}

func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, transport raft.Transport,
) (raft.SnapshotSink, error) {
	if err := cmp.Or(s.dir.CheckMayWrite(), Room(s.dir.Path(), 0)); err != nil {
		return nil, err
	}
	end := raftlog.Position{Term: term, Index: index}
	s.dir.snapshots.extendTo(end)
	sink, err := s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, transport)
	if err != nil {
		s.dir.noteSnapshotError(err)
		return nil, err
	}
	at := filepath.Join(raftDir, snapshotsDir, sink.ID())
	content, err := openFile(s.dir.Path(at+snapshotTemp, contentFile), os.O_WRONLY, 0)
	if err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return &snapshotSink{sink, s.FileSnapshotStore, s.dir, s.Stored, end, at, content}, nil
}

// snapshotSink adds the checksum, and removes what cannot be finished. Raft leaves it on a
// full disk, which then stays full.
type snapshotSink struct {
	raft.SnapshotSink
	store   *raft.FileSnapshotStore
	dir     *Dir
	stored  func(raftlog.Position) // nil if nobody wants to know
	end     raftlog.Position
	at      string
	content *os.File // raft may keep its own open, and so the space in use
}

func (s *snapshotSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	s.dir.noteSnapshotError(err)
	return n, err
}

// Close finishes the snapshot, then adds the checksum. If a crash prevents that, the
// snapshot is used without one.
func (s *snapshotSink) Close() (err error) {
	defer func() { s.dir.noteSnapshotError(err) }()
	if err := s.dir.CheckMayWrite(); err != nil { // Raft would also delete older snapshots.
		return errors.Join(err, s.Cancel())
	}
	err = s.SnapshotSink.Close()
	if _, missing := os.Lstat(s.dir.Path(s.at)); missing != nil {
		return errors.Join(err, s.remove())
	}
	_ = s.content.Close() // nothing was written through it
	if err != nil {
		return err
	}
	meta, err := s.dir.readFile(filepath.Join(s.at, metaFile))
	if err != nil {
		return err
	}
	if err := s.dir.writeFile(filepath.Join(s.at, checksumFile), []byte(raftlog.Checksum(meta))); err != nil {
		return err
	}
	s.dir.snapshotFailure.Store(nil)
	s.dir.rememberSnapshot(s.store, s.ID(), s.end)
	if s.stored != nil {
		s.stored(s.end)
	}
	return nil
}

func (s *snapshotSink) Cancel() error {
	_ = s.SnapshotSink.Cancel() // fails if the disk is full, and removes nothing then
	return s.remove()
}

func (s *snapshotSink) remove() error {
	_ = s.content.Truncate(0) // fails at a second call, which raft makes
	_ = s.content.Close()
	return os.RemoveAll(s.dir.Path(s.at + snapshotTemp))
}

// OpenSnapshots opens raft's snapshot store and removes what a crash left
// half-written in it, which raft never does. Raft must not be running.
func (d *Dir) OpenSnapshots(logger hclog.Logger) (*Snapshots, error) {
	if err := d.makeSubdir(raftDir); err != nil {
		return nil, err
	}
	if err := d.makeSubdir(raftDir, snapshotsDir); err != nil {
		return nil, err
	}
	if err := d.removeUnfinished(); err != nil {
		return nil, err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(d.Path(raftDir), snapshotsKept, logger)
	return &Snapshots{FileSnapshotStore: files, dir: d}, err
}

func (d *Dir) removeUnfinished() error {
	_, unfinished, err := d.snapshotDirs()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range unfinished {
		err = errors.Join(err, os.RemoveAll(d.Path(raftDir, snapshotsDir, name)))
	}
	return err
}

// newestSnapshot returns the position of the newest snapshot that can be read, the zero
// Position if there is none, and the names of those that cannot.
func (d *Dir) newestSnapshot(logger hclog.Logger, usable func(io.Reader) error) (newest raftlog.Position, damaged []string, err error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(d.Path(raftDir), snapshotsKept, logger)
	if err != nil {
		return newest, nil, err
	}
	all, damaged, err := d.readSnapshots()
	if err != nil {
		return newest, nil, err
	}
	for _, s := range all {
		_, content, err := files.Open(s.ID) // verifies the checksum of the whole content
		if err == nil && usable != nil {
			err = usable(content)
		}
		if content != nil {
			err = errors.Join(err, content.Close())
		}
		switch {
		case err == nil:
			newest = raftlog.Position{Term: s.Term, Index: s.Index}
			d.rememberSnapshot(files, s.ID, newest)
			return newest, damaged, nil
		case errors.Is(err, store.ErrRefused):
			return newest, nil, fmt.Errorf("snapshot %s: %w", s.ID, err)
		}
		damaged = append(damaged, s.ID)
	}
	return newest, damaged, nil
}

// readSnapshots returns the snapshots whose meta.json is sound, newest first, which
// is the order in which raft tries them, and the names of the others.
func (d *Dir) readSnapshots() (sound []raft.SnapshotMeta, bad []string, err error) {
	names, _, err := d.snapshotDirs()
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		meta, err := d.readMeta(name)
		if err != nil {
			bad = append(bad, name)
			continue
		}
		sound = append(sound, meta)
	}
	slices.SortFunc(sound, func(a, b raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return sound, bad, nil
}

func (d *Dir) readMeta(name string) (meta raft.SnapshotMeta, err error) {
	at := filepath.Join(raftDir, snapshotsDir, name)
	data, err := d.readFile(filepath.Join(at, metaFile))
	if err != nil {
		return meta, err
	}
	sum, err := d.readFile(filepath.Join(at, checksumFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return meta, err
	}
	if err == nil && string(sum) != raftlog.Checksum(data) {
		return meta, store.ErrDamaged
	}
	if err := json.Unmarshal(data, &meta); err != nil {
		return meta, err
	}
	if meta.ID != name {
		return meta, store.ErrDamaged
	}
	return meta, nil
}

// moveAway moves the snapshots to where raft does not look, in place of those before.
func (d *Dir) moveAway(names []string) error {
	if len(names) == 0 {
		return nil
	}
	if err := errors.Join(os.RemoveAll(d.Path(raftDir, unusableDir)), d.makeSubdir(raftDir, unusableDir)); err != nil {
		return err
	}
	for _, name := range names {
		if err := os.Rename(d.Path(raftDir, snapshotsDir, name), d.Path(raftDir, unusableDir, name)); err != nil {
			return err
		}
	}
	return errors.Join(SyncDir(d.Path(raftDir, unusableDir)), SyncDir(d.Path(raftDir, snapshotsDir)))
}

// snapshotDirs returns the names of all that could be snapshots, and of those
// that raft was writing when it ended.
func (d *Dir) snapshotDirs() (finished, unfinished []string, err error) {
	entries, err := os.ReadDir(d.Path(raftDir, snapshotsDir))
	if err != nil {
		return nil, nil, err
	}
	for _, entry := range entries {
		switch {
		case !entry.IsDir():
		case strings.HasSuffix(entry.Name(), snapshotTemp):
			unfinished = append(unfinished, entry.Name())
		default:
			finished = append(finished, entry.Name())
		}
	}
	return finished, unfinished, nil
}

// parseSnapshotName reads the name that raft gave to a snapshot:
// term-index-milliseconds.
func parseSnapshotName(name string) (at raftlog.Position, begun time.Time, ok bool) {
	var stamp int64
	n, err := fmt.Sscanf(name, "%d-%d-%d", &at.Term, &at.Index, &stamp)
	return at, time.UnixMilli(stamp), err == nil && n == 3
}

// LastSnapshot returns when this peer began the newest snapshot, or began to
// receive it; the zero time if there is none.
func (d *Dir) LastSnapshot() (last time.Time, err error) {
	names, _, err := d.snapshotDirs()
	for _, name := range names {
		if _, begun, ok := parseSnapshotName(name); ok && begun.After(last) {
			last = begun
		}
	}
	return last, err
}
