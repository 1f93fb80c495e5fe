package raftlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/lineage"
)

const (
	defaultHungAfter = 10 * time.Second
	openTimeout      = time.Second
	fileMode         = 0o600
)

var (
	// ErrChecksum: an entry is not what its leader wrote. StoreLogs returns it
	// for one that arrives so, and stores nothing.
	ErrChecksum = errors.New("checksum of a log entry is wrong")
	// ErrDiskHung is passed to OnFatal if an operation takes longer than HungAfter.
	ErrDiskHung = errors.New("disk is hung")
)

// Config is what Open needs to know.
type Config struct {
	// OnFatal is called once, with the first error after which the log must not
	// be used: a failed write (the kernel may take pages that it could not
	// write for clean ones, so trying again may succeed without having
	// written), damage found while running, an operation that hangs. It must
	// end the process without touching the disk again. Other operations block
	// meanwhile. Tests may let it return: every operation then fails with that error.
	OnFatal func(error)
	// HungAfter is how long an operation may take, 0 for 10 s.
	HungAfter time.Duration
	// Stored, if set, is told how long StoreLogs took to have entries on disk.
	Stored func(time.Duration)
	// Retry, if set, runs each transaction, and may repeat it after an error that is known
	// to be harmless. HungAfter applies to each attempt.
	Retry func(transaction func() error) error
}

// backend is what Log needs of raft-boltdb, so that tests can put failures in between.
type backend interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// Log implements raft.LogStore and raft.StableStore. Its errors are raft-boltdb's,
// unchanged: raft knows ErrLogNotFound by identity and a missing key by its text.
//
// The methods of raft's interfaces may be called from any goroutine; those of
// the vote come from raft's main goroutine alone.
type Log struct {
	backend backend
	guard   *diskGuard
	stored  func(time.Duration)
	path    string
	file    *os.File // bbolt owns it.
	found   Contents
	endMark endMarkWriter

	commitMark commitMarkWriter
	lineageMu  sync.Mutex // It is never held during I/O.
	lineage    lineage.Lineage

	mu       sync.Mutex // held while the stable store is written; OnFatal may be called with it
	stable   Stable     // as on disk
	voteTerm uint64     // term of the vote that raft is about to give, 0 if none

	savedTerm lineage.Term // savedTerm is the last run that this start has saved under keyLineage. mu guards it.
}

var (
	_ raft.LogStore          = (*Log)(nil)
	_ raft.StableStore       = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
)

// Open opens the log at path, of which Check has returned found, or makes an empty one.
func Open(path string, found Contents, cfg Config) (*Log, error) {
	cfg.HungAfter = cmp.Or(cfg.HungAfter, defaultHungAfter)
	if cfg.Stored == nil {
		cfg.Stored = func(time.Duration) {}
	}
	if cfg.Retry == nil {
		cfg.Retry = func(transaction func() error) error { return transaction() }
	}
	store, file, err := openBackend(path, false)
	if err != nil {
		return nil, err
	}
	guard := &diskGuard{
		path: path, onFatal: cfg.OnFatal, hungAfter: cfg.HungAfter, retry: cfg.Retry, reported: make(chan struct{}),
	}
	return &Log{
		backend: store, guard: guard, stored: cfg.Stored,
		path: path, file: file, found: found, stable: found.Stable,
	}, nil
}

func openBackend(path string, readOnly bool) (store *raftboltdb.BoltStore, file *os.File, err error) {
	store, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{
		Timeout:        openTimeout,
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
		ReadOnly:       readOnly,
		OpenFile: func(path string, flag int, mode fs.FileMode) (_ *os.File, err error) {
			file, err = os.OpenFile(path, flag|syscall.O_NOFOLLOW, mode)
			return file, err
		},
	}})
	return store, file, err
}

// Found returns what the log held when it was opened.
func (l *Log) Found() Contents { return l.found }

// IgnoreEndMark makes Found omit the end mark, for a recovery that accepts the loss of the newest entries.
func (l *Log) IgnoreEndMark() { l.found.Marked = 0 }

// Close closes the file. After a failure it leaves the disk alone.
func (l *Log) Close() error {
	if l.guard.failure.Load() != nil {
		return nil
	}
	defer l.endMark.close()
	defer l.commitMark.close()
	return l.guard.run("close log", l.backend.Close)
}

// Stat describes the open file, even if it has been deleted. It fails after Close.
func (l *Log) Stat() (fs.FileInfo, error) { return l.file.Stat() }

