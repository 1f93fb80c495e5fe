package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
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
	if !strings.Contains(out, "billing does not run") {
		t.Errorf("dev kill does not say why messages are missing:\n%s", out)
	}
	var published, archive, billing, missing int
	const format = "%d. Received by archive: %d. Received by billing: %d. Missing: %d."
	if _, err := fmt.Sscanf(counts, format, &published, &archive, &billing, &missing); err != nil {
		t.Fatalf("%v in:\n%s", err, out)
	}
	if published == 0 || archive != published || billing != 0 || missing != published {
		t.Errorf("only archive has a consumer, but dev kill says:\n%s", out)
	}
}

func TestDevSaysThatADirectoryHasMorePeers(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	three, env, _ := startDev(t, t.TempDir(), "--dir", dir, "--nsqd", "0")
	must(t, three.Stop(patience))

	w := newWorld(t)
	one := w.NewProcess(supervisor.Spec{
		Name: "dev", Path: lookupctlPath(t), Args: []string{"dev", "--dir", dir, "--peers", "1"}, Env: env,
		Log: filepath.Join(w.dir, "dev.log"),
	})
	devStarts.Lock() // The peer would take the ports that another test's dev has just found free.
	defer devStarts.Unlock()
	must(t, one.Start())
	eventually(t, func(context.Context) error {
		if screen := one.LogTail(); !strings.Contains(screen, "use --peers 3") {
			return errors.New(screen)
		}
		return nil
	})
	must(t, one.Stop(patience))
}
