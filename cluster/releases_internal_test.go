package cluster

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

// resultsOf returns a result for each letter: the peer is "o"ld, "d"own, "f"oreign, "r"efuses this one as too old, or
// is "n"ew. The peers are named a, b, c and so on.
func resultsOf(letters string) (ids []registry.NodeID, errs peerErrors) {
	errs = peerErrors{}
	for i, letter := range letters {
		id := registry.NodeID(string(rune('a'+i)) + "-00000001")
		ids, errs[id] = append(ids, id), map[rune]error{
			'o': &transport.OldPeerError{Node: id, Version: "0.5.4"}, 'd': transport.ErrUnreachable,
			'f': transport.ErrForeignCluster, 'r': transport.ErrProtocolVersion,
		}[letter]
	}
	return ids, errs
}

func TestMemberExitsOnlyIfOldVotersLeaveNoQuorum(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		voters, nonVoters string // See resultsOf.
		want              string // The end of the error, or "" if the peer stays.
	}{
		{"noo", "", ": b has 0.5.4, c has 0.5.4"},
		{"no", "", ": b has 0.5.4"},
		{"o", "n", ": a has 0.5.4"},
		{"nnoo", "", "d has 0.5.4"},
		{"ndooo", "", "e has 0.5.4"},
		{"nno", "", ""},
		{"ndo", "", ""},
		{"ndd", "", ""},
		{"nfo", "", ""},
		{"nrr", "", ""},
		{"nddoo", "", ""},
		{"n", "oo", ""},
		{"", "oo", ""},
	} {
		ids, errs := resultsOf(tt.voters + tt.nonVoters)
		err := checkOldVoters(ids[:len(tt.voters)], errs)
		if errors.Is(err, ErrOldMember) != (tt.want != "") || err != nil && !strings.HasSuffix(err.Error(), tt.want) {
			t.Errorf("voters %q, non-voters %q: got %v, want %q", tt.voters, tt.nonVoters, err, tt.want)
		}
	}
}

func TestNewPeerExitsOnlyIfAllMembersAreOld(t *testing.T) {
	t.Parallel()
	for members, wantExit := range map[string]bool{"o": true, "ooo": true, "ood": false, "noo": false, "ddd": false} {
		dir, err := datadir.Open(t.TempDir() + "/new")
		must(t, err)
		stored, err := datadir.NewIdentity("new")
		must(t, err)
		ids, errs := resultsOf(members)
		var plan membership.Plan
		for _, id := range ids {
			plan.Join = append(plan.Join, membership.Member{ID: id, ClusterID: testClusterID})
		}
		var fatal error
		j := &joiner{
			self: newIdentity(stored), stored: stored, dir: dir, log: slog.New(slog.DiscardHandler),
			onFatal: func(err error) { fatal = err }, plan: func() membership.Plan { return plan },
			call: func(_ context.Context, to registry.NodeID, _, _ proto.Message) error { return errs[to] },
		}
		if err := j.tryJoin(t.Context()); err == nil || errors.Is(fatal, ErrOldMember) != wantExit {
			t.Errorf("members %q: the attempt returns %v, and OnFatal gets %v", members, err, fatal)
		}
		must(t, dir.Close())
	}
}
