package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
)

func TestWatchdogCountsChecksWithoutProgress(t *testing.T) {
	steady := func(int) uint64 { return 7 }
	for name, test := range map[string]struct {
		at         func(check int) uint64
		lasting    bool
		stuck, end int // the check that finds it, 0 for none
	}{
		"nothing to do":       {at: func(int) uint64 { return 0 }},
		"progress":            {at: func(check int) uint64 { return uint64(check) }},
		"slow, with progress": {at: func(check int) uint64 { return uint64(check/stuckChecks) + 1 }},
		"done now and then":   {at: func(check int) uint64 { return uint64(min(check%stuckChecks, 1)) }},
		"hangs":               {at: steady, stuck: stuckChecks, end: fatalChecks},
		"hangs for good":      {at: steady, lasting: true, stuck: stuckChecks, end: stuckChecks},
	} {
		t.Run(name, func(t *testing.T) {
			log := slog.New(slog.DiscardHandler)
			check, end := 0, 0
			w := &watchdog{
				availability: newAvailability(), log: log, silence: func(bool) {},
				onFatal: func(err error) {
					if end > 0 || !errors.Is(err, ErrStuck) {
						t.Errorf("ended again: %v", err)
					}
					end = check
				},
				signals: []*progressSignal{
					{problem: "fine", sample: func() uint64 { return 0 }},
					{problem: name, needsRestart: test.lasting, sample: func() uint64 { return test.at(check) }},
				},
			}
			stuck := 0
			for ; check < 2*fatalChecks; check++ {
				if w.check(); w.Works() != nil && stuck == 0 {
					stuck = check
				}
			}
			if stuck != test.stuck || end != test.end {
				t.Errorf("stuck at check %d, ended at %d; want %d and %d", stuck, end, test.stuck, test.end)
			}
			test.at = func(int) uint64 { return 0 }
			if w.check(); w.Works() != nil {
				t.Errorf("works again, and is said to be: %v", w.Works())
			}
		})
	}
}

func TestLongerStallDoesNotMaskHungTransfer(t *testing.T) {
	const transferHangsAt = 2
	check, end := 0, 0
	transfer := func() uint64 {
		if check < transferHangsAt {
			return 0
		}
		return 1
	}
	w := &watchdog{
		availability: newAvailability(), log: slog.New(slog.DiscardHandler), silence: func(bool) {},
		onFatal: func(error) { end = check },
		signals: []*progressSignal{
			{problem: "replication", sample: func() uint64 { return 1 }},
			{problem: "transfer", sample: transfer, needsRestart: true},
		},
	}
	for ; check < fatalChecks; check++ {
		w.check()
	}
	if want := transferHangsAt + stuckChecks; end != want {
		t.Errorf("exited at check %d, want %d", end, want)
	}
}

func TestWatchdogNoticesEachKindOfStall(t *testing.T) {
	t.Parallel()
	for problem, stall := range map[string]func(*idleNode){
		"a write to its registry hangs": func(n *idleNode) {
			n.commitWithoutApplying()
			waitUntil(n.t, "the transaction begins", func() bool { return n.fsm.Transactions()%2 == 1 })
		},
		"the other peers do not acknowledge its log entries": func(n *idleNode) {
			n.replicating.pause(n.t)
			n.appendEntry(registry.Noop{})
		},
		"an attempt to commit changes hangs": func(n *idleNode) {
			n.followLeader(peerB, 3)
			requests, _ := intercept[*peerpb.ForwardRequest](n.stubs[peerB])
			n.startBatch(newProposal(n.ctx, "orders"))
			receiveBatch(n.t, requests)
		},
	} {
		runInBubble(t, problem, func(t *testing.T) {
			n := newIdleLeader(t, 3, 0)
			n.signals = n.signals[1:] // The first one pings Raft, which takes longer than these checks.
			stall(n)
			for range 1 + fatalChecks {
				n.watchdog.check()
			}
			if err := n.fatalError(); !errors.Is(err, ErrStuck) || !strings.Contains(err.Error(), problem) {
				t.Errorf("OnFatal got %v", err)
			}
			if !n.net.Silenced() {
				t.Error("the peer still sends Raft's requests")
			}
		})
	}
}

// A peer that exited would replay the same entries at every start.
func TestWatchdogSparesALongTransactionThatMakesProgress(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		state, err := fsm.New(fsm.Config{
			Dir: t.TempDir(), OnFatal: func(err error) { t.Error(err) },
			OnChange: func(uint64, registry.Command) { n.watchdog.check() },
		})
		must(t, err)
		defer state.Close()
		n.signals = progressSignals(n.ctx, n.raft, state, n.net, n.proposer)[1:] // The first one pings Raft.
		var logs []*raft.Log
		for i := range uint64(2 * fatalChecks) {
			data := encodeCommand(t, peerB, i+1, registry.CreateTopic{Topic: fmt.Sprint("t", i)})
			logs = append(logs, &raft.Log{Index: i + 1, Term: 1, Data: data})
		}
		state.ApplyBatch(logs)
		if got := state.Transactions(); got != 2 {
			t.Errorf("the entries took %d transactions, want one", got/2)
		}
		if err := n.fatalError(); err != nil || n.net.Silenced() {
			t.Errorf("OnFatal got %v; the peer is silenced: %v", err, n.net.Silenced())
		}
	})
}

func TestLeaderExitsIfATransferHangs(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleLeader(t, 3, 0)
		n.replicating.pause(t)
		n.raft.LeadershipTransferToServer(raft.ServerID(peerB), raft.ServerAddress(peerB))
		req := &peerpb.ForwardRequest{Batch: encodeCommand(t, n.ID(), 1, registry.Noop{})}
		isRejected := func() bool { return n.appendBatch(shortContext(t), req).Code == peerpb.Code_CODE_NOT_LEADER }
		for range 1 + stuckChecks {
			waitUntil(t, "the transfer blocks a batch", isRejected)
			n.watchdog.check()
		}
		if err := n.fatalError(); !errors.Is(err, ErrStuck) {
			t.Errorf("OnFatal got %v", err)
		}
	})
}

func TestPeerWithAFullDiskLeavesRaftButDoesNotExit(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		n.signals = []*progressSignal{{sample: func() uint64 { return 1 }}}
		n.diskFull.set(errDiskFull, 0)
		for range 1 + fatalChecks {
			n.watchdog.check()
		}
		must(t, n.fatalError())
		if !n.net.Silenced() {
			t.Error("the peer still sends Raft's requests")
		}
		if n.stubs[peerB].appendEntries(&raft.AppendEntriesRequest{Term: 2}) == nil {
			t.Error("the peer still accepts Raft's requests")
		}
	})
}

func TestLivenessFailsOnceTheWatchdogHasStopped(t *testing.T) {
	t.Parallel()
	w := &watchdog{interval: time.Minute}
	w.lastCheck.advance(time.Now().Add(-(fatalChecks + 1) * w.interval))
	if err := w.Alive(); !errors.Is(err, ErrStuck) {
		t.Errorf("Alive() = %v", err)
	}
}
