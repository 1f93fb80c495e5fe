package fsm_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// filled is a machine with a bit of everything.
func filled(t testing.TB) *machine {
	t.Helper()
	m := newMachine(t)
	m.apply(batch(nodeA, 1,
		open(nodeA, 1, "p1"),
		register(nodeA, 1, "p1", "t", "c"),
		register(nodeA, 1, "p1", "u#ephemeral", "d#ephemeral"),
		registry.CreateChannel{Topic: "empty", Channel: "c"},
		registry.Tombstone{Topic: "t", Node: "p1:4151"},
	))
	m.apply(batch(nodeB, 1, open(nodeB, 1, "p1"), register(nodeB, 1, "p1", "t", "")))
	m.apply(batch(nodeB, 2, registry.SuspendSession{Session: sid(nodeB, 1), Producer: info("p1").ID()}))
	m.index++
	m.Apply(&raft.Log{Index: m.index, Term: 1, Type: raft.LogConfiguration})
	return m
}

func TestRestoreIsExact(t *testing.T) {
	original := filled(t)
	restored := newMachine(t)
	restored.apply(batch(nodeA, 1, registry.CreateTopic{Topic: "replaced"}))
	if err := restored.restore(original.snapshot()); err != nil {
		t.Fatal(err)
	}
	restored.index = original.index
	// And again after both have gone on.
	for round := range 2 {
		if diff := cmp.Diff(original.rows(), restored.rows()); diff != "" || original.hash() != restored.hash() {
			t.Errorf("round %d: rows differ:\n%s", round, diff)
		}
		index, term := original.Applied()
		if i, n := restored.Applied(); i != index || n != term || restored.ConfigurationIndex() != original.ConfigurationIndex() {
			t.Errorf("round %d: applied %d of term %d", round, i, n)
		}
		for _, m := range []*machine{original, restored} {
			m.apply(batch(nodeA, 2, register(nodeA, 1, "p1", "t", "later"))) // round 1 repeats it: the fence was restored
			m.apply(batch(nodeB, 2, registry.DeleteTopic{Topic: "t"}))
		}
	}
}

func TestPersistRunsBesideApply(t *testing.T) {
	m := filled(t)
	before := m.rows()
	s, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(50) {
		m.apply(batch(nodeA, i+2, registry.CreateTopic{Topic: fmt.Sprint("t", i)}))
	}
	var written sink
	if err := s.Persist(&written); err != nil {
		t.Fatal(err)
	}
	s.Release()
	other := newMachine(t)
	if err := other.restore(written.Bytes()); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(before, other.rows()); diff != "" {
		t.Error(diff)
	}
}

// The sync of a large snapshot takes long: what is applied meanwhile must not
// make the state's file grow.
func TestPagesAreUsedAgainDuringTheSync(t *testing.T) {
	m := filled(t)
	s, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	size := func() (bytes int64) {
		_ = m.View(func(v *store.View) error {
			bytes = v.FileSize()
			return nil
		})
		return bytes
	}
	before, after := int64(0), int64(0)
	err = s.Persist(&sink{onClose: func() {
		before = size()
		for i := range uint64(100) {
			m.apply(batch(nodeA, i+2, registry.CreateTopic{Topic: fmt.Sprint("t", i)}))
		}
		after = size()
	}})
	if err != nil || after-before >= int64(100*os.Getpagesize()) {
		t.Errorf("error %v; the file grew from %d to %d bytes in 100 entries", err, before, after)
	}
}

func TestFailedPersistCancelsAndTells(t *testing.T) {
	m := filled(t)
	for _, limit := range []int{1, 100, 500} {
		s, err := m.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		full := sink{limit: limit}
		if err := s.Persist(&full); err == nil || !full.canceled || full.closed {
			t.Errorf("limit %d: error %v, canceled %v, closed %v", limit, err, full.canceled, full.closed)
		}
		s.Release()
	}
	s, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	if err := s.Persist(&sink{closeError: errSink}); !errors.Is(err, errSink) {
		t.Errorf("failed close: %v", err)
	}
}

// TestNothingIsBegunWithoutRoom: what does not fit must not take the space that is left.
func TestNothingIsBegunWithoutRoom(t *testing.T) {
	m := filled(t)
	size := int64(len(m.snapshot()))
	var asked int64
	m.room = func(bytes int64) error {
		asked = bytes
		return store.ErrDiskLow
	}
	s, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	var untouched sink
	if err := s.Persist(&untouched); !errors.Is(err, store.ErrDiskLow) || untouched.Len() > 0 || !untouched.canceled {
		t.Errorf("error %v, %d bytes written, canceled: %t", err, untouched.Len(), untouched.canceled)
	}
	if asked < size/2 || asked > size {
		t.Errorf("asked for %d bytes, a snapshot has %d", asked, size)
	}
	if _, _, err := m.Save(); !errors.Is(err, store.ErrDiskLow) {
		t.Errorf("a backup: %v", err)
	}
	if files := stateFiles(t, m); len(files) != 1 {
		t.Errorf("left behind: %v", files)
	}
}

