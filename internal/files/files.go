// Package files reads the files that people name in settings and options, and keeps the names of temporary
// files out of errors.
package files

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"
)

const (
	// Most is how long a file may be, in bytes: a plan to migrate 10,000 nsqds is shorter.
	Most   = 16 << 20
	within = 5 * time.Second // for the program that writes a pipe
	opens  = time.Second     // for it to open one with a name
)

// ByteOrderMark is what some editors write before a text.
const ByteOrderMark = "\ufeff"

// Read returns the text of a file, without a byte order mark, and what kind of file it is. It
// takes a pipe too, as in -config <(command), but neither memory nor time without end.
func Read(path string) (text []byte, info fs.FileInfo, err error) {
	fail := func(err error) ([]byte, fs.FileInfo, error) {
		if errors.As(err, new(*fs.PathError)) {
			return nil, nil, err
		}
		return nil, nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe opens before somebody writes
	if err != nil {
		return fail(err)
	}
	defer f.Close()
	if info, err = f.Stat(); err != nil {
		return fail(err)
	}
	isPipe := info.Mode().Type() == fs.ModeNamedPipe
	if info.Size() <= Most {
		_ = f.SetReadDeadline(time.Now().Add(within)) // fails for files that never wait
		text, err = io.ReadAll(io.LimitReader(f, Most+1))
	}
	if err == nil && isPipe && len(text) == 0 {
		time.Sleep(opens)
		text, err = io.ReadAll(io.LimitReader(f, Most+1))
	}
	switch {
	case err != nil:
		return fail(err)
	case max(info.Size(), int64(len(text))) > Most:
		return fail(fmt.Errorf("it is longer than %d MiB: is this the right file?", Most>>20))
	case isPipe && len(text) == 0:
		return fail(errors.New("it is a pipe, and nobody writes to it"))
	case bytes.HasPrefix(text, []byte("\xff\xfe")), bytes.HasPrefix(text, []byte("\xfe\xff")):
		return fail(errors.New("it is UTF-16: save it as UTF-8"))
	}
	return bytes.TrimPrefix(text, []byte(ByteOrderMark)), info, nil
}

// Reason returns an error of package os without its operation and paths, for a message that should not name a temporary
// file. It returns any other error unchanged.
func Reason(err error) error {
	switch err := err.(type) { //nolint:errorlint // A wrapped error has context that must be kept.
	case *fs.PathError:
		return err.Err
	case *os.LinkError:
		return err.Err
	}
	return err
}

// TempDir creates a directory in the system's temporary directory. The caller removes it.
func TempDir(prefix string) (string, error) {
	dir, err := os.MkdirTemp("", prefix)
	if err != nil {
		return "", fmt.Errorf("cannot create temporary files in %s: %w; set TMPDIR to a writable directory",
			os.TempDir(), Reason(err))
	}
	return dir, nil
}
