package text_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/text"
)

func TestCommandSurvivesShell(t *testing.T) {
	t.Parallel()
	for _, arg := range []string{"n1:4150", "$(POD_IP):4150", "[::1]:4150", "it's", "a b", "*", "", "#x", "~", "-x"} {
		line, want := text.Command("why", arg), "<why><"+arg+">"
		if arg == "-x" {
			want = "<why><--><-x>"
		}
		got, err := exec.Command("sh", "-c", `lookupctl() { printf '<%s>' "$@"; }; `+line).Output()
		if err != nil || string(got) != want {
			t.Errorf("%s: got %s, %v; want %s", line, got, err, want)
		}
	}
}

func TestListCountsWhatItOmits(t *testing.T) {
	t.Parallel()
	if got := text.List(strings.Split("abcdefghijkl", "")); got != "a, b, c, d, e, f, g, h, i, j and 2 more" {
		t.Error(got)
	}
}
