package secretfiles

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/periodic"
)

// hang makes every further read of a group block until the test ends. A real mount would stop the virtual clock too.
func hang(t *testing.T, g *group) {
	g.load = func(*slog.Logger) result {
		<-t.Context().Done()
		return result{}
	}
}

func TestHungFileIsReportedAndStopsNoOtherReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		paths := Paths{AdminTokens: dir + "/admin", LookupTokens: dir + "/lookup", WriteTokens: dir + "/write"}
		write := func(path, text string) {
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		for _, path := range []string{paths.AdminTokens, paths.LookupTokens, paths.WriteTokens} {
			write(path, "0123456789abcdef")
		}
		s, err := Load(paths)
		if err != nil {
			t.Fatal(err)
		}
		hang(t, s.groups[0])
		hang(t, s.groups[1])
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			s.Run(ctx, slog.New(slog.DiscardHandler))
		}()

		time.Sleep(2*time.Second + time.Millisecond)
		write(paths.WriteTokens, "")
		time.Sleep(time.Second)
		if failing, _ := s.FileErrors(s); len(s.WriteTokens()) > 0 || len(failing) > 0 {
			t.Errorf("in a stall, %d revoked tokens are valid, and the errors are %v", len(s.WriteTokens()), failing)
		}

		time.Sleep(periodic.CheckTimeout)
		if failing, _ := s.FileErrors(s); len(failing) != 2 || len(s.RestartErrors(s)) != 1 {
			t.Errorf("the errors are %v, and those of a restart %v", failing, s.RestartErrors(s))
		}
		// A hung file counts as a missing one does.
		if len(s.AdminTokens()) != 0 || len(s.LookupTokens()) != 1 {
			t.Errorf("%d admin tokens and %d lookup tokens are valid", len(s.AdminTokens()), len(s.LookupTokens()))
		}
		stop()
		<-stopped
	})
}
