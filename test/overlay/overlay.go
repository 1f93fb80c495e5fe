// Package overlay runs the go command on sources that are edited in passing:
// nothing changes on the disk. So tests get programs with a planted bug, a clock
// that can be wrong or the format of a later release, and the program's own
// sources know nothing of it.
package overlay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Edit changes a file, or adds one. Choose an Old that is short and unlikely to
// change.
type Edit struct {
	File string // from the top of the repository; $GOROOT/src/... for Go's own
	Old  string // must stand in the file once; "" adds the file
	New  string // $0 stands for Old
	// Replaces names declarations of the package, such as "New" or "FSM.Apply", that an added file declares again.
	// The originals get the suffix "Original". Unlike Old, this depends neither on their bodies nor on their files.
	Replaces []string
}

// ErrNoPlace means that an edit does not fit the sources of today.
var ErrNoPlace = errors.New("the source has changed, mend the edit")

// Go runs a command as "build" or "vet", with its arguments, in a folder of the
// repository at root. Later edits see what earlier ones did to the same file.
func Go(ctx context.Context, root, folder string, edits []Edit, command string, args ...string) error {
	dir, err := os.MkdirTemp("", "lookupd-overlay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	list, err := write(ctx, root, dir, edits)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "go", append([]string{command, "-overlay", list}, args...)...)
	cmd.Dir = filepath.Join(root, folder)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if slices.Contains(args, "-race") {
		cmd.Env = append(cmd.Env, "CGO_ENABLED=1")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s: %w\n%s", command, err, out)
	}
	return nil
}

// write puts the edited files into dir, and the list of them that -overlay wants.
func write(ctx context.Context, root, dir string, edits []Edit) (list string, err error) {
	if root, err = filepath.Abs(root); err != nil {
		return "", err
	}
	edited := map[string]string{}
	for _, e := range edits {
		path := filepath.Join(root, e.File)
		if inGo, ok := strings.CutPrefix(e.File, "$GOROOT/"); ok {
			goroot, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
			if err != nil {
				return "", fmt.Errorf("go env: %w", err)
			}
			path = filepath.Join(strings.TrimSpace(string(goroot)), inGo)
		}
		for _, name := range e.Replaces {
			if err := rename(edited, filepath.Dir(path), name); err != nil {
				return "", err
			}
		}
		text, err := read(edited, path)
		if err != nil && !(e.Old == "" && errors.Is(err, fs.ErrNotExist)) {
			return "", err
		}
		if edited[path], err = e.apply(text); err != nil {
			return "", err
		}
	}
	replace := map[string]string{}
	for path, text := range edited {
		replace[path] = filepath.Join(dir, strconv.Itoa(len(replace))+"-"+filepath.Base(path))
		if err := os.WriteFile(replace[path], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	list = filepath.Join(dir, "overlay.json")
	return list, os.WriteFile(list, data, 0o600)
}

func (e Edit) apply(text string) (string, error) {
	switch n := strings.Count(text, e.Old); {
	case e.Old == "" && text != "":
		return "", fmt.Errorf("%w: %s exists, but is to be added", ErrNoPlace, e.File)
	case e.Old == "":
		return e.New, nil
	case n != 1:
		return "", fmt.Errorf("%w: %s has %d times, not once: %s", ErrNoPlace, e.File, n, e.Old)
	}
	return strings.Replace(text, e.Old, strings.ReplaceAll(e.New, "$0", e.Old), 1), nil
}
