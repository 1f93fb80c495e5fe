package datadir

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
)

// pin keeps a directory open, and provides a path that leads to it whatever happens to its name. Raft's snapshot store
// and bbolt take paths, so an os.Root could not cover their files.
type pin struct {
	file   *os.File
	path   string
	origin string // This is what path pointed to at first.
}

var pinnedPrefix = regexp.MustCompile(`/proc/self/fd/\d+/`)

// Unpin replaces the pinned paths in a message by paths in the data directory dir, which the operator knows.
func Unpin(message, dir string) string {
	return pinnedPrefix.ReplaceAllLiteralString(message, strings.TrimSuffix(dir, "/")+"/")
}

// newPin pins the directory at path. It returns nil if the system has no /proc.
func newPin(path string) (*pin, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	p := &pin{file: file, path: fmt.Sprintf("/proc/self/fd/%d", file.Fd())}
	if p.origin, err = os.Readlink(p.path); err != nil || !p.isAt(p.path) {
		return nil, file.Close()
	}
	return p, nil
}

// isAt reports whether path is known to lead to the pinned directory.
func (p *pin) isAt(path string) bool {
	same, _ := leadsTo(path, p.file.Stat)
	return same
}

// isMounted reports whether the directory is known to outlast this process. It does if it has been renamed or covered
// by a mount, but not if its file system has been unmounted lazily.
func (p *pin) isMounted() bool {
	current, err := os.Readlink(p.path)
	return err == nil && (current == p.origin || p.isAt(current))
}

// leadsTo reports whether path leads to the open file that stat describes. It reads both inode numbers anew, because
// overlayfs and FUSE do not keep them stable. A path that leads nowhere is not an error.
func leadsTo(path string, stat func() (os.FileInfo, error)) (bool, error) {
	named, err := os.Stat(path)
	if os.IsNotExist(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	open, err := stat()
	return err == nil && os.SameFile(named, open), err
}

// Path returns the path through which to read and write elem in the directory. It is valid until Close.
func (d *Dir) Path(elem ...string) string {
	if p := d.pin.Load(); p != nil {
		return p.path + "/" + filepath.Join(elem...)
	}
	return d.named(elem...)
}

// Named returns the absolute path by which the directory was opened.
func (d *Dir) Named() string { return d.path }

// named returns the path of elem for messages, below the name by which the directory was opened.
func (d *Dir) named(elem ...string) string {
	return filepath.Join(append([]string{d.path}, elem...)...)
}
