package why

import (
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestRecreatedTopicIsNotDeleted(t *testing.T) {
	t.Parallel()
	for recreatedIndex, want := range map[uint64]bool{0: true, 9: false} {
		e := Evidence{History: []api.PastChange{
			{Kind: registry.TopicCreated, Topic: "audit", FirstIndex: 5, Index: 9, Count: 2},
			{Kind: registry.TopicDeleted, Topic: "orders", Index: 7, Count: 1, RecreatedIndex: recreatedIndex},
		}}
		if _, deleted := e.deletion("orders"); deleted != want {
			t.Errorf("recreated at %d: deleted is %t, want %t", recreatedIndex, deleted, want)
		}
	}
}
