package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
	"github.com/lookupd/lookupd/test/lab"
)

// Raft's names of what it remembers of its last vote.
const (
	voteTerm      = "LastVoteTerm"
	voteCandidate = "LastVoteCand"
)

// votesPerTry is how often the writer of votes is killed.
const votesPerTry = 20

// The writer signals readiness by creating a file whose path is its data directory plus readySuffix.
const readySuffix = ".ready"

// votes kills, at random moments, a process that writes votes through the log of
// package store as raft does, and returns what is wrong with the vote that is
// left. The writer is built with the bug in its store.
func (h *harness) votes(dir string, b bug) (found []string, err error) {
	writer, err := lab.Build(h.ctx, h.dir, lab.Program{
		Name: b.program() + "-writer", Module: "test", Package: "./proof", Edits: b.plant("true"),
	})
	if err != nil {
		return nil, err
	}
	p := h.group.NewProcess(supervisor.Spec{
		Name: "votes", Path: writer, Args: []string{"votes", dir}, Log: dir + ".log",
		// Removing the file resets the signal for the next start.
		Ready: func(context.Context) error { return os.Remove(dir + readySuffix) },
	})
	random := rand.New(rand.NewPCG(h.seed, 2))
	ctx, cancel := context.WithTimeout(h.ctx, roundTimeout)
	defer cancel()
	for range votesPerTry {
		if err := p.Start(); err != nil {
			return found, err
		}
		if err := p.WaitReady(ctx); err != nil {
			return found, errors.Join(err, p.Kill())
		}
		time.Sleep(time.Duration(random.Int64N(int64(200 * time.Millisecond))))
		if err := p.Kill(); err != nil {
			return found, err
		}
		term, candidate, err := readVote(dir)
		if err != nil {
			return found, err
		}
		if candidate != candidateOf(term) {
			return append(found, fmt.Sprintf("after a kill the vote in term %d is for %q, it was given to %q", term, candidate, candidateOf(term))), nil
		}
	}
	return found, nil
}

func candidateOf(term uint64) string {
	if term == 0 {
		return ""
	}
	return "candidate-" + strconv.FormatUint(term, 10)
}

// openVotes opens a log and hands it to use.
func openVotes(dir string, use func(*raftlog.Log) error) (err error) {
	d, err := datadir.Open(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	id, found, err := d.LoadIdentity()
	if err == nil && !found {
		id, err = datadir.NewIdentity("votes")
	}
	if err != nil {
		return err
	}
	log, err := d.OpenLog(raftlog.Config{OnFatal: func(err error) { panic(err) }})
	if err != nil {
		return err
	}
	if _, err = d.NextEpoch(id, log); err == nil {
		err = use(log)
	}
	return errors.Join(err, log.Close())
}

func readVote(dir string) (term uint64, candidate string, err error) {
	err = openVotes(dir, func(log *raftlog.Log) error {
		var err error
		if term, err = log.GetUint64([]byte(voteTerm)); err != nil {
			return nil // no vote yet
		}
		name, err := log.Get([]byte(voteCandidate))
		candidate = string(name)
		return err
	})
	return term, candidate, err
}

// writeVotes is the process that votes gives one vote after the other.
func writeVotes(_ context.Context, args []string) error {
	if len(args) != 1 {
		return errors.New("usage: proof votes DIRECTORY")
	}
	term, _, err := readVote(args[0])
	if err != nil {
		return err
	}
	return openVotes(args[0], func(log *raftlog.Log) error {
		if err := os.WriteFile(args[0]+readySuffix, nil, 0o600); err != nil {
			return err
		}
		for {
			term++
			if err := log.SetUint64([]byte(voteTerm), term); err != nil {
				return err
			}
			if err := log.Set([]byte(voteCandidate), []byte(candidateOf(term))); err != nil {
				return err
			}
		}
	})
}
