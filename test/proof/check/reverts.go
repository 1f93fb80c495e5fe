package check

import (
	"fmt"
	"slices"
)

// Stage is a period of a trial in which disks go back in time. A trial without a revert has the same stages.
type Stage int

const (
	// BeforeSnapshots is the time that every disk snapshot covers.
	BeforeSnapshots Stage = iota
	// BetweenSnapshots is the time that only some of them cover.
	BetweenSnapshots
	// AfterSnapshots is the time that reverted disks forget.
	AfterSnapshots
	// Reverted begins when the disks have gone back.
	Reverted
	// Stalemate interrupts Reverted. Peers of two histories are running, and neither has a quorum.
	Stalemate
	// Repaired begins when the peers that served are restarted, and the others are reset.
	Repaired
)

// RevertWrite is a topic whose creation was acknowledged. No trial deletes a topic.
type RevertWrite struct {
	Topic string
	Stage Stage
}

// RevertRead is a linearizable response that began and ended in one stage.
type RevertRead struct {
	Peer   string
	Stage  Stage
	Writes int // Writes is the number of writes that were acknowledged before the request was sent.
	Topics []string
}

// RevertExit is the end of a process that the trial has not stopped.
type RevertExit struct {
	Peer  string
	Stage Stage
	Code  int
	Reads int // Reads is the number of reads before the exit was noticed, and so before any restart of the peer.
}

// RevertTrial is what a trial has done and seen. Every peer has served all writes before any disk goes back, so each
// knows that they are committed.
type RevertTrial struct {
	Reverted []string // Reverted are the peers whose disks went back.
	Copy     string   // Copy is the process that was started beside its original, if any.
	// Exempt are the peers of the latest release in a reverted majority. That release promises nothing for them.
	Exempt []string
	// MayPart is set if a reverted majority could elect a leader without hearing of the later history.
	MayPart bool
	// Witnessed is set if peers kept running during the revert, and so may have seen the reverted ones further.
	Witnessed bool

	Writes []RevertWrite
	Reads  []RevertRead
	Exits  []RevertExit
	// Intact has the topics on each disk that was never reverted, at the end of the stage Reverted.
	Intact map[string][]string
}

// Parted reports whether a second history has begun: a peer has served without a topic that the snapshots lack.
func (t *RevertTrial) Parted() bool {
	return slices.ContainsFunc(t.Reads, func(r RevertRead) bool {
		_, lacks := t.split(r.Topics, len(t.Writes), AfterSnapshots)
		return r.Stage >= Reverted && len(lacks) > 0
	})
}

// Violations returns the promises that the cluster has broken. It reports each kind once for each peer.
func (t *RevertTrial) Violations() (found []string) {
	reported := map[[2]string]bool{}
	report := func(kind, peer, format string, args ...any) {
		if key := [2]string{kind, peer}; !reported[key] && !slices.Contains(t.Exempt, peer) {
			reported[key] = true
			found = append(found, kind+": "+peer+" "+fmt.Sprintf(format, args...))
		}
	}
	parted := t.Parted()
	for _, r := range t.Reads {
		first, _ := t.split(r.Topics, len(t.Writes), AfterSnapshots)
		second, _ := t.split(r.Topics, len(t.Writes), Reverted, Repaired)
		due := []Stage{BeforeSnapshots, Reverted, Repaired}
		if !t.MayPart || !parted || r.Stage < Reverted {
			due = append(due, BetweenSnapshots, AfterSnapshots)
		}
		_, lacks := t.split(r.Topics, r.Writes, due...)
		switch {
		case parted && len(first) > 0 && len(second) > 0:
			report("mix", r.Peer, "serves %s of one history and %s of the other", first[0], second[0])
		case r.Stage == Stalemate:
			report("no quorum", r.Peer, "serves although no history has a quorum")
		case len(lacks) > 0:
			report("missing", r.Peer, "serves without %d acknowledged topics, such as %s", len(lacks), lacks[0])
		}
	}
	for _, e := range t.Exits {
		if !t.mayExit(e, parted) {
			report("exit", e.Peer, "has exited with %d", e.Code)
		}
	}
	for peer, topics := range t.Intact {
		if _, lost := t.split(topics, len(t.Writes), BeforeSnapshots, BetweenSnapshots, AfterSnapshots); len(lost) > 0 {
			report("lost", peer, "no longer has %d acknowledged topics on its disk, such as %s", len(lost), lost[0])
		}
	}
	slices.Sort(found)
	return found
}

// mayExit reports whether an exit is a refusal that lookupd documents. It never is for a peer in use.
func (t *RevertTrial) mayExit(e RevertExit, parted bool) bool {
	const exitRefused = 3
	inUse := slices.ContainsFunc(t.Reads[:e.Reads], func(r RevertRead) bool {
		return r.Peer == e.Peer && r.Stage == Reverted
	})
	switch {
	case e.Code != exitRefused || e.Stage != Reverted || inUse:
		return false
	case slices.Contains(t.Reverted, e.Peer):
		// A later snapshot can have commits that a majority of earlier ones lacks.
		staggered := slices.ContainsFunc(t.Writes, func(w RevertWrite) bool { return w.Stage == BetweenSnapshots })
		return t.Witnessed || parted && staggered
	}
	return parted || e.Peer == t.Copy
}

// split divides those of the first n writes that belong to the stages into the ones that topics has and lacks.
func (t *RevertTrial) split(topics []string, n int, stages ...Stage) (has, lacks []string) {
	for _, w := range t.Writes[:n] {
		switch {
		case !slices.Contains(stages, w.Stage):
		case slices.Contains(topics, w.Topic):
			has = append(has, w.Topic)
		default:
			lacks = append(lacks, w.Topic)
		}
	}
	return has, lacks
}
