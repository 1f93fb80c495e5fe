package secretfiles_test

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/secretfiles"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

func (f *fixture) wantRestartErrors(situation string, want int) {
	f.t.Helper()
	if got := f.RestartErrors(f.Store); len(got) != want {
		f.t.Errorf("%s: got %+v, want %d errors", situation, got, want)
	}
}

func TestPeerCertificateWithWrongDatesHoldsUpARestart(t *testing.T) {
	t.Parallel()
	withPeer(t, -time.Hour, time.Hour, func(_ *testing.T, p *peerFixture) {
		p.install(-time.Hour, -time.Minute)
		p.run(2 * time.Second)
		p.wantRestartErrors("expired", 1)
		p.install(-time.Hour, time.Hour)
		p.run(time.Second)
		p.wantRestartErrors("valid", 0)
		p.install(10*time.Second, time.Hour)
		p.run(2 * time.Second)
		p.wantRestartErrors("installed early", 1)
		p.run(10 * time.Second)
		p.wantRestartErrors("valid by now", 0)
	})
}

func TestExpiredCertificateHoldsUpOnlyARestartThatMakesThingsWorse(t *testing.T) {
	t.Parallel()
	expired := secretstest.SelfSigned(t, secretstest.Host(), secretstest.Valid(-time.Hour, -time.Minute))
	for _, isHTTPS := range []bool{true, false} {
		dir := t.TempDir()
		install := func(f *fixture, pair secretstest.Pair) {
			secretstest.WriteServer(t, dir, pair)
			f.poll(3)
		}
		paths := secretfiles.Paths{HTTPS: secretstest.WriteServer(t, dir, expired)}
		if !isHTTPS {
			paths = secretfiles.Paths{NSQDClient: secrets.ClientFiles(paths.HTTPS)}
		}
		f := load(t, paths)
		f.wantRestartErrors("expired and in use", 0)
		f.wantLogged("has expired", 1)
		if errs, _ := f.FileErrors(f.Store); len(errs) > 0 || f.BlocksClients() {
			t.Errorf("an expired certificate counts as unusable: %v", errs)
		}
		install(f, secretstest.Pair{})
		f.wantRestartErrors("expired and lost", 1)
		install(f, secretstest.SelfSigned(t, secretstest.Host()))
		f.wantRestartErrors("renewed", 0)
		install(f, expired)
		f.wantRestartErrors("expired while a valid one is in use", 1)
	}
}

func TestFileThatTheNextStartDoesNotLoadHoldsUpNoRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	secretstest.Replace(t, dir+"/new", []byte(tokenA))
	f := load(t, secretfiles.Paths{WriteTokens: dir + "/old"})
	f.wantRestartErrors("with the same settings", 1)
	next := load(t, secretfiles.Paths{WriteTokens: dir + "/new"}).Store
	current, superseded := f.FileErrors(next)
	if errs := f.RestartErrors(next); len(errs) != 0 || len(current) != 0 || len(superseded) != 1 {
		t.Errorf("got the restart errors %+v, the current %v and the superseded %v", errs, current, superseded)
	}
}