// Size returns how large the file is. What is deleted from it makes room in it
// and leaves it as large.
func (l *Log) Size() (int64, error) {
	info, err := l.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (l *Log) FirstIndex() (index uint64, err error) {
	err = l.guard.run("read first index", func() (err error) { index, err = l.backend.FirstIndex(); return err })
	return index, err
}

func (l *Log) LastIndex() (index uint64, err error) {
	err = l.guard.run("read last index", func() (err error) { index, err = l.backend.LastIndex(); return err })
	return index, err
}

// LastTermIndex returns the position of the last entry, 0 and 0 if there is
// none.
func (l *Log) LastTermIndex() (term, index uint64, err error) {
	index, err = l.LastIndex()
	if err != nil || index == 0 {
		return 0, 0, err
	}
	var entry raft.Log
	if err := l.GetLog(index, &entry); err != nil {
		return 0, 0, err
	}
	return entry.Term, index, nil
}

// GetLog implements raft.LogStore. An entry that is not as it was stored ends
// the process: the disk cannot be trusted with the others either.
func (l *Log) GetLog(index uint64, entry *raft.Log) error {
	return l.guard.run("read log entry", func() error { return readEntry(l.backend, index, entry) })
}

func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore. It gives its checksum to an entry that
// has none, in place, so that the entry takes it along to the followers. An
// entry that arrives with a wrong one is refused with ErrChecksum, and with it
// all the others.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	for _, entry := range entries {
		if len(entry.Extensions) == 0 {
			entry.Extensions = entryChecksum(entry)
		} else if err := VerifyChecksum(entry); err != nil {
			return err
		}
	}
	l.mu.Lock()
	owner := l.stable
	l.mu.Unlock()
	began := time.Now()
	err := l.guard.run("store log entries", func() error {
		err := l.backend.StoreLogs(entries)
		if err == nil && len(entries) > 0 {
			l.endMark.raise(l.path, owner, entries[len(entries)-1].Index)
		}
		return err
	})
	if err != nil {
		return err
	}
	l.updateLineage(func(own *lineage.Lineage) {
		for _, entry := range entries {
			*own = own.Add(TermOf(entry), entry.Index)
		}
	})
	l.stored(time.Since(began))
	return nil
}

// IsMonotonic implements raft.MonotonicLogStore: when raft installs a snapshot, it removes
// the whole log, also from its cache. Entries that it left there may never have been
// committed, and as a leader it would send them on.
func (l *Log) IsMonotonic() bool { return true }

// RemoveReplaced removes the entries that an installed snapshot has replaced, before raft
// starts: a crash came before raft removed them, or an earlier version left them. They end
// before the snapshot, have another entry where it ends, or do not lead up to the others.
func (l *Log) RemoveReplaced(snapshot Position) error {
	defer l.updateLineage(func(own *lineage.Lineage) { *own = l.found.Lineage(snapshot) })
	first, err := l.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	last := max(l.found.First.Index, 1) - 1
	if snapshot.Index > last {
		var entry raft.Log
		err := l.GetLog(snapshot.Index, &entry)
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			return err
		}
		if err != nil || entry.Term != snapshot.Term {
			last = l.found.Last.Index
		}
	}
	if last < first {
		return nil
	}
	return l.DeleteRange(first, last)
}

func (l *Log) DeleteRange(first, last uint64) error {
	if first <= l.Lineage().Committed { // The lineage can no longer be derived from these entries.
		if err := l.saveLineage(); err != nil {
			return err
		}
	}
	return l.guard.run("delete log entries", func() error {
		end, err := l.backend.LastIndex()
		if err == nil && last >= end {
			// Committed entries are deleted only if a snapshot has them.
			l.updateLineage(func(own *lineage.Lineage) { *own = own.Until(max(max(first, 1)-1, own.Committed)) })
			err = l.endMark.clear(l.path)
		}
		if err != nil {
			return err
		}
		return l.backend.DeleteRange(first, last)
	})
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC32C of data in hexadecimal digits.
func Checksum(data []byte) string { return fmt.Sprintf("%08x", crc32.Checksum(data, castagnoli)) }

// Log.Extensions of an entry:
//
//	 0        1                              5
//	+--------+------------------------------+
//	| format | CRC32C, big endian           |
//	+--------+------------------------------+
//
// The CRC is over the index, the term (8 bytes each, big endian), the type (1
// byte) and the data. AppendedAt is left out, because every release verifies this CRC.
const checksumFormat = 1

func entryChecksum(entry *raft.Log) []byte {
	head := binary.BigEndian.AppendUint64(nil, entry.Index)
	head = binary.BigEndian.AppendUint64(head, entry.Term)
	head = append(head, byte(entry.Type))
	crc := crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, entry.Data)
	return binary.BigEndian.AppendUint32([]byte{checksumFormat}, crc)
}

