package monitor_test

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/monitor"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

func TestWarningAboutACommentIsRepeatedOnlyAfterAChange(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	var cfg config.Config
	cfg.HTTP.AdminTokenFile = filepath.Join(t.TempDir(), "tokens")
	comments := monitor.NewTokenComments(&cfg, slog.New(slog.NewTextHandler(&log, nil)))
	for i, step := range []struct {
		text  string
		warns bool
	}{{"a\n", false}, {"#a\n", true}, {"#a\n", false}, {"#a\n#b\n", true}, {"a\n", false}, {"#a\n#b\n", true}} {
		log.Reset()
		secretstest.Replace(t, cfg.HTTP.AdminTokenFile, []byte(step.text))
		comments.Poll()
		if warned := log.Len() > 0; warned != step.warns {
			t.Errorf("step %d: warned is %v, want %v", i, warned, step.warns)
		}
	}
}
