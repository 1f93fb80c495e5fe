package monitor_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/monitor"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

// A certificate and its key are not replaced atomically, so a single failure is no finding.
func TestFileIsReportedFromItsSecondFailureInARow(t *testing.T) {
	t.Parallel()
	authority, dir := secretstest.NewAuthority(t), t.TempDir()
	valid, foreign := authority.Issue(t), secretstest.NewAuthority(t).Issue(t)
	var cfg config.Config
	cfg.Node.Certificates = secretstest.Write(t, dir, valid, secretstest.PEM(authority))
	files := monitor.NewFiles(&cfg)
	for i, step := range []struct {
		pair       secretstest.Pair
		isReported bool
	}{{foreign, false}, {valid, false}, {foreign, false}, {foreign, true}, {valid, false}} {
		secretstest.Write(t, dir, step.pair, secretstest.PEM(authority))
		files.Poll()
		if got := files.Errors(); (len(got) > 0) != step.isReported {
			t.Errorf("step %d: got the errors %v, want reported=%t", i, got, step.isReported)
		}
	}
}

// A peer keeps its certificate until the new one is valid, so an early installation must raise no critical alert.
func TestPeerCertificateThatIsInstalledEarlyIsNotReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))) // Dates do not count before 2020.
		authority := secretstest.NewAuthority(t)
		early := authority.Issue(t, secretstest.Valid(time.Hour, 2*time.Hour))
		var cfg config.Config
		cfg.Node.Certificates = secretstest.Write(t, t.TempDir(), early, secretstest.PEM(authority))
		files := monitor.NewFiles(&cfg)
		for range 3 {
			time.Sleep(monitor.FilePollInterval)
			files.Poll()
			if got := files.Errors(); len(got) > 0 {
				t.Errorf("got the errors %v, want none", got)
			}
		}
	})
}

// The wait of a rolling restart reads the status just after the first poll.
func TestFileThatWasUnusableAtTheStartIsReportedWithoutAGap(t *testing.T) {
	t.Parallel()
	var cfg config.Config
	cfg.LookupTokenFile = filepath.Join(t.TempDir(), "missing")
	for _, group := range cfg.SecretFiles() {
		if group.Given() {
			cfg.FileErrors = append(cfg.FileErrors, group.Describe(group.Load()))
		}
	}
	files := monitor.NewFiles(&cfg)
	for polls := range 3 {
		if len(files.Errors()) != 1 || !files.BlocksClients() {
			t.Errorf("after %d polls: got the errors %v and blocked=%t", polls, files.Errors(), files.BlocksClients())
		}
		files.Poll()
	}
}
