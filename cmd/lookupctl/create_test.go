package main

import (
	"strings"
	"testing"
)

func TestCreateSeveralChannels(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args           string
		code, requests int
		want           string
	}{
		{"c1 -o json", exitOK, 1, `{"message":"Created channel c1 of topic orders (index 17)."}`},
		{"c2 c1 c2", exitOK, 1, "Created channels c1, c2 of topic orders (index 17).\n"},
		{"c1 c2 --dry-run", exitOK, 0, "Would create channels c1, c2 of topic orders.\n"},
		{"c1 refused", exitFailed, 1, "HTTP status 418"},
		{"c1 bad!", exitFailed, 0, "invalid name"},
		{"", exitUsage, 0, "TOPIC CHANNEL..."},
	} {
		p := newClusterPeer(t)
		for _, query := range []string{"channel=c1", "also=c2&channel=c1"} {
			p.responses["POST /channel/create?"+query+"&relist=true&required=true&topic=orders"] = struct{}{}
		}
		code, out, stderr := call(t, nil, strings.Fields("-a "+p.address+" channel create orders "+c.args)...)
		if code != c.code || len(p.changes()) != c.requests || !strings.Contains(out+stderr, c.want) {
			t.Errorf("%s: exit code %d after %q: %s%s", c.args, code, p.changes(), out, stderr)
		}
	}
}
