package monitor_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/monitor"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

func TestFileIsReportedFromItsSecondFailureInARow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))) // Dates do not count before 2020.
		authority, dir := secretstest.NewAuthority(t), t.TempDir()
		valid, expired := authority.Issue(t), authority.Issue(t, secretstest.Valid(-2*time.Hour, -time.Hour))
		early := authority.Issue(t, secretstest.Valid(time.Hour, 2*time.Hour))
		var cfg config.Config
		cfg.Node.Certificates = secretstest.Write(t, dir, valid, secretstest.PEM(authority))
		files := monitor.NewFiles(&cfg)
		for i, step := range []struct {
			pair       secretstest.Pair
			isReported bool
		}{{expired, false}, {valid, false}, {expired, false}, {expired, true}, {early, true}, {valid, false}} {
			secretstest.Write(t, dir, step.pair, secretstest.PEM(authority))
			time.Sleep(monitor.FilePollInterval)
			files.Poll()
			if got := files.Errors(); (len(got) > 0) != step.isReported {
				t.Errorf("step %d: got the errors %v, want reported=%t", i, got, step.isReported)
			}
		}
	})
}

// The wait of a rolling restart reads the status just after the first poll.
func TestFileThatWasUnusableAtTheStartIsReportedWithoutAGap(t *testing.T) {
	t.Parallel()
	cfg := config.Config{FileErrors: []api.FileError{{Setting: "lookup-token-file"}}}
	cfg.HTTP.LookupTokenFile = filepath.Join(t.TempDir(), "missing")
	files := monitor.NewFiles(&cfg)
	for polls := range 3 {
		if len(files.Errors()) != 1 || !files.BlocksClients() {
			t.Errorf("after %d polls: got the errors %v and blocked=%t", polls, files.Errors(), files.BlocksClients())
		}
		files.Poll()
	}
}