// TestSlowReaderOfABackup: a backup holds no view of the state, so the file does not grow
// while it is read, and nothing is left of it.
func TestSlowReaderOfABackup(t *testing.T) {
	m := filled(t)
	backup, info, err := m.Save()
	if err != nil {
		t.Fatal(err)
	}
	defer backup.Close()
	fileSize := func() (bytes int64) {
		m.view(func(v *store.View) error {
			bytes = v.FileSize()
			return nil
		})
		return bytes
	}
	before := fileSize()
	for i := range uint64(200) {
		m.apply(batch(nodeA, i+2, registry.CreateTopic{Topic: "again"}, registry.DeleteTopic{Topic: "again"}))
	}
	if after := fileSize(); after-before >= int64(100*os.Getpagesize()) {
		t.Errorf("the file grew from %d to %d bytes in 200 entries", before, after)
	}
	if read, err := fsm.Inspect(backup); err != nil || read != info {
		t.Errorf("the backup is %+v, %v, not %+v", read, err, info)
	}
	if files := stateFiles(t, m); len(files) != 1 {
		t.Errorf("files: %v", files)
	}
}

// TestUnsaved counts what a restart would apply again.
func TestUnsaved(t *testing.T) {
	m := filled(t)
	const commands = 8
	want := func(when string, n int) {
		t.Helper()
		if got := m.Unsaved(); got != n {
			t.Errorf("%s: %d, want %d", when, got, n)
		}
	}
	want("before a snapshot", commands)
	failing, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	want("while one is written", 0)
	m.apply(batch(nodeB, 3, registry.DeleteTopic{Topic: "t"}))
	if err := failing.Persist(&sink{closeError: errSink}); err == nil {
		t.Fatal("no error")
	}
	failing.Release()
	want("after it failed", commands+1)
	never, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	never.Release()
	want("after one that nobody wrote", commands+1)
	data := m.snapshot()
	want("after a good one", 0)
	m.apply(batch(nodeB, 4, registry.DeleteTopic{Topic: "t"}))
	if err := m.restore(data); err != nil {
		t.Fatal(err)
	}
	want("after a restore", 0)
}

func TestBadSnapshotChangesNothing(t *testing.T) {
	good := filled(t).snapshot()
	edited := func(at int, with byte) []byte {
		b := bytes.Clone(good)
		b[at] ^= with
		return b
	}
	lying := bytes.Clone(good) // a size that nobody should allocate
	binary.BigEndian.PutUint64(lying[15+len("cluster-1")+3*8:], 1<<62)
	for name, test := range map[string]struct {
		snapshot []byte
		want     error
	}{
		"empty":            {nil, fsm.ErrBadSnapshot},
		"other magic":      {edited(0, 1), fsm.ErrBadSnapshot},
		"D14 other format": {edited(11, 1), fsm.ErrBadSnapshot}, // than the state's
		"D15 other layout": {[]byte("lookupd\n\x00\x00\x00\x01\x00 7a2bea154909e2a3efa83e41dda942c9" + strings.Repeat("\x00", 100)), store.OldLayoutError{}},
		"length as in D15": {edited(13, 32), fsm.ErrBadSnapshot},
		"long cluster id":  {edited(13, 0xff), fsm.ErrBadSnapshot},
		"B3 other cluster": {edited(15, 1), fsm.ErrForeignSnapshot},
		"index":            {resealed(edited(15+9+7, 1)), fsm.ErrBadSnapshot},
		"term":             {resealed(edited(15+9+15, 1)), fsm.ErrBadSnapshot},
		"hash":             {resealed(edited(15+9+23, 1)), fsm.ErrBadSnapshot},
		"format":           {resealed(edited(11, 3)), fsm.ErrBadSnapshot},
		"release":          {resealed(slices.Concat(good[:12], []byte("\x01r"), good[13:])), fsm.ErrBadSnapshot},
		"not that layout":  {[]byte("lookupd\n\x00\x00\x00\x02\x00 7a2bea15"), fsm.ErrBadSnapshot},
		"huge size":        {lying, fsm.ErrBadSnapshot},
		"cut in header":    {good[:20], fsm.ErrBadSnapshot},
		"cut in state":     {good[:len(good)/2], fsm.ErrBadSnapshot},
		"cut in checksum":  {good[:len(good)-1], fsm.ErrBadSnapshot},
		"bit in state":     {edited(len(good)/2, 4), fsm.ErrBadSnapshot},
		"bit in checksum":  {edited(len(good)-1, 1), fsm.ErrBadSnapshot},
		"goes on":          {append(bytes.Clone(good), 0), fsm.ErrBadSnapshot},
		"state is garbage": {sealed([]byte("these are no rows")), fsm.ErrBadSnapshot},
		"state is empty":   {sealed(nil), fsm.ErrBadSnapshot},
	} {
		t.Run(name, func(t *testing.T) {
			m := filled(t)
			before, files := m.rows(), stateFiles(t, m)
			if err := m.restore(test.snapshot); !errors.Is(err, test.want) {
				t.Errorf("error %v", err)
			}
			if diff := cmp.Diff(before, m.rows()); diff != "" {
				t.Errorf("state changed:\n%s", diff)
			}
			if got := stateFiles(t, m); len(got) != len(files) {
				t.Errorf("files %v", got)
			}
			if got := m.apply(batch(nodeA, 9, registry.CreateTopic{Topic: "on"})); got.Results[0] != changed {
				t.Errorf("it does not go on: %+v", got)
			}
		})
	}
}

