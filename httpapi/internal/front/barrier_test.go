package front

import (
	"testing"

	"github.com/lookupd/lookupd/cluster"
)

func TestOnlyASuccessfulBarrierThatBeganLaterIsShared(t *testing.T) {
	t.Parallel()
	for _, laterErr := range []error{nil, cluster.ErrNoQuorum} {
		var barriers barrierLog
		var arrival uint64
		// A request arrives during one barrier. A second one begins after that, and ends first.
		_, _ = barriers.run(func() (cluster.ReadInfo, error) {
			arrival = barriers.next()
			_, _ = barriers.run(func() (cluster.ReadInfo, error) { return cluster.ReadInfo{Index: 2}, laterErr })
			return cluster.ReadInfo{Index: 1}, nil
		})
		info, shared := barriers.since(arrival)
		if shared != (laterErr == nil) || shared && info.Index != 2 {
			t.Errorf("the later barrier returned %v: got index %d, shared %t", laterErr, info.Index, shared)
		}
	}
}
