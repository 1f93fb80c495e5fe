package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/lookupd/lookupd/registry"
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
	index    topicIndex
	versions versions
	header   atomic.Pointer[header] // header saves the Views between two commits from opening the meta bucket.
	update   sync.Mutex             // held until index is up to date
}

// CreateState makes an empty state at path, where no file is yet.
func CreateState(path string) (*State, error) {
	db, err := openBolt(path)
	if err != nil {
		return nil, err
	}
	if err := db.Update(createBuckets); err != nil {
		return nil, errors.Join(fmt.Errorf("create state %s: %w", path, err), db.Close())
	}
	return newState(db), nil
}

// ReadState makes a state at path, where no file is yet, of what Snapshot.WriteTo wrote.
// It returns ErrStateDamaged unless the hash and the counts of the rows are those that
// are stated. After an error the file may be there.
func ReadState(path string, r io.Reader) (s *State, err error) {
	db, err := openBolt(path)
	if err != nil {
		return nil, err
	}
	s = newState(db)
	if err = readRows(db, bufio.NewReaderSize(r, rowBuffer)); err == nil {
		err = s.View(s.fillIndex)
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

// fillIndex verifies all rows and initializes the index and the versions.
func (s *State) fillIndex(v *View) error {
	index, _ := v.Applied()
	if at := v.ConfigurationIndex(); at > index {
		return fmt.Errorf("%w: a configuration of index %d at index %d", ErrStateDamaged, at, index)
	}
	if err := v.checkSums(); err != nil { // the counts, too, which others trust
		return err
	}
	s.versions.addresses.Store(index)
	for _, topic := range v.Topics() {
		for p := range v.rows(topicsTable, registrationKey(topic, "", "")) {
			s.index.add(registry.ProducerID(p), topic)
		}
	}
	return nil
}

func newState(db *bbolt.DB) *State {
	return &State{db: db, index: topicIndex{topics: map[registry.ProducerID]map[string]bool{}}}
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
	tx, err := s.db.Begin(false)
	if err != nil {
		return stateError(err)
	}
	defer func() { _ = tx.Rollback() }() // a read transaction has nothing to lose
	v, err := s.newView(tx)
	if err != nil {
		return err
	}
	if err := fn(v); err != nil {
		return err
	}
	return v.err
}

// Update calls fn with a change of the state. When fn and all that it did
// succeeded, the change is visible to later Views on return; else nothing is
// changed. Updates run one after another.
func (s *State) Update(fn func(*Change) error) error {
	s.update.Lock()
	defer s.update.Unlock()
	var transaction int
	var removed []indexed
	err := s.db.Update(func(tx *bbolt.Tx) error {
		v, err := s.newView(tx)
		if err != nil {
			return err
		}
		v.tags = &tagCache{}
		c := &Change{View: v}
		if err := fn(c); err != nil {
			return err
		}
		transaction = tx.ID()
		removed = slices.DeleteFunc(c.removed, func(i indexed) bool {
			return c.get(topicsTable, registrationKey(i.topic, "", i.producer)) != nil
		})
		return c.finish()
	})
	if err != nil {
		return stateError(err)
	}
	s.index.remove(transaction, removed)
	return nil
}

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

// topicIndex has the topics that each producer has registered; the rows lie by topic. It
// may have too many, as a registration is added before its commit and removed after it.
// The caller must therefore read the row.
type topicIndex struct {
	mu     sync.Mutex
	topics map[registry.ProducerID]map[string]bool
	// removed is the last transaction of which something was removed: older views may
	// still have the row.
	removed int
}

// indexed is a registration of a topic.
type indexed struct {
	producer registry.ProducerID
	topic    string
}

func (i *topicIndex) add(p registry.ProducerID, topic string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.topics[p] == nil {
		i.topics[p] = map[string]bool{}
	}
	i.topics[p][topic] = true
}

// remove removes what a transaction removed and did not add again.
func (i *topicIndex) remove(transaction int, removed []indexed) {
	if len(removed) == 0 {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.removed = transaction
	for _, r := range removed {
		delete(i.topics[r.producer], r.topic)
		if len(i.topics[r.producer]) == 0 {
			delete(i.topics, r.producer)
		}
	}
}

// topicsOf returns the topics that any peer holds for p, sorted. It checks the index against the rows, because the
// surplus of the index depends on which entries share a transaction, and that differs from peer to peer.
func (v *View) topicsOf(p registry.ProducerID) []string {
	v.index.mu.Lock()
	old := v.tx.ID() < v.index.removed
	topics := slices.Collect(maps.Keys(v.index.topics[p]))
	v.index.mu.Unlock()
	if old { // The index may lack a registration that this view still has.
		topics = v.Topics()
	}
	slices.Sort(topics)
	return slices.DeleteFunc(topics, func(topic string) bool { return !v.isRegistered(placement{topic, p}, "") })
}
