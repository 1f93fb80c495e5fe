package cluster

import (
	"testing"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

func TestTallyCountsOnlyVotesThatRaftWouldGrant(t *testing.T) {
	voter := func(term, index uint64, supports bool) *peerpb.StatusResponse {
		return &peerpb.StatusResponse{LastLogTerm: term, LastLogIndex: index, SupportsElection: supports}
	}
	for name, tt := range map[string]struct {
		responses   peerStatuses
		votes, rank int
	}{
		"no response":           {nil, 1, 0},
		"equal log, higher ID":  {peerStatuses{"c": voter(2, 10, true)}, 2, 0},
		"equal log, lower ID":   {peerStatuses{"a": voter(2, 10, true)}, 2, 1},
		"shorter log":           {peerStatuses{"a": voter(2, 9, true)}, 2, 0},
		"longer log":            {peerStatuses{"c": voter(2, 11, true)}, 1, 1},
		"the term counts first": {peerStatuses{"a": voter(1, 99, true), "c": voter(3, 1, true)}, 2, 1},
		"still has a leader":    {peerStatuses{"c": voter(2, 10, false)}, 1, 0},
	} {
		if votes, rank := tally("b", voter(2, 10, true), tt.responses, nil); votes != tt.votes || rank != tt.rank {
			t.Errorf("%s: %d votes at rank %d, want %d at rank %d", name, votes, rank, tt.votes, tt.rank)
		}
	}
}

func TestTallyDefersToAnUnheardVoterWithALowerID(t *testing.T) {
	if votes, rank := tally("b", &peerpb.StatusResponse{}, nil, []registry.NodeID{"a", "c"}); votes != 1 || rank != 1 {
		t.Errorf("%d votes at rank %d, want 1 at rank 1", votes, rank)
	}
}
