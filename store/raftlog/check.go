package raftlog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/lineage"
)

const (
	// checkFlag makes a program check the log whose path follows, and do nothing else.
	// A program whose main does not call CheckIfAsked does not know the flag and ends.
	checkFlag = "-check-raft-log"
	// checkTimeout is far more than a healthy disk needs for the largest log.
	checkTimeout = 5 * time.Minute
)

// crash finds what Go says of a panic, or of memory that cannot be read: a mapped
// file that is too short, or a disk that fails.
var crash = regexp.MustCompile(`(?m)^(?:panic: |unexpected )+(.*)$`)

// farthest is how far behind itself an element of a page can lead: two numbers of 32 bits.
const farthest = int64(8 << 30)

// Position is a place in the history of a cluster.
type Position struct{ Term, Index uint64 }

// Contents is what a sound log holds.
type Contents struct {
	// First and Last are the ends of the latest entries between which there is no
	// gap and no term goes back.
	First, Last Position
	Stable      Stable
	// Marked is an index that the log reached during the peer's latest run, or 0 if none is known.
	Marked uint64
	// Compacted is the lineage that was saved before a compaction, and Logged that of the entries from First to Last.
	Compacted, Logged lineage.Lineage
	Commit            CommitMark
}

// Empty reports whether raft has never written to the log.
func (c Contents) Empty() bool {
	return c.Last.Index == 0 && c.Stable.Term == 0 && c.Stable.VoteTerm == 0
}

// Check reads the whole log, and changes nothing. Its error wraps store.ErrDamaged if the log cannot be used.
//
// Damage can crash the reader, so that is a child process which runs this program again. In a sandbox that cannot start
// one, Check reads the log itself: a restart must need nothing that the first start could do without.
func Check(path string) (c Contents, err error) {
	program, err := os.Executable()
	if err != nil {
		return checkInProcess(path)
	}
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	var result, trouble bytes.Buffer
	check := exec.CommandContext(ctx, program, checkFlag, filepath.Base(path))
	check.Dir = filepath.Dir(path) // It may lead through a file descriptor that the program does not inherit.
	check.Stdout, check.Stderr = &result, &trouble
	check.WaitDelay = time.Second // a process that waits for a hung disk cannot be killed
	// It ends with this pipe, and so with this process, however that ends.
	if _, err := check.StdinPipe(); err != nil {
		return c, err
	}
	if check.Start() != nil {
		return checkInProcess(path)
	}
	if err := check.Wait(); err == nil {
		return c, json.Unmarshal(result.Bytes(), &c)
	} else if ctx.Err() != nil {
		return c, fmt.Errorf("%w: checking the log takes more than %s", ErrDiskHung, checkTimeout)
	} else if found := crash.FindSubmatch(trouble.Bytes()); found == nil {
		return c, fmt.Errorf("check in a child process: %v: %.200s", err, trouble.Bytes()) // %w would blame the directory
	} else {
		return c, fmt.Errorf("%w: %.500s", store.ErrDamaged, found[1]) // bbolt prints whole pages
	}
}

func checkInProcess(path string) (c Contents, err error) {
	err = guarded(func() (err error) {
		c, err = readContents(path)
		return err
	})
	if err == nil || errors.Is(err, store.ErrDamaged) {
		return c, err
	}
	if isMachineError(err) {
		return c, fmt.Errorf("check the log: %v", err) //nolint:errorlint // With %w, the directory would be blamed.
	}
	return c, fmt.Errorf("%w: %w", store.ErrDamaged, err)
}

// isMachineError reports whether err says nothing about the content of the log.
func isMachineError(err error) bool {
	return errors.As(err, new(syscall.Errno)) || errors.Is(err, bbolterrors.ErrTimeout)
}

