// Package files reads the files that people name in settings and options, and keeps the names of temporary
// files out of errors.
package files

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Most is how long a file may be, in bytes: a plan to migrate 10,000 nsqds is shorter.
const Most = 16 << 20

// ByteOrderMark is what some editors write before a text.
const ByteOrderMark = "\ufeff"

// ErrNotRegular means that ReadRegular has refused a file because of its type.
var ErrNotRegular = errors.New("it is a pipe or a device, which cannot be reloaded: use a regular file")

// Read returns the text of a file without its byte order mark, and what kind of file it is. It decodes UTF-16 that has
// such a mark, and leaves all other bytes as they are. It takes a pipe too, as in -config <(command), and waits for
// its writer.
func Read(path string) (text []byte, info fs.FileInfo, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	if info, err = f.Stat(); err != nil {
		return nil, nil, err
	}
	text, err = io.ReadAll(io.LimitReader(f, Most+1))
	switch {
	case err != nil:
		return nil, nil, err
	case len(text) > Most:
		err = fmt.Errorf("it is longer than %d MiB: is this the right file?", Most>>20)
	case len(text) == 0 && info.Mode().Type() == fs.ModeNamedPipe: // A failed command must not select the defaults.
		err = errors.New("it is a pipe, and nothing was written to it")
	default:
		text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	}
	if err != nil {
		return nil, nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return text, info, nil
}

// ReadRegular is Read for a file that a peer reloads. It refuses a pipe or a device without opening it, because the
// next read would wait for a writer or find nothing.
func ReadRegular(path string) (text []byte, info fs.FileInfo, err error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
		return nil, nil, &fs.PathError{Op: "read", Path: path, Err: ErrNotRegular}
	}
	return Read(path) // Read explains a missing file and a directory.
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
