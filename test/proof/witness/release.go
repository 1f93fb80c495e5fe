package witness

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/lookupd/lookupd/test/overlay"
)

// ReleaseEdits returns the package's Edits for a release. The added files come from its commit, so these edits do not
// change when today's sources do. It fails if the history lacks the commit.
func ReleaseEdits(ctx context.Context, commit string) ([]overlay.Edit, error) {
	edits := []overlay.Edit{
		{File: "witness/notes.go", New: notes},
		{File: "fsm/apply.go", Old: "if len(events) < store.MaxEvents {", New: "noteApplied(logs[:len(responses)]);$0"},
		{File: "cmd/lookupd/daemon.go", Old: "d.node = cluster.New(node)", New: "node.Snapshots = snapshots();$0"},
		{File: "cmd/lookupd/daemon.go", Old: "Cluster: d.node,", New: "Cluster: noting.of(d.node),"},
		{File: "cmd/lookupd/daemon.go", Old: "sessions.Open(p, isNSQD)", New: "openNoting(sessions, p, isNSQD)"},
	}
	for _, dir := range []string{"fsm", "cmd/lookupd"} {
		file := commit + ":test/proof/witness/added/" + filepath.Base(dir) + ".go.txt"
		source, err := exec.CommandContext(ctx, "git", "show", file).Output()
		if err != nil {
			return nil, fmt.Errorf("git show %s: %w", file, err)
		}
		edits = append(edits, overlay.Edit{File: dir + "/witness.go", New: string(source)})
	}
	return edits, nil
}