// VerifyChecksum returns ErrChecksum unless entry carries the checksum that its
// leader's StoreLogs gave it.
func VerifyChecksum(entry *raft.Log) error {
	if len(entry.Extensions) > 0 && entry.Extensions[0] > checksumFormat {
		return fmt.Errorf("%w: entry %d: checksum of format %d, this version knows up to %d",
			ErrChecksum, entry.Index, entry.Extensions[0], checksumFormat)
	}
	if !bytes.Equal(entry.Extensions, entryChecksum(entry)) {
		return fmt.Errorf("%w: entry %d of term %d", ErrChecksum, entry.Index, entry.Term)
	}
	return nil
}

// readEntry reads and verifies the entry at index. Its error wraps store.ErrDamaged if
// it is not the entry that was stored there.
func readEntry(from raft.LogStore, index uint64, entry *raft.Log) error {
	if err := from.GetLog(index, entry); err != nil {
		return err
	}
	if entry.Index != index {
		return fmt.Errorf("%w: entry %d says that it is %d", store.ErrDamaged, index, entry.Index)
	}
	if err := VerifyChecksum(entry); err != nil {
		return fmt.Errorf("%w: %w", store.ErrDamaged, err)
	}
	return nil
}

// diskGuard runs the log's operations on the disk. The first that fails or
// hangs is the last.
type diskGuard struct {
	path      string // of the log, named by what is fatal
	onFatal   func(error)
	hungAfter time.Duration
	retry     func(func() error) error

	once     sync.Once
	failure  atomic.Pointer[error]
	reported chan struct{} // reported is closed when onFatal has returned.
}

// run returns op's error as it is. It is fatal, unless it says that there is
// nothing to read, or that the log was closed.
func (g *diskGuard) run(what string, op func() error) error {
	if failure := g.reportedFailure(); failure != nil {
		return failure
	}
	err := g.retry(func() error {
		stop := startWatch(g.hungAfter, func() {
			g.fatal(fmt.Errorf("%w: %s takes more than %s", ErrDiskHung, what, g.hungAfter))
		})
		defer stop()
		return restoreResizeError(g.path, guarded(op))
	})
	switch {
	case err == nil, errors.Is(err, raft.ErrLogNotFound), errors.Is(err, raftboltdb.ErrKeyNotFound), errors.Is(err, bbolterrors.ErrDatabaseNotOpen):
	default:
		g.fatal(fmt.Errorf("%s: %w", what, err))
		return err
	}
	// An operation that came back too late was not in time: the process is
	// ending, nobody may act on it.
	if failure := g.reportedFailure(); failure != nil {
		return failure
	}
	return err
}

// reportedFailure returns the fatal error, or nil if there is none. It waits while onFatal is ending the process,
// because Raft would panic on the error, and the process would have the wrong exit code.
func (g *diskGuard) reportedFailure() error {
	failure := g.failure.Load()
	if failure == nil {
		return nil
	}
	<-g.reported
	return *failure
}

func (g *diskGuard) fatal(err error) {
	g.once.Do(func() {
		defer close(g.reported)
		err := fmt.Errorf("%s: %w", g.path, err)
		g.failure.Store(&err)
		g.onFatal(err)
	})
}

// guarded runs op and makes store.ErrDamaged of a panic. bbolt panics on pages that
// make no sense, and where the file is shorter than its mapping, or the disk
// cannot read it, memory faults.
func guarded(op func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w: %v", store.ErrDamaged, cause)
		}
	}()
	return op()
}

// startWatch calls late unless stop is called before limit has passed. It counts
// ten steps: of the time in which the process was paused, or the machine asleep,
// no more than one counts. A disk is not hung because nobody could look.
func startWatch(limit time.Duration, late func()) (stop func()) {
	stopped := make(chan struct{})
	first := time.AfterFunc(limit/10, func() { // Nearly all operations end before this starts a goroutine.
		step := time.NewTicker(limit / 10)
		defer step.Stop()
		for range 9 {
			select {
			case <-step.C:
			case <-stopped:
				return
			}
		}
		late()
	})
	return func() { first.Stop(); close(stopped) }
}
