package e2e_test

import (
	"os"
	"path/filepath"
	"testing"
)

func TestPageSaysWhetherARollingRestartMustWait(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		config := filepath.Join(w.dir, "lookupd.toml")
		must(t, os.WriteFile(config, nil, 0o600))
		c := w.cluster(3, "-config", config)
		b.open(c.Peers[0].URL("/ui/#/peers"))
		b.atBothWidths("restart-clear", hasText("Before each restart, run lookupctl status --wait-voters=3."))

		must(t, os.WriteFile(config, []byte("no setting"), 0o600))
		const mustWait = "A rolling restart must wait. A restart would fail on"
		b.atBothWidths("restart-must-wait", hasText(mustWait))
		b.click("nav a", "Overview")
		b.atBothWidths("restart-must-wait-overview", hasText("Events")+" && "+hasText(mustWait))
		b.wantAccessible("a restart must wait")

		b.click("nav a", "Peers")
		must(t, c.Peers[0].Kill())
		b.sees("It is unknown whether a rolling restart must wait.")
		b.wantNoErrors("ERR_")
	})
}
