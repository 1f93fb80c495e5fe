package witness

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// EnvDir names the directory that takes the notes; without it none are taken.
const EnvDir = "LOOKUPD_WITNESS"

// Names of the files begin with these.
const (
	appliedPrefix  = "applied"
	answeredPrefix = "answered"
	awaitedPrefix  = "awaited"
)

// Entry is a note of Applied.
type Entry struct {
	Index, Term uint64
	Kind        uint8 // raft's LogType
	Data        []byte
}

// Answer is the response to the N-th change on the connection whose IDENTIFY gave Label as its version. For OK, Index
// is the log index that the response rests on. Otherwise the peer had applied Index when the change arrived.
type Answer struct {
	Label string
	N     int
	Index uint64
	// Arrived is the index that the peer had applied when the change arrived.
	Arrived uint64
}

// files are the process's own, opened at the first note.
var files = sync.OnceValue(func() (f struct{ applied, answered, awaited *os.File }) {
	dir := os.Getenv(EnvDir)
	if dir == "" {
		return f
	}
	open := func(kind string) *os.File {
		name := fmt.Sprintf("%s-%d-%d", kind, os.Getpid(), time.Now().UnixNano())
		file, err := os.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_EXCL|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			panic(fmt.Sprintf("witness: %v", err)) // a proof without its witness proves nothing
		}
		return file
	}
	f.applied, f.answered, f.awaited = open(appliedPrefix), open(answeredPrefix), open(awaitedPrefix)
	return f
})

// Applied notes an entry of the log that the state machine has applied.
func Applied(index, term uint64, kind uint8, data []byte) {
	write(files().applied, Entry{index, term, kind, data})
}

// Note notes the response to a change.
func Note(a Answer) { write(files().answered, a) }

// Awaited notes that a lookup waits for a log index, because the state contradicts an nsqd's latest command.
func Awaited(index uint64) { write(files().awaited, index) }

// write hands one note to the kernel in one call: O_APPEND keeps notes of
// several goroutines whole.
func write(file *os.File, note any) {
	if file == nil {
		return
	}
	line, err := json.Marshal(note)
	if err == nil {
		_, err = file.Write(append(line, '\n'))
	}
	if err != nil {
		panic(fmt.Sprintf("witness: %v", err))
	}
}
