package output

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestSaveFileHandlesLinksPipesAndStdout(t *testing.T) {
	t.Parallel()
	const text = "all of it"
	all := func(w io.Writer) error { _, err := io.WriteString(w, text); return err }
	half := func(w io.Writer) error { return errors.Join(all(w), errors.New("cut")) }
	read := func(path string) string {
		content, err := os.ReadFile(path)
		if err != nil {
			return err.Error()
		}
		return string(content)
	}
	for name, test := range map[string]struct {
		make func(dir string) (link, file string) // file: what is behind the link
		yes  bool
	}{
		"link to a file": {yes: true, make: func(dir string) (string, string) {
			must(t, os.Mkdir(dir+"/other", 0o700))
			must(t, os.WriteFile(dir+"/other/backup", []byte("old"), 0o600))
			must(t, os.Symlink("other/backup", dir+"/latest"))
			return dir + "/latest", dir + "/other/backup"
		}},
		"link to no file yet": {make: func(dir string) (string, string) {
			must(t, os.Mkdir(dir+"/other", 0o700))
			must(t, os.Symlink("next", dir+"/latest"))
			must(t, os.Symlink(dir+"/other/backup", dir+"/next"))
			return dir + "/latest", dir + "/other/backup"
		}},
	} {
		t.Run(name, func(t *testing.T) {
			link, file := test.make(t.TempDir())
			before := read(file)
			o := &Printer{Yes: test.yes}
			if err := o.SaveFile(t.Context(), link, half); err == nil || read(file) != before {
				t.Errorf("after a failure (%v): %q", err, read(file))
			}
			err := o.SaveFile(t.Context(), link, all)
			if info, statErr := os.Lstat(link); err != nil || statErr != nil || info.Mode()&os.ModeSymlink == 0 ||
				read(file) != text {
				t.Errorf("%v; %v %v, %q behind it", err, info, statErr, read(file))
			}
			if err := (&Printer{}).SaveFile(t.Context(), link, all); !usage.Is(err) {
				t.Errorf("without --yes: %v", err)
			}
		})
	}
	t.Run("pipe", func(t *testing.T) {
		pipe := t.TempDir() + "/pipe"
		must(t, syscall.Mkfifo(pipe, 0o600))
		got := make(chan string, 1)
		go func() { got <- read(pipe) }()
		err := (&Printer{}).SaveFile(t.Context(), pipe, all)
		if err != nil || <-got != text {
			t.Error(err)
		}
		if info, err := os.Stat(pipe); err != nil || info.Mode().Type() != os.ModeNamedPipe {
			t.Errorf("%v, %v", info, err)
		}
	})
	t.Run("pipe that nobody reads", func(t *testing.T) {
		pipe := t.TempDir() + "/pipe"
		must(t, syscall.Mkfifo(pipe, 0o600))
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if err := (&Printer{}).SaveFile(ctx, pipe, all); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		reader, err := os.OpenFile(pipe, os.O_RDWR, 0) // lets the attempt go, and reads nothing
		must(t, err)
		defer reader.Close()
		ctx, cancel = context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		err = (&Printer{}).SaveFile(ctx, pipe, func(w io.Writer) error {
			_, err := w.Write(make([]byte, 1<<20))
			return err
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
	t.Run("stdout", func(t *testing.T) {
		dir := t.TempDir()
		out, err := os.Create(dir + "/out")
		must(t, err)
		defer out.Close()
		_, err = out.WriteString("before, ")
		must(t, err)
		o := &Printer{Streams: Streams{Out: out}}
		for _, path := range []string{"-", fmt.Sprint("/dev/fd/", out.Fd())} {
			if err := o.SaveFile(t.Context(), path, all); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
		if got := read(dir + "/out"); got != "before, "+text+text {
			t.Errorf("%q", got)
		}
	})
}

func TestReplaceFileNamesNoTemporaryFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	succeed := func(io.Writer) error { return nil }
	for _, test := range []struct {
		path string
		fill func(io.Writer) error
		want string
	}{
		{dir + "/missing/backup", succeed, `/missing": no such file or directory`},
		{dir, succeed, dir + " is a directory"},
		{dir + "/taken", func(io.Writer) error { return os.Mkdir(dir+"/taken", 0o700) }, "write " + dir + "/taken:"},
		{dir + "/failing", func(w io.Writer) error {
			must(t, w.(replacement).temp.Close())
			_, err := io.WriteString(w, "text")
			return err
		}, "write " + dir + "/failing:"},
	} {
		got := fmt.Sprint(new(Printer).ReplaceFile(t.Context(), test.path, test.fill))
		if !strings.Contains(got, test.want) || strings.Contains(strings.ReplaceAll(got, dir, ""), "/.") {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
