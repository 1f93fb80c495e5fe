package store_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/cespare/xxhash/v2"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// written returns a snapshot of the state.
func written(t testing.TB, s *store.State) []byte {
	t.Helper()
	snapshot, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = snapshot.Close() }()
	var b bytes.Buffer
	n, err := snapshot.WriteTo(&b)
	if err != nil || n != snapshot.Size() || n != int64(b.Len()) {
		t.Fatalf("wrote %d bytes, size %d, error %v", n, snapshot.Size(), err)
	}
	return b.Bytes()
}

// read makes a state of a snapshot, which ends with the test.
func read(t testing.TB, snapshot []byte) (*store.State, error) {
	t.Helper()
	s, err := store.ReadState(filepath.Join(t.TempDir(), "copy.db"), bytes.NewReader(snapshot))
	if err == nil {
		t.Cleanup(func() { _ = s.Close() })
	}
	return s, err
}

func TestSnapshotIsExact(t *testing.T) {
	w := offering(t)
	w.do(func(c *store.Change) registry.Result {
		c.SetConfiguration()
		c.SetOrigin(nodeA, 1, 2, []registry.Result{changed})
		return changed
	})
	restored, err := read(t, written(t, w.state))
	if err != nil {
		t.Fatal(err)
	}
	compareSets(t, "rows", rows(t, restored), rows(t, w.state))
	twin := &world{t: t, state: restored, index: w.index}
	if twin.dump() != w.dump() {
		t.Error("restored state answers differently")
	}
	w.view(func(a *store.View) error {
		return restored.View(func(b *store.View) error {
			indexA, termA := a.Applied()
			indexB, termB := b.Applied()
			if a.Hash() != b.Hash() || indexA != indexB || termA != termB ||
				a.Counts() != b.Counts() || a.ConfigurationIndex() != b.ConfigurationIndex() {
				t.Error("meta differs")
			}
			return b.Check()
		})
	})
	// The restored state goes on as the other does.
	for _, each := range []*world{w, twin} {
		each.must(register(nodeC, 1, "p3", "t", "z"), open("z-0000000f", 1, "p3"))
	}
	compareSets(t, "rows after more commands", rows(t, restored), rows(t, w.state))
	if !bytes.Equal(written(t, restored), written(t, w.state)) {
		t.Error("equal states have different snapshots")
	}
}

// TestSnapshotIsAsLargeAsItsContent: while somebody reads the state the file grows, and
// what is deleted leaves it as large as it was.
func TestSnapshotIsAsLargeAsItsContent(t *testing.T) {
	w := offering(t)
	before := len(written(t, w.state))
	reader, err := w.state.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		for i := range 100 {
			w.must(createChannel("later", fmt.Sprint("c", i)))
		}
		w.must(deleteTopic("later"))
	}
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}
	if size := len(written(t, w.state)); size != before {
		t.Errorf("%d bytes, then %d with the same rows", before, size)
	}
}

// TestLargeSnapshot has rows for several transactions of ReadState.
func TestLargeSnapshot(t *testing.T) {
	w := newWorld(t)
	long := strings.Repeat("x", 50)
	for topic := range 60 {
		w.do(func(c *store.Change) registry.Result {
			for i := range 300 {
				createChannel(fmt.Sprint(long, topic), fmt.Sprint(long, i))(c)
			}
			return changed
		})
	}
	snapshot := written(t, w.state)
	restored, err := read(t, snapshot)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(written(t, restored), snapshot) {
		t.Error("restored to another state")
	}
}

func TestSnapshotStaysAsItWas(t *testing.T) {
	w := offering(t)
	before := w.dump()
	snapshot, err := w.state.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	for range 100 {
		w.must(createTopic("later"), deleteTopic("later"), createChannel("later", "c"), deleteTopic("later"))
	}
	if got := dump(snapshot.View); got != before {
		t.Errorf("snapshot changed:\n%s", got)
	}
	if _, err := snapshot.WriteTo(io.Discard); err != nil {
		t.Error(err)
	}
	if err := snapshot.Close(); err != nil {
		t.Error(err)
	}
}

func TestDamagedStateIsRefused(t *testing.T) {
	good := written(t, offering(t).state)
	for name, damage := range map[string]func(snapshot []byte) []byte{
		"empty":                   func([]byte) []byte { return nil },
		"text":                    func([]byte) []byte { return []byte("not a state") },
		"cut in a length":         func(b []byte) []byte { return b[:3] },
		"cut in a row":            func(b []byte) []byte { return b[:20] },
		"cut at the end":          func(b []byte) []byte { return b[:len(b)-1] },
		"goes on":                 func(b []byte) []byte { return append(b, 0) },
		"a long value":            func(b []byte) []byte { return append([]byte{0, 1, 0xff, 0, 0, 0}, b...) },
		"row changed":             edited(func(s tables) { s["topics"]["s\x00"] = "\x07" }),
		"row missing":             edited(func(s tables) { delete(s["topics"], "s\x00") }),
		"format cut":              edited(func(s tables) { s["meta"]["format"] = "\x01" }),
		"short meta":              edited(func(s tables) { s["meta"]["state"] = "\x01" }),
		"no meta":                 edited(func(s tables) { clear(s["meta"]) }),
		"other counts":            edited(func(s tables) { s.addToMeta(8) }),
		"a configuration to come": edited(func(s tables) { s.addToMeta(2) }),
		"sessions cut": edited(func(s tables) {
			for key := range s["producers"] {
				s["producers"][key] = "\xff"
			}
			s.fixHash()
		}),
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := read(t, damage(bytes.Clone(good))); !errors.Is(err, store.ErrStateDamaged) {
				t.Errorf("error %v", err)
			}
		})
	}
}

