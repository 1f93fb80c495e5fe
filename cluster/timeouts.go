package cluster

import "time"

// These durations do not depend on Config.RaftTiming.
const (
	// promotionDelay is how long a new peer must keep up before it votes.
	promotionDelay = 10 * time.Second
	// returnGrace is how long a restarted peer's old sessions are kept at most. An idle nsqd needs up to 30 s to
	// reconnect.
	returnGrace = 45 * time.Second
)

// timeouts holds every duration that depends on Config.RaftTiming. A duration that limits the wait for another peer
// or for a disk belongs here. docs/dev/consensus.md lists the exceptions.
type timeouts struct {
	// raft is Raft's heartbeat, election and leader lease timeout. A heartbeat waits behind the follower's disk
	// writes, so the timeout must be longer than a disk stall.
	raft time.Duration
	// raftRPC limits one request of Raft, which includes the follower's disk write.
	raftRPC time.Duration
	// idleAppend is Raft's CommitTimeout: an idle leader sends each follower an empty request every one to two of
	// these. Twice its value must stay below failover.silence, or idle followers would probe their leader. It never
	// grows, because a read waits that long if a commit notice is lost.
	idleAppend time.Duration

	// round limits how long the leader waits for a majority to confirm its term.
	round time.Duration
	// barrier is how long the periodic read barrier may take before the peer is unavailable.
	barrier time.Duration
	// failFast is how long barriers must have failed before reads stop waiting for one.
	failFast time.Duration
	// commit is how long a batch may stay uncommitted before the peer is unavailable. It is longer than barrier
	// because a commit waits for disks.
	commit time.Duration
	// forward limits one attempt to commit a batch.
	forward time.Duration
	// watchdog is the interval between two checks for progress.
	watchdog time.Duration

	// status limits a status request to another peer.
	status time.Duration
	// report limits how long a report for an operator waits for other peers. It never grows, because an operator needs
	// the report most when peers hang.
	report time.Duration
	// stragglers is how long a decision waits for further responses once it has enough of them.
	stragglers time.Duration
	// lastContact is how recently a peer must have heard from the leader for autopilot to consider it healthy.
	lastContact time.Duration
	// preflight limits the read-only step before an operator's change. It allows for a few elections, so that the
	// operator learns quickly that there is no quorum.
	preflight time.Duration
	// transfer limits a leadership transfer, which can hang (hashicorp/raft #696).
	transfer time.Duration

	failover failoverTimeouts
}

// failoverTimeouts holds the durations of the fast failover.
type failoverTimeouts struct {
	// silence is how long a follower hears nothing from its leader before it sends a probe.
	silence time.Duration
	// probeTick is the length of each of a probe's probeTicks.
	probeTick time.Duration
	// poll limits the request that asks a voter for its support, and pollInterval is the time between two polls.
	poll, pollInterval time.Duration
	// hold is how long a voter keeps its log unchanged after it has supported a candidate.
	hold time.Duration
}

// newTimeouts computes the timeouts for the factor Config.RaftTiming.
func newTimeouts(factor float64) *timeouts {
	scale := func(d time.Duration) time.Duration { return time.Duration(factor * float64(d)) }
	// A factor below 1 only speeds up elections. It must not make a busy peer look unavailable.
	extend := func(d time.Duration) time.Duration { return max(scale(d), d) }
	return &timeouts{
		raft:       scale(time.Second),
		raftRPC:    extend(5 * time.Second),
		idleAppend: min(scale(70*time.Millisecond), 70*time.Millisecond),

		round:    extend(500 * time.Millisecond),
		barrier:  extend(time.Second),
		failFast: extend(2 * time.Second),
		commit:   extend(3 * time.Second),
		forward:  extend(5 * time.Second),
		watchdog: extend(time.Second),

		status:      extend(500 * time.Millisecond),
		report:      time.Second,
		stragglers:  extend(50 * time.Millisecond),
		lastContact: extend(time.Second),
		preflight:   scale(5 * time.Second),
		transfer:    extend(2 * time.Second),

		failover: failoverTimeouts{
			silence:      scale(150 * time.Millisecond),
			probeTick:    scale(50 * time.Millisecond),
			poll:         scale(300 * time.Millisecond),
			pollInterval: scale(10 * time.Millisecond),
			hold:         scale(200 * time.Millisecond),
		},
	}
}
