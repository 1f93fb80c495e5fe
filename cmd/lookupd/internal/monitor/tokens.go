package monitor

import (
	"log/slog"
	"slices"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/internal/secrets"
)

// TokenComments warns of tokens that look like comments. It keeps watching the files, because an operator who comments
// out a token to revoke it does not restart the peer.
type TokenComments struct {
	log      *slog.Logger
	paths    map[string]string // paths is keyed by flag.
	reported map[string][]int  // reported has the line numbers of the latest warning about each flag.
}

// NewTokenComments returns a monitor for the token files of cfg.
func NewTokenComments(cfg *config.Config, log *slog.Logger) *TokenComments {
	return &TokenComments{log: log, paths: cfg.TokenFiles(), reported: map[string][]int{}}
}

// Poll reads the files, and logs a warning whenever the numbers of such lines have changed. It never logs their text.
func (t *TokenComments) Poll() {
	for flag, path := range t.paths {
		lines := secrets.CommentLines(path)
		if len(lines) > 0 && !slices.Equal(lines, t.reported[flag]) {
			t.log.Warn("token files have no comments: a line that begins with # gives access until you delete it",
				"setting", flag, "lines", lines)
		}
		t.reported[flag] = lines
	}
}