// TestSnapshotOfANewerFormatIsFatal: a peer that is too old for the cluster may
// neither go on without it nor ask for it for ever.
func TestSnapshotOfANewerFormatIsFatal(t *testing.T) {
	const text = "uses format 9, and this release knows formats up to 8: install lookupd 0.9.0"
	snapshot := []byte("lookupd\n\x00\x00\x00\x09\x050.9.0 and what only that release can read")
	if _, err := fsm.Inspect(bytes.NewReader(snapshot)); !errors.Is(err, store.ErrNewerFormat) || !strings.Contains(err.Error(), text) {
		t.Errorf("inspect: %v", err)
	}
	m := newMachine(t)
	if err := m.restore(snapshot); !errors.Is(err, store.ErrNewerFormat) || len(m.fatal) != 1 {
		t.Errorf("restore: %v; fatal: %v", err, m.fatal)
	}
}

// sealed wraps rows in a good header and checksum.
func sealed(rows []byte) []byte {
	snapshot := []byte("lookupd\n\x00\x00\x00\x01\x00\x00\x09cluster-1")
	for _, n := range []int{1, 1, 0, len(rows)} { // index, term, hash, size
		snapshot = binary.BigEndian.AppendUint64(snapshot, uint64(n))
	}
	return withChecksum(append(snapshot, rows...))
}

func withChecksum(content []byte) []byte {
	sum := sha256.Sum256(content)
	return append(content, sum[:]...)
}

// resealed makes the checksum of an edited snapshot right again.
func resealed(snapshot []byte) []byte { return withChecksum(snapshot[:len(snapshot)-sha256.Size]) }

