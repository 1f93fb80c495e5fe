package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
)

func TestCheckSuperseded(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleNode(t, 3, 0)
		n.clusterID.Store(new("old")) // All stubs are now of another cluster.
		met, recovered := map[registry.NodeID]uint64{peerB: 1}, n.greet().errs
		self := n.ID()
		three, alone := []registry.NodeID{self, peerB, peerC}, []registry.NodeID{self}
		withoutB, refused := without(three, peerB), survey{errs: recovered, epochs: met}
		down := survey{errs: peerErrors{peerB: errors.New("down")}, epochs: met}
		for name, test := range map[string]struct {
			survey          survey
			voters, members []registry.NodeID
			want            error
		}{
			"nobody else responds": {refused, three, three, ErrSuperseded},
			"a peer leads":         {survey{peerStatuses{peerC: {}}, recovered, met, 0}, three, three, nil},
			"recovered non-voter":  {refused, withoutB, three, ErrSuperseded},
			"the only voter":       {refused, alone, three, nil},
			"recovered ex-member":  {refused, withoutB, withoutB, nil},
			"peers are down":       {down, three, three, nil},
			"outlived":             {survey{errs: recovered}, three, three, nil},
		} {
			if err := test.survey.checkSuperseded(self, test.voters, test.members); !errors.Is(err, test.want) {
				t.Errorf("%s: got %v, want %v", name, err, test.want)
			}
		}
	})
}

func TestWhichRecoveriesAreMistakes(t *testing.T) {
	t.Parallel()
	const never, second, minute, hour = -time.Millisecond, time.Second, time.Minute, time.Hour
	for name, test := range map[string]struct {
		sinceLeader, sinceQuorum, age, firstRun time.Duration
		want                                    bool
	}{
		"a peer never had a leader":         {never, 0, 0, 0, false},
		"it had one lately":                 {5*minute - second, 0, 0, 0, true},
		"it had one long ago":               {5 * minute, 0, 0, 0, false},
		"it had one after the recovery":     {minute, 0, 2 * minute, 0, true},
		"it had one before the recovery":    {2 * minute, 0, minute, 0, false},
		"all boot after an unused recovery": {never, minute, hour, second, true},
		"the quorum ended before it":        {never, 2 * hour, hour, second, false},
		"both sides have run at once":       {never, minute, hour, 2 * minute, false},
		"the recovered peer is in use":      {never, 10 * minute, hour, 5 * minute, false},
		"the recovered peer has run before": {never, minute, hour, 0, false},
		"the time of the quorum is unknown": {never, 0, hour, second, false},
	} {
		s := survey{
			statuses:    peerStatuses{peerC: {LastContactMs: test.sinceLeader.Milliseconds()}},
			sinceQuorum: test.sinceQuorum,
		}
		if got := s.outlives(transport.Recovery{Age: test.age, FirstRun: test.firstRun}); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestStoredTimeInTheFutureIsUnknown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		now := time.Now().UnixMilli()
		for stored, want := range map[int64]time.Duration{now - 1000: time.Second, now + 1000: 0, 0: 0} {
			if got := ageOf(stored); got != want {
				t.Errorf("at %d, the age of %d is %v, want %v", now, stored, got, want)
			}
		}
	})
}
