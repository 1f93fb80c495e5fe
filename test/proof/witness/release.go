package witness

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/lookupd/lookupd/test/overlay"
)

// Release is a release whose peers the proof can mix with today's.
type Release struct {
	Commit string
	Format int // Format is the newest cluster format that the release supports.

	// patches adapt the release's own witness to today's checks.
	patches []overlay.Edit
}

// Latest returns the latest release. TestLatestIsTheMakefilesRelease fails if it is outdated.
func Latest() Release {
	return Release{Commit: "438a961", Format: 8}
}

// Legacy returns the release for which the checks have exceptions. Its clusters stay in a format that does not record
// deletes, and it has neither ACCEPTED nor channel repair.
func Legacy() Release {
	// Its witness tells connections apart by their hostname.
	label := overlay.Edit{File: "cmd/lookupd/witness.go", Old: "s.nsqd.Hostname", New: "s.nsqd.Version"}
	return Release{Commit: "b2002c6", Format: 4, patches: []overlay.Edit{label}}
}

// ParseRelease returns the release called "latest" or "legacy".
func ParseRelease(name string) (Release, error) {
	switch name {
	case "latest":
		return Latest(), nil
	case "legacy":
		return Legacy(), nil
	}
	return Release{}, fmt.Errorf("unknown release %q: use latest or legacy", name)
}

// IsLegacy reports whether r is the release that Legacy returns.
func (r Release) IsLegacy() bool { return r.Commit == Legacy().Commit }

// Edits is the package's Edits for the release. The added files come from its commit, so these edits do not change when
// today's sources do. It fails if the history lacks the commit.
func (r Release) Edits(ctx context.Context) ([]overlay.Edit, error) {
	edits := []overlay.Edit{
		{File: "witness/notes.go", New: notes},
		{File: "fsm/apply.go", Old: "if len(events) < store.MaxEvents {", New: "noteApplied(logs[:len(responses)]);$0"},
		{File: "cmd/lookupd/daemon.go", Old: "d.node = cluster.New(node)", New: "node.Snapshots = snapshots();$0"},
		{File: "cmd/lookupd/daemon.go", Old: "Cluster: d.node,", New: "Cluster: noting.of(d.node),"},
		{File: "cmd/lookupd/daemon.go", Old: "sessions.Open(p)", New: "openNoting(sessions, p)"},
	}
	for _, dir := range []string{"fsm", "cmd/lookupd"} {
		file := r.Commit + ":test/proof/witness/added/" + filepath.Base(dir) + ".go.txt"
		source, err := exec.CommandContext(ctx, "git", "show", file).Output()
		if err != nil {
			return nil, fmt.Errorf("git show %s: %w", file, err)
		}
		edits = append(edits, overlay.Edit{File: dir + "/witness.go", New: string(source)})
	}
	return append(edits, r.patches...), nil
}
