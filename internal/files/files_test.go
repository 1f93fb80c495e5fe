package files_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/internal/files"
)

func TestRead(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(in(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("plain", "a = 1\r\n")
	write("marked", "\xef\xbb\xbfa = 1\n")
	write("utf16le", "\xff\xfea\x00\xe9\x00")
	write("utf16be", "\xfe\xff\x00a\x00\xe9")
	write("latin1", "caf\xe9")
	write("marked latin1", "\xef\xbb\xbfcaf\xe9")
	write("short", "\xef")
	write("most", "")
	write("log", "")
	for name, size := range map[string]int64{"most": files.Most, "log": 1 << 30} { // sparse
		if err := os.Truncate(in(name), size); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mkfifo(in("pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(in("written"), 0o600); err != nil {
		t.Fatal(err)
	}
	go func() { _ = os.WriteFile(in("pipe"), nil, 0) }()
	go func() { _ = os.WriteFile(in("written"), []byte("later"), 0) }() // opens when somebody reads
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := w.WriteString("from a command"); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	for path, want := range map[string]string{
		in("plain"): "a = 1\r\n", in("marked"): "a = 1\n", in("most"): strings.Repeat("\x00", files.Most),
		in("utf16le"): "aé", in("utf16be"): "aé", in("latin1"): "caf\xe9", in("marked latin1"): "caf\xe9",
		in("short"): "\xef",
		"/dev/null": "", in("written"): "later", fmt.Sprint("/proc/self/fd/", r.Fd()): "from a command",
	} {
		if text, _, err := files.Read(path); err != nil || string(text) != want {
			t.Errorf("%s: %d bytes, %v", path, len(text), err)
		}
	}
	for path, want := range map[string]string{
		in("none"): "no such file", dir: "is a directory",
		in("log"): "longer than 16 MiB", "/dev/zero": "longer than 16 MiB", in("pipe"): "nothing was written",
	} {
		if text, _, err := files.Read(path); err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %d bytes, %v, want %q", path, len(text), err, want)
		}
	}
}
