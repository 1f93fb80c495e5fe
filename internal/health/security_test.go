package health_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestLocalAccessGivesOnlyNotes(t *testing.T) {
	t.Parallel()
	readable := []string{"lookup-token-file"}
	for name, test := range map[string]struct {
		access *api.LocalAccess
		level  api.Level
		what   string
	}{
		"default":  {&api.LocalAccess{}, api.LevelOK, "are protected"},
		"loopback": {&api.LocalAccess{LoopbackAdmin: true}, api.LevelOK, "-admin-cidr of c includes loopback"},
		"sandbox":  {&api.LocalAccess{LoopbackAdmin: true, Sandbox: true}, api.LevelOK, "are protected"},
		"readable": {&api.LocalAccess{ReadableTokenFiles: readable}, api.LevelOK, "-lookup-token-file of c is"},
		"0.5.4":    {nil, api.LevelUnknown, "not reported by c"},
	} {
		s := testutil.HealthyStatus()
		s.Peers[2].Security.LocalAccess = test.access
		found := slices.DeleteFunc(health.Check(health.Facts{Status: *s}).Findings, func(f api.Finding) bool {
			return f.Rule != "security"
		})
		if len(found) != 1 || found[0].Level != test.level || !strings.Contains(found[0].What, test.what) {
			t.Errorf("%s: got %+v", name, found)
		}
	}
}