// tables are the rows of a snapshot.
type tables map[string]map[string]string

var tableNames = []string{"peers", "producers", "topics", "tombstones", "meta"}

// edited takes a snapshot apart, has change edit it, and puts it together again.
func edited(change func(tables)) func([]byte) []byte {
	return func(b []byte) []byte {
		all := tables{}
		for _, name := range tableNames {
			all[name] = map[string]string{}
			for {
				key := int(binary.BigEndian.Uint16(b))
				end := 6 + key + int(binary.BigEndian.Uint32(b[2:]))
				row := b[6:end]
				b = b[end:]
				if key == 0 {
					break
				}
				all[name][string(row[:key])] = string(row[key:])
			}
		}
		change(all)
		for _, name := range tableNames {
			for _, key := range slices.Sorted(maps.Keys(all[name])) {
				value := all[name][key]
				b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(b, uint16(len(key))), uint32(len(value)))
				b = append(append(b, key...), value...)
			}
			b = append(b, make([]byte, 6)...)
		}
		return b
	}
}

// withRows returns a copy of the world in which rows are replaced, or deleted if the new value is empty.
func withRows(t *testing.T, w *world, changes tables) *world {
	t.Helper()
	state, err := read(t, edited(func(s tables) {
		for table, rows := range changes {
			maps.Copy(s[table], rows)
			maps.DeleteFunc(s[table], func(_, value string) bool { return value == "" })
		}
		s.fixHash()
	})(written(t, w.state)))
	if err != nil {
		t.Fatal(err)
	}
	return &world{t: t, state: state, index: w.index}
}

func TestSnapshotRowsHaveASizeLimit(t *testing.T) {
	const maxKey, maxValue = 1 << 15, 1 << 20
	empty := written(t, newWorld(t).state)
	for _, tt := range []struct {
		key, value int
		want       error
	}{{maxKey, maxValue, nil}, {maxKey + 1, 1, store.ErrStateDamaged}, {1, maxValue + 1, store.ErrStateDamaged}} {
		_, err := read(t, edited(func(s tables) {
			s["peers"][strings.Repeat("?", tt.key)] = strings.Repeat("v", tt.value)
			s.fixHash()
		})(bytes.Clone(empty)))
		if !errors.Is(err, tt.want) {
			t.Errorf("a key of %d and a value of %d bytes: got %v, want %v", tt.key, tt.value, err, tt.want)
		}
	}
}

// A failing disk is no damage of the data, so the next start may succeed.
func TestSnapshotReportsIOErrors(t *testing.T) {
	failure := errors.New("I/O error")
	small := offering(t)
	large := withRows(t, small, tables{"peers": {"?": strings.Repeat("v", 100_000)}})
	for _, w := range []*world{small, large} {
		snapshot, err := w.state.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		out, in := io.Pipe()
		out.CloseWithError(failure)
		if _, err := snapshot.WriteTo(in); !errors.Is(err, failure) {
			t.Errorf("write: %v", err)
		}
		expect(t, "close", snapshot.Close(), nil)
	}
	cut := io.MultiReader(bytes.NewReader(written(t, small.state)[:20]), iotest.ErrReader(failure))
	_, err := store.ReadState(filepath.Join(t.TempDir(), "copy.db"), cut)
	if !errors.Is(err, failure) || errors.Is(err, store.ErrStateDamaged) {
		t.Errorf("read: %v", err)
	}
}

// addToMeta makes a number of the row of counts far too large.
func (s tables) addToMeta(field int) {
	state := []byte(s["meta"]["state"])
	state[field*8+4]++
	s["meta"]["state"] = string(state)
}

// fixHash makes the stated hash fit the rows, so that only the rows are wrong.
func (s tables) fixHash() {
	var sum uint64
	for i, table := range tableNames[:4] {
		for key, value := range s[table] {
			row := binary.AppendUvarint([]byte{byte(i + 1)}, uint64(len(key)))
			sum += xxhash.Sum64(slices.Concat(row, []byte(key), []byte(value)))
		}
	}
	state := []byte(s["meta"]["state"])
	binary.BigEndian.PutUint64(state[3*8:], sum)
	s["meta"]["state"] = string(state)
}

func TestClosedState(t *testing.T) {
	state, err := store.CreateState(filepath.Join(t.TempDir(), "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(state.Close(), state.Close()); err != nil {
		t.Fatal(err)
	}
	if err := state.View(func(*store.View) error { return nil }); !errors.Is(err, store.ErrStateClosed) {
		t.Errorf("view: %v", err)
	}
	if err := state.Update(func(*store.Change) error { return nil }); !errors.Is(err, store.ErrStateClosed) {
		t.Errorf("update: %v", err)
	}
	if _, err := state.Snapshot(); !errors.Is(err, store.ErrStateClosed) {
		t.Errorf("snapshot: %v", err)
	}
}

func TestCreateStateFails(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	state, err := store.CreateState(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := state.Close(); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{path, filepath.Join(path, "below a file")} {
		if _, err := store.CreateState(path); err == nil {
			t.Errorf("created a state at %s", path)
		}
	}
}
