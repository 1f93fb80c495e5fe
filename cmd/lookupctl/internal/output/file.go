package output

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/files"
	"github.com/lookupd/lookupd/store/datadir"
)

// SaveFile is like ReplaceFile, but refuses to overwrite a file or disk without --yes.
func (p *Printer) SaveFile(ctx context.Context, path string, fill func(io.Writer) error) error {
	info, err := os.Stat(path)
	if err == nil && !p.Yes && !p.IsStdout(path) && (info.Mode().IsRegular() || info.IsDir() || isDisk(info)) {
		return usage.Errorf("%s exists; --yes replaces it", path)
	}
	return p.ReplaceFile(ctx, path, fill)
}

// ReplaceFile stores what fill writes. A regular file, even behind a symbolic link, is replaced
// atomically and gets mode 0600. Pipes, devices and "-" for standard output are written directly.
// Another cluster's backup is not replaced, but renamed.
func (p *Printer) ReplaceFile(ctx context.Context, path string, fill func(io.Writer) error) error {
	info, err := os.Stat(path)
	switch {
	case p.IsStdout(path):
		return fill(p.Out)
	case err == nil && info.IsDir():
		return fmt.Errorf("%s is a directory: name a file in it", path)
	case err == nil && !info.Mode().IsRegular():
		return fillPipe(ctx, path, fill)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if path, err = followLinks(path); err != nil {
		return err
	}
	temp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return fmt.Errorf("cannot create %s in directory %q: %w", filepath.Base(path), filepath.Dir(path),
			files.Reason(err))
	}
	w := replacement{temp: temp, path: path}
	if err = fill(w); err == nil {
		err = w.explain(temp.Sync())
	}
	if err = errors.Join(err, w.explain(temp.Close())); err == nil {
		err = p.commit(w)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temp.Name()))
	}
	return datadir.SyncDir(filepath.Dir(path))
}

// commit puts a complete replacement in place. If it fails, the old file is where it was.
func (p *Printer) commit(r replacement) error {
	kept, err := backup.KeepAs(r.path, r.temp.Name())
	if err == nil && kept != "" {
		err = os.Rename(r.path, kept)
	}
	if err != nil {
		return fmt.Errorf("%s may be the backup of another cluster, and cannot be renamed: %w", r.path,
			files.Reason(err))
	}
	err = r.explain(os.Rename(r.temp.Name(), r.path))
	switch {
	case kept == "":
	case err != nil:
		err = errors.Join(err, os.Rename(kept, r.path))
	default:
		p.Notef("Kept the previous %s as %s, because it is not known to be a backup of the same cluster. "+
			"Delete it when you no longer need it.", r.path, kept)
	}
	return err
}

// replacement writes to the temporary file that will become path. Its errors name path, which the user knows.
type replacement struct {
	temp *os.File
	path string
}

func (r replacement) Write(b []byte) (int, error) {
	n, err := r.temp.Write(b)
	return n, r.explain(err)
}

func (r replacement) explain(err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: "write", Path: r.path, Err: files.Reason(err)}
}

// IsStdout reports whether path is "-" or another name of standard output. Such a path must not be
// opened again, because that would overwrite what a redirected output already holds.
func (p *Printer) IsStdout(path string) bool {
	if path == "-" {
		return true
	}
	out, ok := p.Out.(*os.File)
	if !ok {
		return false
	}
	target, err := os.Stat(path)
	stdout, err2 := out.Stat()
	return err == nil && err2 == nil && os.SameFile(target, stdout)
}

func isDisk(info fs.FileInfo) bool { return info.Mode().Type() == fs.ModeDevice }

// fillPipe writes into a pipe or a device. It waits for a reader until ctx ends.
func fillPipe(ctx context.Context, path string, fill func(io.Writer) error) error {
	var file *os.File
	var err error
	opened := make(chan struct{})
	go func() { // Opening cannot be cancelled, so this may block until the process exits.
		defer close(opened)
		file, err = os.OpenFile(path, os.O_WRONLY, 0)
	}()
	select {
	case <-opened:
	case <-ctx.Done():
		return fmt.Errorf("nobody reads %s: %w", path, ctx.Err())
	}
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = file.Close() })() // Closing interrupts a blocked write.
	err = errors.Join(fill(file), file.Close())
	if ctx.Err() != nil {
		return fmt.Errorf("%s was not read to its end: %w", path, ctx.Err())
	}
	return err
}

// followLinks returns the file to which path leads. The file need not exist.
func followLinks(path string) (string, error) {
	const maxLinks = 40 // Linux's limit
	for range maxLinks {
		link, err := os.Readlink(path)
		if err != nil {
			return path, nil
		}
		if !filepath.IsAbs(link) {
			dir, err := filepath.EvalSymlinks(filepath.Dir(path))
			if err != nil {
				return "", err
			}
			link = filepath.Join(dir, link)
		}
		path = link
	}
	return "", fmt.Errorf("%s: %w", path, syscall.ELOOP)
}

// ProgressReader shows on a terminal how much of a download has been read.
type ProgressReader struct {
	io.Reader
	Printer    *Printer
	Done, Size int64 // in bytes; Size is -1 if it is unknown
	updated    time.Time
}

func (r *ProgressReader) Read(b []byte) (int, error) {
	const interval, mebibyte = 200 * time.Millisecond, 1 << 20
	n, err := r.Reader.Read(b)
	if r.Done += int64(n); time.Since(r.updated) > interval {
		total := ""
		if r.updated = time.Now(); r.Size > 0 {
			total = fmt.Sprintf(" of %.1f MiB (%d %%)", float64(r.Size)/mebibyte, 100*r.Done/r.Size)
		}
		r.Printer.Progressf("Received %.1f MiB%s", float64(r.Done)/mebibyte, total)
	}
	return n, err
}
