// Package cluster implements consensus and membership. It runs Raft, commits commands, makes reads
// linearizable, and changes the members.
//
// A Node consists of parts, each with its own type and file. Node.wire shows what each depends on.
//
//   - proposer and reader are the write and read paths.
//   - availability decides whether this peer can serve.
//   - failover and watchdog detect a failed leader and a stuck local peer.
//   - failureDetector polls all peers, and records which of them this one reaches.
//   - lineageGuard keeps Raft to one history, and standingWatch stops a peer that cannot be in its cluster.
//   - joiner, configurer and admin form the cluster and change its members.
//   - duties starts and stops the leader's tasks with its term.
//   - reporter collects the facts about consensus for status reports.
//
// What concerns NSQ is elsewhere. Package store applies commands. Packages session, status and duty stand above this
// one, and a Node reaches the last two only as its Application. The subpackages are independent of each other:
// transport connects peers, membership discovers them, orphans closes the sessions of failed peers, and offline works
// on the data of stopped peers.
//
// Invariants:
//
//   - Each peer has at most one batch in flight, and retries it under the same number.
//   - A read index is always requested after the read has begun.
//   - The cluster ID is on disk before it is visible to other peers or used by Raft.
//   - A peer that has a cluster ID never creates another cluster.
//   - A peer follows or votes for only a peer whose log has every entry that it knows to be committed.
//   - Configuration changes are serialized, and fail if the configuration has changed meanwhile.
//
// Node.Open starts Raft, gossip and the peer port. Node.Start starts the loops of the parts and of the Application, and
// Node.Close waits for all of them. No part calls another part while it holds a mutex.
//
// docs/dev/consensus.md has the correctness arguments and the reasons for the Raft settings.
package cluster
