package health_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestFailedTLSHandshakeLeadsToTheCertificate(t *testing.T) {
	for _, test := range []struct{ peers, failing, want string }{
		{"abc", "c", "on c:"},
		{"abc", "bc", "on a first:"},
		{"ab", "b", "on all peers:"},
	} {
		s := api.Status{SeenBy: "a", ClusterID: "x"}
		for _, name := range strings.Split(test.peers, "") {
			p := api.PeerStatus{Name: name, Role: api.RoleVoter, Health: api.HealthOK}
			if strings.Contains(test.failing, name) {
				p.Health, p.TLSError = api.HealthDown, "unknown authority"
			}
			s.Peers = append(s.Peers, p)
		}
		health.Summarize(&s, health.LocalPeer{Ready: true, UnavailableFor: time.Duration(len(test.failing) - 1)})
		findings := fmt.Sprintf("%+v", health.Check(health.Facts{Status: s}))
		if !strings.Contains(s.Sentence, "TLS handshake") || !strings.Contains(findings, test.want) {
			t.Errorf("%+v: %s %s", test, s.Sentence, findings)
		}
		for _, wrong := range []string{"start it", "peer remove", "start the missing", "bring back"} {
			if strings.Contains(findings, wrong) {
				t.Errorf("%+v: the advice is %q: %s", test, wrong, findings)
			}
		}
	}
}

func TestCertificateThresholdsFollowTheLifetime(t *testing.T) {
	const day = 24 * time.Hour
	for _, test := range []struct {
		lifetime, left time.Duration
		want           api.Level
	}{
		{day, 8 * time.Hour, api.LevelOK},
		{day, 5 * time.Hour, api.LevelWarn},
		{day, 2 * time.Hour, api.LevelCrit},
		{day, -time.Hour, api.LevelCrit},
		{730 * day, 31 * day, api.LevelOK},
		{730 * day, 29 * day, api.LevelWarn},
		{730 * day, 6 * day, api.LevelCrit},
		{0, 6 * day, api.LevelCrit}, // A peer reports no lifetime if a CA expires first.
	} {
		ends, lifetime := time.Now().Add(test.left).Unix(), test.lifetime.Milliseconds()
		for _, setting := range []string{api.PeerCertificate, api.HTTPCertificate, api.ClientCertificate} {
			s := testutil.HealthyStatus()
			s.Peers[0].Security.Certificates = []api.Certificate{{Setting: setting, Ends: ends, LifetimeMS: lifetime}}
			if f := findingOf(checkStatus(s), "certificates"); f.Level != test.want {
				t.Errorf("%s, %+v: got %+v", setting, test, f)
			}
		}
	}
}
