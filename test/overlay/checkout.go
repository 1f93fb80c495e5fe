package overlay

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// ErrNoCommit means that Checkout has failed, as it does in a shallow clone.
var ErrNoCommit = errors.New("no checkout of commit")

// Checkout extracts a commit of the repository at root into dir.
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
			return fmt.Errorf("%w %s: %w: %s", ErrNoCommit, commit, err, out)
		}
	}
	return os.Remove(archive)
}
