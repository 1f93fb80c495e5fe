package lineage

// While no peer forgets anything, only deposed leaders and hopeless candidates fail the checks in this file, and to
// reject a request is the same as to lose it. So they cannot harm a healthy cluster.

// FirstDifference returns the lowest index at which the logs are known to have different entries, or 0.
func (l Lineage) FirstDifference(other Lineage) (first uint64) {
	for index := min(l.Last, other.Last); index > 0; {
		t, u := l.At(index), other.At(index)
		if t.First == 0 || u.First == 0 {
			break // One of the lineages says nothing about this entry and the earlier ones.
		}
		start := max(t.First, u.First)
		switch {
		case t.Number == 0 || u.Number == 0:
		case t.Number != u.Number, t.ID != u.ID && t.ID != 0 && u.ID != 0:
			first = start
		case t.ID == u.ID && t.ID != 0:
			return first // Logs that have one entry in common also have the same ones before it.
		}
		index = start - 1
	}
	return first
}

// Lacks reports whether l is known to lack one of the entries that other has up to index.
func (l Lineage) Lacks(other Lineage, index uint64) bool {
	first := l.FirstDifference(other)
	differs := first > 0 && first <= index
	return l.Last < index || differs
}

// Conflicts reports whether both peers have committed different entries at one index. Raft rules that out at any time,
// unless peers have forgotten something.
func (l Lineage) Conflicts(other Lineage) bool {
	return l.Lacks(other, min(l.Committed, other.Committed))
}

// MayFollow reports whether a peer with the log l may follow the leader of term. A request can be overtaken by later
// ones, so the leader may have appended any number of entries of its term since it described its log.
func (l Lineage) MayFollow(leader Lineage, term uint64) bool {
	return term >= l.At(l.Committed).Number && !leader.Add(Term{Number: term}, endless).Lacks(l, l.Committed)
}

// MayVoteFor reports whether a peer with the log l may vote for a candidate.
func (l Lineage) MayVoteFor(candidate Lineage) bool { return !candidate.Lacks(l, l.Committed) }

// WaitsFor reports whether a peer with the log l must deny its vote to a candidate whose log ends at last, because
// another voter has committed more. Peers that have returned from disk snapshots thus elect the one that has kept its
// disk. A peer does not wait for a voter that lacks one of its own entries, because Raft might not let it vote for that
// one either.
func (l Lineage) WaitsFor(voter Lineage, last uint64) bool {
	return voter.Committed > last && !voter.Lacks(l, l.Last)
}
