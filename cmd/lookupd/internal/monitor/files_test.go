package monitor_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/monitor"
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
