package raftlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/store"
)

// An end mark is a file beside the log that holds the index of the log's last entry. A damaged bbolt page can hide
// the newest entries and leave a log that is valid in itself. A peer that started with it would vote as if it had
// never acknowledged them.
//
// The mark is a lower bound: it is raised after entries are durable, and cleared before they are deleted. Raising it
// needs no fsync, because a mark that is outdated, damaged or missing only detects less. It names the peer and its
// epoch, so it does not apply once a release that does not maintain it has run.
const endMarkSuffix = ".end"

func encodeEndMark(owner Stable, index uint64) string {
	// The fixed width lets a mark overwrite the previous one in place.
	text := fmt.Sprintf("%020d %020d %s", index, owner.Epoch, owner.NodeID)
	return text + " " + Checksum([]byte(text)) + "\n"
}

func openEndMark(logPath string, flag int) (*os.File, error) {
	return os.OpenFile(logPath+endMarkSuffix, flag|syscall.O_NOFOLLOW, fileMode)
}

// readEndMark returns the index that the log reached under its owner, or 0 if that is unknown.
func readEndMark(logPath string, owner Stable) uint64 {
	file, err := openEndMark(logPath, os.O_RDONLY)
	if err != nil {
		return 0
	}
	defer file.Close()
	mark := make([]byte, len(encodeEndMark(owner, 0)))
	if _, err := io.ReadFull(file, mark); err != nil {
		return 0
	}
	digits, _, _ := strings.Cut(string(mark), " ")
	index, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || string(mark) != encodeEndMark(owner, index) {
		return 0
	}
	return index
}

// endMarkWriter keeps the file open, because every append raises the mark.
type endMarkWriter struct {
	mu   sync.Mutex
	file *os.File
	// owner and index are what raise has recorded last. clear sets index to 0.
	owner Stable
	index uint64
}

// raise records that the log is durable up to index. If it fails, the previous mark is still a lower bound.
func (w *endMarkWriter) raise(logPath string, owner Stable, index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.owner, w.index = owner, index
	if w.file == nil {
		var err error
		if w.file, err = openEndMark(logPath, os.O_WRONLY|os.O_CREATE); err != nil {
			return
		}
	}
	_, _ = w.file.WriteAt([]byte(encodeEndMark(owner, index)), 0)
}

func (w *endMarkWriter) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.file != nil {
		_ = w.file.Close()
		w.file = nil
	}
}

// clear durably withdraws the mark. It prefers the open file, because the name may have become that of another log's.
func (w *endMarkWriter) clear(logPath string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.index = 0
	if w.file != nil {
		return errors.Join(w.file.Truncate(0), w.file.Sync())
	}
	file, err := openEndMark(logPath, os.O_WRONLY|os.O_TRUNC)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// Recheck makes sure that the file still has this peer's log up to its end mark. If somebody has overwritten it in
// place, the next write would mix two logs, so that is as fatal as other damage. It reads only the last entry.
func (l *Log) Recheck() {
	_ = l.guard.run("check the end of the log", func() error {
		mark := &l.endMark
		mark.mu.Lock() // No marked entry can be deleted meanwhile.
		defer mark.mu.Unlock()
		if mark.index == 0 {
			return nil
		}
		found, err := readStable(l.backend)
		if err != nil {
			return err
		}
		last, err := l.backend.LastIndex()
		if err != nil {
			return err
		}
		isOwn := found.NodeID == mark.owner.NodeID && found.Epoch == mark.owner.Epoch
		if !isOwn || last < mark.index {
			return fmt.Errorf("%w: it has been overwritten by an older copy, or by another log", store.ErrDamaged)
		}
		return readEntry(l.backend, mark.index, new(raft.Log))
	})
}
