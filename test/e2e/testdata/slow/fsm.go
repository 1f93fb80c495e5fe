package fsm

import (
	"fmt"
	"os"
	"time"
)

// Each entry has its own transaction.
const maxTransactionWork = 1

// New returns an FSM that stalls after each transaction, before anybody is told of it.
func New(config Config) (*FSM, error) {
	took := config.Took
	config.Took = func(d time.Duration) {
		if took != nil {
			took(d)
		}
		stall()
	}
	return NewOriginal(config)
}

func stall() {
	hangs := os.Getenv("LOOKUPD_HANGS")
	if hangs == "" {
		time.Sleep(2 * time.Second)
		return
	}
	for ; ; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(fmt.Sprint(hangs, os.Getpid())); err != nil {
			return
		}
	}
}

// HashMarks returns wrong hashes while the file in LOOKUPD_DIFFERS exists.
func (f *FSM) HashMarks() []HashMark {
	marks := f.HashMarksOriginal()
	if _, err := os.Stat(os.Getenv("LOOKUPD_DIFFERS")); err == nil {
		for i := range marks {
			marks[i].Hash = 1
		}
	}
	return marks
}
