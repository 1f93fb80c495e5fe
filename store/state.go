package store

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
)

// Errors of the state file.
var (
	// ErrStateClosed: the state was closed, so nothing was read or changed.
	ErrStateClosed = errors.New("state is closed")
	// ErrStateDamaged: what is read is no state of this format, or its rows
	// contradict each other. A state in use that returns it must be given up.
	ErrStateDamaged = errors.New("state is damaged")
)

const (
	stateMode   = 0o600
	lockTimeout = time.Second // the data directory's lock makes a wait a bug
	largeMmap   = 4 << 30     // address space, not disk; see openBolt
)

// State is the registry at one log index, in a bbolt file. It is rebuilt from a
// snapshot and the log at each start, so nothing is synced to disk.
//
// Any number of Views run beside one write transaction. Methods may be called from any goroutine.
type State struct {
	db       *bbolt.DB
	versions versions
	// headers has the header of the latest commit, and that of the one before or after it. A transaction stores its
	// header before it commits, so that no View can miss it.
	headers atomic.Pointer[[2]*header]
	steps   atomic.Uint64
}

// header is what a transaction has besides its rows. It never changes.
type header struct {
	transaction int
	meta        meta
	format      []byte
	indexes     *indexes
}

// CreateState makes an empty state at path, where no file is yet.
func CreateState(path string) (*State, error) {
	return openState(path, func(db *bbolt.DB) error {
		if err := db.Update(createBuckets); err != nil {
			return fmt.Errorf("create state %s: %w", path, err)
		}
		return nil
	})
}

// ReadState makes a state at path, where no file is yet, of what Snapshot.WriteTo wrote.
// It returns ErrStateDamaged unless the hash and the counts of the rows are those that
// are stated. After an error the file may be there.
func ReadState(path string, r io.Reader) (*State, error) {
	return openState(path, func(db *bbolt.DB) error { return readRows(db, bufio.NewReaderSize(r, rowBuffer)) })
}

// openState returns the state whose rows fill writes into a new file.
func openState(path string, fill func(*bbolt.DB) error) (*State, error) {
	db, err := openBolt(path)
	if err != nil {
		return nil, err
	}
	s := &State{db: db}
	if err = fill(db); err == nil {
		err = db.View(s.load)
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

// load verifies all rows, and initializes the header and the versions.
func (s *State) load(tx *bbolt.Tx) error {
	h, err := readHeader(tx)
	if err != nil {
		return err
	}
	v := s.newView(tx, h)
	index, _ := v.Applied()
	if at := v.ConfigurationIndex(); at > index {
		return fmt.Errorf("%w: a configuration of index %d at index %d", ErrStateDamaged, at, index)
	}
	if err := v.checkSums(); err != nil { // the counts, too, which others trust
		return err
	}
	v.tags = &tagCache{}
	v.buildIndexes()
	h.indexes = v.indexes
	s.headers.Store(&[2]*header{h, h})
	s.versions.addresses.Store(index)
	return nil // A row that cannot be decoded fails the Views that read it.
}

// readHeader returns a header without indexes.
func readHeader(tx *bbolt.Tx) (*header, error) {
	b := tx.Bucket([]byte(metaBucket))
	if b == nil {
		return nil, fmt.Errorf("%w: no meta", ErrStateDamaged)
	}
	m, ok := decodeMeta(b.Get([]byte(stateRow)))
	format := b.Get([]byte(formatRow))
	if !ok || len(format) < 4 {
		return nil, fmt.Errorf("%w: bad meta", ErrStateDamaged)
	}
	return &header{transaction: tx.ID(), meta: m, format: bytes.Clone(format)}, nil
}

// openBolt opens the file without syncs. The map is large from the start: to
// grow it bbolt waits for all readers and keeps new ones out, and a snapshot
// reads until it is written. 2,000,000 registrations take less than half of it.
func openBolt(path string) (*bbolt.DB, error) {
	db, err := bbolt.Open(path, stateMode, &bbolt.Options{
		Timeout:         lockTimeout,
		NoSync:          true,
		NoGrowSync:      true,
		NoFreelistSync:  true,
		FreelistType:    bbolt.FreelistMapType,
		NoStatistics:    true,
		InitialMmapSize: largeMmap,
	})
	if err != nil {
		return nil, fmt.Errorf("open state %s: %w", path, err)
	}
	return db, nil
}

func createBuckets(tx *bbolt.Tx) error {
	for _, name := range buckets {
		if _, err := tx.CreateBucket([]byte(name)); err != nil {
			return err
		}
	}
	b := tx.Bucket([]byte(metaBucket))
	if err := b.Put([]byte(formatRow), binary.BigEndian.AppendUint32(nil, firstFormat)); err != nil {
		return err
	}
	return b.Put([]byte(stateRow), meta{}.encode())
}

// View calls fn with a consistent view of the state, which ends when fn
// returns. It returns ErrStateClosed without calling fn, or fn's error, or
// ErrStateDamaged if fn met a row that cannot be read.
func (s *State) View(fn func(*View) error) error {
	v, err := s.begin()
	if err != nil {
		return err
	}
	defer func() { _ = v.tx.Rollback() }() // a read transaction has nothing to lose
	if err := fn(v); err != nil {
		return err
	}
	return v.err
}

// begin opens a read transaction, which the caller must roll back.
func (s *State) begin() (*View, error) {
	for {
		tx, err := s.db.Begin(false)
		if err != nil {
			return nil, stateError(err)
		}
		if h := s.headerOf(tx.ID()); h != nil {
			return s.newView(tx, h), nil
		}
		_ = tx.Rollback() // This goroutine was held up for two commits.
	}
}

// headerOf returns the header of a transaction, or nil if that is no longer one of the latest two.
func (s *State) headerOf(transaction int) *header {
	for _, h := range s.headers.Load() {
		if h.transaction == transaction {
			return h
		}
	}
	return nil
}

func (s *State) newView(tx *bbolt.Tx, h *header) *View {
	return &View{tx: tx, indexes: h.indexes, versions: &s.versions, meta: h.meta, format: h.format}
}

// Update calls fn with a change of the state. When fn and all that it did
// succeeded, the change is visible to later Views on return; else nothing is
// changed. Updates run one after another.
func (s *State) Update(fn func(*Change) error) error {
	return stateError(s.db.Update(func(tx *bbolt.Tx) error {
		previous := s.headerOf(tx.ID() - 1) // A write transaction has the ID of the state that it is about to commit.
		c := &Change{View: s.newView(tx, previous), firstStep: s.steps.Load()}
		c.indexes, c.tags, c.steps = previous.indexes.clone(), &tagCache{}, &s.steps
		if err := fn(c); err != nil {
			return err
		}
		if err := c.finish(); err != nil {
			return err
		}
		s.headers.Store(&[2]*header{previous, {tx.ID(), c.meta, c.format, c.indexes}})
		return nil
	}))
}

// Steps counts the rows that all Updates have searched for, read or written. It rises while an Update makes progress.
func (s *State) Steps() uint64 { return s.steps.Load() }

// Close waits for Views, Snapshots and write transactions under way. Calling it again does nothing.
func (s *State) Close() error {
	if err := s.db.Close(); err != nil {
		return fmt.Errorf("close state: %w", err)
	}
	return nil
}

func stateError(err error) error {
	if errors.Is(err, berrors.ErrDatabaseNotOpen) {
		return fmt.Errorf("%w: %w", ErrStateClosed, err)
	}
	return err
}
