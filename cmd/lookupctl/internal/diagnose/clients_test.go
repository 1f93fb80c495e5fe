package diagnose

import (
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
)

func TestIntendedTopic(t *testing.T) {
	topics := []string{"a", "orders", "shard_1"}
	for unknown, want := range map[string]string{
		"ordres": "orders", "ORDERS": "orders", "orders …": "orders", "shard-1": "shard_1",
		"orders#ephemeral": "orders", "shard_2": "", "b": "", "payments": "", "orders": "",
	} {
		if got := intended(unknown, topics); got != want {
			t.Errorf("%q: got %q, want %q", unknown, got, want)
		}
	}
}

func TestFindStrays(t *testing.T) {
	topics := []api.TopicCounts{
		{Name: "orders", Channels: 1, Producers: 1},
		{Name: "Orders", Producers: 1},
		{Name: "ordres"},
		{Name: "borders", Channels: 1, Producers: 1},
		{Name: "orders_dlq", Producers: 1},
		{Name: "payments", Channels: 1},
	}
	for selected, want := range map[string]string{
		"": "[{Orders orders}]", "orders": "[{Orders orders}]", "payments": "[]",
	} {
		if got := fmt.Sprint(findStrays(topics, selected)); got != want {
			t.Errorf("topic %q: got %s, want %s", selected, got, want)
		}
	}
}
