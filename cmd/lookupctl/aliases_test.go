package main

import (
	"strings"
	"testing"
)

func TestListAliasesPrintWhatTheirCommandsPrint(t *testing.T) {
	t.Parallel()
	address := peer(t, 200, map[string]any{
		"/v1/status": degraded(), "/topics": map[string][]string{"topics": {"orders"}},
		"/channels?topic=orders": map[string][]string{"channels": {"billing"}},
	})
	for alias, command := range map[string]string{
		"topic list": "topics", "channel list orders": "channels orders", "peer list": "peers",
	} {
		_, want, _ := call(t, nil, append(strings.Fields(command), "-a", address)...)
		code, got, stderr := call(t, nil, append(strings.Fields(alias), "-a", address)...)
		if code != exitOK || got != want || want == "" {
			t.Errorf("%s: exit code %d, got %q, want %q: %s", alias, code, got, want, stderr)
		}
	}
}
