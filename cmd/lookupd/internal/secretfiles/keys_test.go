package secretfiles_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/secretfiles"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

// peerFixture has loaded a peer certificate, and runs with a simulated clock.
type peerFixture struct {
	*fixture
	authority *secretstest.Authority
	files     secrets.Files
}

// withPeer runs test with a certificate that is valid from and to so long from now, and a CA that outlives it.
func withPeer(t *testing.T, from, to time.Duration, test func(*testing.T, *peerFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))) // Dates do not count before 2020.
		p := &peerFixture{authority: secretstest.NewAuthority(t)}
		pair := p.authority.Issue(t, secretstest.Valid(from, to))
		p.files = secretstest.Write(t, t.TempDir(), pair, secretstest.PEM(p.authority))
		p.fixture = load(t, secretfiles.Paths{Peer: p.files})
		test(t, p)
	})
}

func (p *peerFixture) install(from, to time.Duration) {
	pair := p.authority.Issue(p.t, secretstest.Valid(from, to))
	secretstest.Replace(p.t, p.files.Certificate, pair.Certificate)
	secretstest.Replace(p.t, p.files.Key, pair.Key)
}

// run polls as the daemon does, for so long.
func (p *peerFixture) run(d time.Duration) {
	for range d / secretfiles.PollInterval {
		time.Sleep(secretfiles.PollInterval)
		p.poll(1)
	}
}

func TestUnusableCertificatesAreReportedAndNotUsed(t *testing.T) {
	t.Parallel()
	for want, spoil := range map[string]func(*testing.T, *peerFixture){
		"private key does not match": func(t *testing.T, p *peerFixture) {
			secretstest.Replace(t, p.files.Key, p.authority.Issue(t).Key)
		},
		"unknown authority": func(t *testing.T, p *peerFixture) {
			secretstest.Replace(t, p.files.Authorities, secretstest.PEM(secretstest.NewAuthority(t)))
		},
		"it expired on": func(_ *testing.T, p *peerFixture) { p.install(-time.Hour, -time.Minute) },
		"no such file":  func(t *testing.T, p *peerFixture) { remove(t, p.files.Certificate) },
		"chmod 0600":    func(t *testing.T, p *peerFixture) { chmod(t, p.files.Key, 0o644) },
	} {
		withPeer(t, -time.Hour, time.Hour, func(t *testing.T, p *peerFixture) {
			before := p.Peer()
			spoil(t, p)
			p.run(5 * time.Second)
			p.wantError(want)
			p.wantLogged("keeping what is in use", 1)
			if p.Peer() != before || p.BlocksClients() {
				t.Errorf("%s: the loaded certificate is no longer in use", want)
			}
		})
	}
}

// A certificate and its key are not replaced atomically.
func TestBriefMismatchIsNotReported(t *testing.T) {
	t.Parallel()
	withPeer(t, -time.Hour, time.Hour, func(t *testing.T, p *peerFixture) {
		for range 3 {
			before, next := p.Peer(), p.authority.Issue(t)
			secretstest.Replace(t, p.files.Certificate, next.Certificate)
			p.run(time.Second)
			p.wantError("")
			secretstest.Replace(t, p.files.Key, next.Key)
			if p.run(time.Second); p.Peer() == before {
				t.Error("the new certificate is not in use")
			}
		}
		p.wantLogged("reloaded peer certificates", 3)
		p.wantLogged("level=ERROR", 0)
	})
}

// A peer keeps its certificate until the new one is valid, so an early installation must raise no critical alert.
func TestPeerCertificateThatIsInstalledEarlyIsNotReported(t *testing.T) {
	t.Parallel()
	withPeer(t, -time.Hour, time.Hour, func(_ *testing.T, p *peerFixture) {
		p.install(10*time.Second, time.Hour)
		p.run(5 * time.Second)
		p.wantError("")
		p.wantLogged("msg=", 0)
		p.run(6 * time.Second)
		p.wantLogged("reloaded peer certificates", 1)
	})
}

// The host may have booted with a slow clock. Other peers refuse the certificate until then.
func TestCertificateThatIsNotValidYetAtTheStartIsUsedAndReported(t *testing.T) {
	t.Parallel()
	withPeer(t, 10*time.Second, time.Hour, func(t *testing.T, p *peerFixture) {
		p.run(5 * time.Second)
		p.wantError("is not valid before")
		if p.Peer().Name().Cluster != secretstest.Cluster || p.BlocksClients() {
			t.Error("the certificate is not in use")
		}
		p.run(6 * time.Second)
		p.wantError("")
	})
}

func TestCertificateExpiryIsLoggedWhenItHappens(t *testing.T) {
	t.Parallel()
	withPeer(t, -time.Hour, 3*time.Second, func(_ *testing.T, p *peerFixture) {
		const expired = "the certificate of this peer has expired"
		p.run(2 * time.Second)
		p.wantLogged(expired, 0)
		p.run(10 * time.Second)
		p.wantLogged(expired, 1)
	})
}

// An issuer of short-lived certificates may renew each of them only when it is about to expire.
func TestLateRenewalsDoNotRepeatTheWarning(t *testing.T) {
	t.Parallel()
	withPeer(t, -50*time.Minute, 10*time.Minute, func(_ *testing.T, p *peerFixture) {
		for _, age := range []time.Duration{time.Minute, 50 * time.Minute, time.Minute} {
			p.install(-age, time.Hour-age)
			p.run(time.Second)
		}
		p.wantLogged("reloaded peer certificates", 3)
		p.wantLogged("ends soon", 1)
	})
}