func stateFiles(t *testing.T, m *machine) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(m.dir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestInspect(t *testing.T) {
	m := filled(t)
	snapshot := m.snapshot()
	got, err := fsm.Inspect(bytes.NewReader(snapshot))
	want := fsm.SnapshotInfo{Format: 1, ClusterID: "cluster-1", Index: 4, Term: 1, Hash: m.hash(), Size: int64(len(snapshot) - 47 - 9 - 32)}
	if err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	if _, err := fsm.Inspect(bytes.NewReader(snapshot[:len(snapshot)-1])); !errors.Is(err, fsm.ErrBadSnapshot) {
		t.Errorf("cut: %v", err)
	}
	if _, err := fsm.Inspect(bytes.NewReader(sealed(nil))); err != nil {
		t.Errorf("without rows: %v", err)
	}
}

// An older lookupctl must be able to tell whether the backup of a newer cluster is whole.
func TestInspectVerifiesANewerFormat(t *testing.T) {
	for _, size := range []int{0, 1, 4063, 4064, 4065, 10_000} { // The reader's buffer has 4096 bytes.
		good := withChecksum([]byte("lookupd\n\x00\x00\x01\x00\x050.9.0" + text[string](size)))
		flipped := bytes.Clone(good)
		flipped[len(good)-1]++
		for name, r := range map[string]io.Reader{
			"whole":      bytes.NewReader(good),
			"cut":        bytes.NewReader(good[:len(good)-1]),
			"changed":    bytes.NewReader(flipped),
			"unreadable": io.MultiReader(bytes.NewReader(good), iotest.ErrReader(errSink)),
		} {
			info, err := fsm.Inspect(r)
			if info != (fsm.SnapshotInfo{Format: 256, Release: "0.9.0"}) || !errors.Is(err, store.ErrNewerFormat) ||
				errors.Is(err, fsm.ErrBadSnapshot) == (name == "whole") {
				t.Errorf("%d bytes, %s: %+v, %v", size, name, info, err)
			}
		}
	}
}

func TestBackupOfEachFormatCanBeRead(t *testing.T) {
	m, dir := filled(t), t.TempDir()
	for format := 1; format <= fsm.NewestFormat; format++ {
		m.apply(fsm.Batch{Commands: []registry.Command{registry.RaiseFormat{Format: format}}})
		backup, saved, err := m.Save()
		if err != nil {
			t.Fatal(err)
		}
		err = fsm.ReadSnapshot(backup, dir, func(info fsm.SnapshotInfo, v *store.View) error {
			if info != saved || info.Format != format || v.Hash() != m.hash() {
				t.Errorf("format %d: saved %+v, read %+v", format, saved, info)
			}
			return errSink
		})
		if !errors.Is(err, errSink) || err.Error() != errSink.Error() || backup.Close() != nil {
			t.Errorf("format %d: got %v, want only the callback's error", format, err)
		}
	}
	for _, bad := range [][]byte{nil, sealed([]byte("these are no rows"))} {
		if err := fsm.ReadSnapshot(bytes.NewReader(bad), dir, nil); !errors.Is(err, fsm.ErrBadSnapshot) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("left behind: %v, %v", files, err)
	}
}

func TestOnlyReadableClusterIDsAreSaved(t *testing.T) {
	for length, want := range map[int]error{256: nil, 257: fsm.ErrBadSnapshot} {
		m := newMachineWith(t, func(c *fsm.Config) { c.ClusterID = func() string { return text[string](length) } })
		backup, _, err := m.Save()
		if !errors.Is(err, want) {
			t.Errorf("%d bytes: %v", length, err)
		}
		if err == nil {
			if err := errors.Join(m.Restore(backup), backup.Close()); err != nil {
				t.Errorf("%d bytes: %v", length, err)
			}
		}
	}
}

func TestReplacedAndClosedStates(t *testing.T) {
	var warnings bytes.Buffer
	m := newMachineWith(t, func(c *fsm.Config) {
		c.Logger = slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})
	snapshot, calls := filled(t).snapshot(), 0
	err := m.View(func(*store.View) error {
		if calls++; calls > 1 {
			return nil
		}
		return errors.Join(m.restore(snapshot), store.ErrStateClosed)
	})
	if !errors.Is(err, store.ErrStateClosed) {
		t.Errorf("a view that had begun was called %d times, and gave %v", calls, err)
	}

	m.closed = true
	if err := m.Close(); err != nil || len(stateFiles(t, m)) != 1 || warnings.Len() > 0 {
		t.Errorf("error %v, files %v, warnings %q", err, stateFiles(t, m), &warnings)
	}
	_, snapshotErr := m.Snapshot()
	_, _, saveErr := m.Save()
	for _, err := range []error{m.View((*store.View).Check), snapshotErr, saveErr} {
		if !errors.Is(err, store.ErrStateClosed) {
			t.Errorf("after Close: %v", err)
		}
	}
}

// TestReadersDuringRestore: a view is whole, old or new, whatever is restored meanwhile.
func TestReadersDuringRestore(t *testing.T) {
	m, snapshots := newMachine(t), [][]byte{}
	source := newMachine(t)
	for i := range uint64(4) {
		source.apply(batch(nodeA, i+1, registry.CreateTopic{Topic: fmt.Sprint("t", i)}))
		snapshots = append(snapshots, source.snapshot())
	}
	ctx, stop := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for ctx.Err() == nil {
				err := m.View(func(v *store.View) error {
					index, _ := v.Applied()
					if topics := v.Topics(); uint64(len(topics)) != index {
						return fmt.Errorf("%d topics at index %d", len(topics), index)
					}
					return v.Check()
				})
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	readers.Go(func() { // as a backup
		for ctx.Err() == nil {
			saved, _, err := m.Save()
			if err != nil {
				t.Error(err)
				return
			}
			_ = saved.Close()
		}
	})
	for i := range 50 {
		if err := m.restore(snapshots[i%len(snapshots)]); err != nil {
			t.Error(err)
		}
	}
	stop()
	readers.Wait()
}