// CheckIfAsked ends the process if Check of another process started it. It must come
// first in the main of every program that opens a data directory, and in the TestMain
// of its tests.
func CheckIfAsked() {
	if len(os.Args) != 3 || os.Args[1] != checkFlag {
		return
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	c, err := readContents(os.Args[2])
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(c)
	}
	if isMachineError(err) {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	if err != nil {
		panic(err.Error()) // as bbolt does
	}
	os.Exit(0)
}

// ReadEntries calls fn for the entries from first to last, until it returns an error.
func ReadEntries(path string, first, last uint64, fn func(*raft.Log) error) error {
	log, _, err := openBackend(path, true)
	if err != nil {
		return err
	}
	for index := first; index <= last && err == nil; index++ {
		var entry raft.Log
		if err = readEntry(log, index, &entry); err == nil {
			err = fn(&entry)
		}
	}
	return errors.Join(err, log.Close())
}

// readContents checks the pages of the log at path, then its entries and the stable
// store.
//
// Some damage looks like a log that ends earlier: a page may say that it has fewer
// elements. The caller detects that by comparing Last with Marked.
func readContents(path string) (c Contents, err error) {
	if written, err := checkPages(path); err != nil || !written {
		return c, err
	}
	log, _, err := openBackend(path, true)
	if err != nil {
		return c, err
	}
	if c.Stable, err = readStable(log); err != nil {
		return c, err
	}
	c.Marked, c.Commit = readEndMark(path, c.Stable), readCommitMark(path, c.Stable)
	if c.Compacted, err = readLineage(log, c.Stable); err != nil {
		return c, err
	}
	last, err := log.LastIndex()
	if err != nil {
		return c, err
	}
	for index := last; index > 0; index-- {
		var entry raft.Log
		if err := readEntry(log, index, &entry); errors.Is(err, raft.ErrLogNotFound) {
			break
		} else if err != nil {
			return c, err
		}
		switch entry.Type {
		case raft.LogCommand, raft.LogNoop, raft.LogBarrier:
		case raft.LogConfiguration:
			raft.DecodeConfiguration(entry.Data) // panics if it cannot, as it would in NewRaft
		default:
			return c, fmt.Errorf("entry %d is of unknown type %d", index, entry.Type)
		}
		if index == last {
			c.Last = Position{Term: entry.Term, Index: index}
		} else if entry.Term > c.First.Term {
			break
		}
		if index == last || entry.Term != c.First.Term {
			c.Logged.Terms = append(c.Logged.Terms, lineage.Term{})
		}
		c.Logged.Terms[len(c.Logged.Terms)-1] = TermOf(&entry)
		c.First = Position{Term: entry.Term, Index: index}
	}
	slices.Reverse(c.Logged.Terms)
	c.Logged.Last = c.Last.Index
	if c.Stable.NodeID == "" && !c.Empty() { // it was there first
		return c, errors.New("it does not say whose it is")
	}
	return c, log.Close()
}

// checkPages lets bbolt check the file. written is false if raft-boltdb has never
// written to it.
func checkPages(path string) (written bool, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return false, err
	}
	// Behind the file's end memory faults, as far as it is mapped. With less, damage may lead to
	// what happens to lie there: that passes here, and ends the process that opens the file next.
	options := &bbolt.Options{ReadOnly: true, Timeout: openTimeout, InitialMmapSize: int(info.Size() + farthest)}
	db, err := bbolt.Open(path, fileMode, options)
	if errors.Is(err, syscall.ENOMEM) { // ulimit -v
		options.InitialMmapSize = 0
		db, err = bbolt.Open(path, fileMode, options)
	}
	if err != nil {
		return false, err
	}
	err = db.View(func(tx *bbolt.Tx) error {
		if info.Size() < tx.Size() {
			return fmt.Errorf("the file has %d bytes and should have %d", info.Size(), tx.Size())
		}
		for err := range tx.Check() {
			return err
		}
		bucket, _ := tx.Cursor().First()
		written = bucket != nil
		return checkMetaPages(path, db.Info().PageSize)
	})
	return written, errors.Join(err, db.Close())
}

// checkMetaPages makes sure that the file has its latest transaction. bbolt writes
// its first two pages in turn, each names a transaction, and one good page is enough
// for it to open the file. So it opens a file in memory that has one of them twice.
func checkMetaPages(path string, size int) error {
	var transactions [2]int
	for i := range transactions {
		db, err := bbolt.Open(path, fileMode, &bbolt.Options{ReadOnly: true, OpenFile: func(string, int, fs.FileMode) (*os.File, error) {
			page := make([]byte, size)
			file, err := os.Open(path)
			if err == nil {
				_, err = file.ReadAt(page, int64(i*size))
				err = errors.Join(err, file.Close())
			}
			if err != nil {
				return nil, err
			}
			if file, err = store.MemoryFile(); err != nil {
				return nil, err
			}
			_, err = file.Write(slices.Concat(page, page))
			return file, err
		}})
		if err == nil {
			err = db.View(func(tx *bbolt.Tx) error { transactions[i] = tx.ID(); return nil })
			err = errors.Join(err, db.Close())
		}
		if err != nil {
			return fmt.Errorf("meta page %d: %w", i, err)
		}
	}
	if d := transactions[0] - transactions[1]; d != 1 && d != -1 {
		return fmt.Errorf("the meta pages name the transactions %v, which do not follow each other", transactions)
	}
	return nil
}
