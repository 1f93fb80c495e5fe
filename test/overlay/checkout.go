package overlay

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Checkout extracts a commit of the repository at root into dir. It fails in a shallow clone that lacks the commit.
func Checkout(ctx context.Context, root, commit, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	archive, err := filepath.Abs(filepath.Join(dir, "source.tar"))
	if err != nil {
		return err
	}
	for _, args := range [][]string{
		{"git", "-C", root, "archive", "--output", archive, "--end-of-options", commit},
		{"tar", "-x", "-C", dir, "-f", archive},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("check out commit %s: %w: %s", commit, err, out)
		}
	}
	return os.Remove(archive)
}
