package diagnose

import "testing"

func TestIntendedTopic(t *testing.T) {
	topics := []string{"a", "orders", "shard_1"}
	for unknown, want := range map[string]string{
		"ordres": "orders", "ORDERS": "orders", "orders …": "orders", "shard-1": "shard_1",
		"shard_2": "", "b": "", "payments": "", "orders": "",
	} {
		if got := intended(unknown, topics); got != want {
			t.Errorf("%q: got %q, want %q", unknown, got, want)
		}
	}
}
