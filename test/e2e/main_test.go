package e2e_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/overlay"
)

var raceDaemon = flag.Bool("race-daemon", false, "build lookupd with the race detector")

// binaries are the programs under test, built by TestMain before any test runs
// and never written after. newer calls itself newerVersion; slow takes two seconds for
// each entry or, with hangsEnv, hangs in one while that file exists, its process id added to
// its name. With differsEnv, slow finds that the others' data differ. Else both are lookupd.
var binaries struct{ dir, lookupd, newer, slow, lookupctl, nsqd, nsqadmin, nsqlookupd string }

const (
	hangsEnv     = "LOOKUPD_HANGS"
	differsEnv   = "LOOKUPD_DIFFERS"
	newerVersion = "9.0.0"
	newerLDFlags = "-X github.com/lookupd/lookupd/cmd/internal/build.Version=" + newerVersion
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := build(); err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// build makes all binaries in a directory that stays, so that the next run
// links only what changed.
func build() error {
	root, err := filepath.Abs("../..")
	if err != nil {
		return err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	sum := sha256.Sum256([]byte(root)) // checkouts side by side do not share
	dir := filepath.Join(cache, "lookupd-e2e", hex.EncodeToString(sum[:4]))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	b := &binaries
	b.dir = dir
	b.lookupd, b.lookupctl = filepath.Join(dir, "lookupd"), filepath.Join(dir, "lookupctl")
	b.newer = filepath.Join(dir, "newer", "lookupd")
	b.slow = filepath.Join(dir, "slow", "lookupd")
	b.nsqd, b.nsqadmin, b.nsqlookupd = filepath.Join(dir, "nsqd"), filepath.Join(dir, "nsqadmin"), filepath.Join(dir, "nsqlookupd")

	if lab.Inside() != "" {
		return nil // the process that started this one has built them
	}
	const nsq = "github.com/nsqio/nsq/apps/"
	if err := goBuild(".", dir, nsq+"nsqd", nsq+"nsqadmin", nsq+"nsqlookupd", nsq+"nsq_to_file"); err != nil {
		return err
	}
	var flags []string
	if *raceDaemon {
		flags = append(flags, "-race")
	}
	if err := goBuild(root, dir, append(flags, "./cmd/lookupd", "./cmd/lookupctl")...); err != nil {
		return err
	}
	if err := goBuild(root, filepath.Dir(b.newer), append(flags, "-ldflags", newerLDFlags, "./cmd/lookupd")...); err != nil {
		return err
	}
	return overlay.Go(context.Background(), root, ".", []overlay.Edit{
		{File: "fsm/apply.go", Old: "import (", New: "$0\n\"os\""},
		{File: "fsm/apply.go", Old: "at%markInterval == 0", New: "true"},
		{File: "fsm/apply.go", Old: "Hash: c.Hash()", New: `$0 + uint64(len(os.Getenv("` + differsEnv + `")))`},
		{File: "fsm/apply.go", Old: "maxTransaction = 2048", New: "maxTransaction = 0"}, // an entry in each
		{File: "fsm/apply.go", Old: "f.feed.publish(events)", New: `hangs := os.Getenv("` + hangsEnv + `")
		if hangs == "" {
			time.Sleep(2 * time.Second)
		}
		for {
			if _, err := os.Stat(fmt.Sprint(hangs, os.Getpid())); err != nil {
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		$0`},
	}, "build", "-o", b.slow, "./cmd/lookupd")
}

func goBuild(in, out string, args ...string) error {
	cmd := exec.Command("go", append([]string{"build", "-o", out + string(filepath.Separator)}, args...)...)
	cmd.Dir = in
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v in %s: %w\n%s", cmd.Args, in, err, output)
	}
	return nil
}
