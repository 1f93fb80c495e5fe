package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/test/lab"
)

// TestDevCountsMessages checks that dev reports what the consumers have received, also if that is nothing. TestREADME
// covers the tour, in which both consumers receive everything.
func TestDevCountsMessages(t *testing.T) {
	t.Parallel()
	lab.MustBuild(t, lab.NSQCommand("nsq_tail"))
	_, env, find := startDev(t, t.TempDir(), "--messages")
	address := "127.0.0.1:" + find(`ok a  tcp \d+  http (\d+)`)
	dev := func(args ...string) string {
		t.Helper()
		out, code := lookupctl(t, env, append([]string{"dev"}, args...)...)
		if code != 0 {
			t.Fatalf("dev %v: exit code %d: %s", args, code, out)
		}
		return out
	}
	dev("kill", "billing")

	out := dev("start", find(`lookupctl dev start (\w+)`))
	if !strings.Contains(out, "reached archive after") || !strings.Contains(out, "did not reach billing") {
		t.Errorf("only archive has a consumer, but dev start says:\n%s", out)
	}

	out = dev("kill", leads(t, address))
	_, counts, _ := strings.Cut(out, "Messages published meanwhile: ")
	var published, archive, billing, missing int
	const format = "%d. Received by archive: %d. Received by billing: %d. Missing: %d."
	if _, err := fmt.Sscanf(counts, format, &published, &archive, &billing, &missing); err != nil {
		t.Fatalf("%v in:\n%s", err, out)
	}
	if published == 0 || archive != published || billing != 0 || missing != published {
		t.Errorf("only archive has a consumer, but dev kill says:\n%s", out)
	}
}
