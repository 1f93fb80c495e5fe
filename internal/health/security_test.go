package health_test

import (
	"slices"
	"strings"
	"testing"
	"time"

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

func TestMissingLocalTokenIsAWarningUnlessAdminsHaveAnotherWay(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		access api.LocalAccess
		level  api.Level
	}{
		{api.LocalAccess{LocalTokenError: "denied"}, api.LevelWarn},
		{api.LocalAccess{LocalTokenError: "denied", AdminTokenFile: true}, api.LevelOK},
	} {
		change := func(p *api.PeerStatus) { p.Security.LocalAccess = &test.access }
		wantOnlyFinding(t, "security", change, test.level, "c offers no local token: denied")
	}
}

// wantOnlyFinding checks what a rule says about a healthy cluster after a change to its peer c.
func wantOnlyFinding(t *testing.T, rule string, change func(*api.PeerStatus), level api.Level, what string) {
	t.Helper()
	s := testutil.HealthyStatus()
	change(&s.Peers[2])
	found := slices.DeleteFunc(health.Check(health.Facts{Status: *s, Now: time.Now()}).Findings,
		func(f api.Finding) bool { return f.Rule != rule })
	if len(found) != 1 || found[0].Level != level || !strings.Contains(found[0].What, what) {
		t.Errorf("got %+v, want %s %q", found, level, what)
	}
}

func TestEachPresentedCertificateIsChecked(t *testing.T) {
	t.Parallel()
	soon, late := time.Now().Add(time.Hour).Unix(), time.Now().AddDate(1, 0, 0).Unix()
	const https, client = api.HTTPCertificate, api.ClientCertificate
	for what, test := range map[string]struct {
		api.Certificate
		level api.Level
	}{
		"no certificate that":     {api.Certificate{Setting: client, Ends: late}, api.LevelOK},
		"client certificate of c": {api.Certificate{Setting: client, Ends: soon}, api.LevelCrit},
		"is not loaded":           {api.Certificate{Setting: client}, api.LevelUnknown},
		`the CA "x" of`:           {api.Certificate{Setting: https, Ends: soon, ExpiringCA: "x"}, api.LevelCrit},
		`the CA "x" in`:           {api.Certificate{Setting: https, Ends: late, DoubtfulCA: "x"}, api.LevelOK},
		"advertised address h":    {api.Certificate{Setting: https, Ends: late, MissingHost: "h"}, api.LevelOK},
	} {
		present := func(p *api.PeerStatus) { p.Security.Certificates = []api.Certificate{test.Certificate} }
		wantOnlyFinding(t, "certificates", present, test.level, what)
	}
}

func TestFilesOfAnOlderPeerDoNotPass(t *testing.T) {
	t.Parallel()
	older := func(p *api.PeerStatus) { p.Security = &api.Security{} }
	wantOnlyFinding(t, "certificates", older, api.LevelUnknown, "not reported by c")
	wantOnlyFinding(t, "files", older, api.LevelUnknown, "not reported by c")
}

func TestRestartProblemIsReportedOnce(t *testing.T) {
	t.Parallel()
	wantOnlyFinding(t, "files", func(p *api.PeerStatus) { p.RestartProblem = "a typo" },
		api.LevelWarn, "c would not serve after a restart: a typo")
	lost := api.FileError{Setting: "gossip-key-file", Error: "no such file"}
	wantOnlyFinding(t, "files", func(p *api.PeerStatus) {
		p.Security.FileErrors, p.RestartProblem = []api.FileError{lost}, lost.String()
	}, api.LevelCrit, "c cannot load -gossip-key-file")
	wantOnlyFinding(t, "files", func(p *api.PeerStatus) { p.Security.SupersededFiles = []api.FileError{lost} },
		api.LevelWarn, "c cannot load -gossip-key-file")
}
