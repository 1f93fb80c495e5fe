package migrate

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

// A migration file that somebody has edited is read as it is meant, or refused.
func TestLoadValidatesEditedPlan(t *testing.T) {
	t.Parallel()
	const good = `{
  "from": ["old1:4161"],
  "from_tcp": ["old1:4160"],
  "to": ["new1:4161"],
  "nsqds": {"n1:4151": ["old1:4160"]},
  "nsqadmins": {}
}
`
	for name, test := range map[string]struct{ text, want string }{
		"as it is":   {good, ""},
		"of Notepad": {"\ufeff" + strings.ReplaceAll(good, "\n", "\r\n"), ""},
		"no nsqadmins": {strings.Replace(good, `},
  "nsqadmins": {}`, "}", 1), ""},
		"no from_tcp":      {strings.Replace(good, `  "from_tcp": ["old1:4160"],`, "", 1), ""},
		"no nsqds":         {strings.Replace(good, `"nsqds": {"n1:4151": ["old1:4160"]},`, "", 1), ""},
		"null":             {strings.Replace(good, `{"n1:4151": ["old1:4160"]}`, "null", 1), ""},
		"an unknown key":   {strings.Replace(good, "nsqds", "nsqd", 1), `unknown field "nsqd"`},
		"no comma":         {strings.Replace(good, "],\n  \"to\"", "]\n  \"to\"", 1), "line 4"},
		"one list for all": {strings.Replace(good, `["old1:4161"]`, `"old1:4161"`, 1), "from of type"},
		"cut":              {good[:40], "unexpected EOF"},
		"empty":            {"", "the file is empty"},
		"two files":        {good + good, "more after the last }"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "migration.json")
			if err := os.WriteFile(path, []byte(test.text), 0o600); err != nil {
				t.Fatal(err)
			}
			m, err := Load(path)
			if test.want != "" {
				if err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), test.want) {
					t.Errorf("%v, want %q", err, test.want)
				}
				return
			}
			if err != nil || !slices.Equal(m.From, []string{"old1:4161"}) ||
				!slices.Equal(m.FromTCP, []string{"old1:4160"}) || !slices.Equal(m.To, []string{"new1:4161"}) {
				t.Errorf("%+v, %v", m, err)
			}
			m.NSQDs["n2:4151"], m.NSQAdmins["a1:4171"] = nil, nil // The maps must not be nil.
		})
	}
}

// TestReleasedPlanRoundTrips: a migration that an earlier release began can go on, or back.
func TestReleasedPlanRoundTrips(t *testing.T) {
	t.Parallel()
	recorded, err := filepath.Glob("../../../../test/released/testdata/*/migration.json")
	if err != nil || len(recorded) == 0 {
		t.Fatal(recorded, err)
	}
	for _, path := range recorded {
		before, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		m, err := Load(path)
		if err != nil {
			t.Fatal(err)
		}
		if len(m.From) == 0 || len(m.FromTCP) == 0 || len(m.To) == 0 || len(m.NSQDs) == 0 {
			t.Errorf("%s was read as %+v", path, m)
		}
		var after strings.Builder
		if err := m.Encode(&after); err != nil {
			t.Fatal(err)
		}
		if after.String() != string(before) {
			t.Errorf("%s is not written as its release wrote it:\n%s", path, testutil.Diff(path, after.String()))
		}
	}
}

func TestLoadKeepsEveryOriginalList(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "migration.json")
	if _, err := Load(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a missing file", err)
	}
	const saved = `{"from_tcp": ["old3:4160"], "nsqds": {"n1:4151": ["old1:4160"], "n2:4151": ["old2:4160"]},
		"nsqadmins": {"admin:4171": ["old1:4161"]}}`
	must(t, os.WriteFile(path, []byte(saved), 0o600))
	plan, err := Load(path)
	must(t, err)
	checkPrints(t, "nsqlookupds", plan.FromTCP, "[old1:4160 old2:4160 old3:4160]")
	checkPrints(t, "nsqds", plan.NSQDs, "map[n1:4151:[old1:4160] n2:4151:[old2:4160]]")
	checkPrints(t, "nsqadmins", plan.NSQAdmins, "map[admin:4171:[old1:4161]]")
}
