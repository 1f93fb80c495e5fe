package witness

import (
	"os"
	"path/filepath"

	"github.com/lookupd/lookupd/test/overlay"
)

// Release is the latest release. The proof mixes its peers with today's.
const Release = "b2002c6"

// ReleaseEdits is Edits for a checkout of Release at root. The added files come from that checkout, so these edits
// do not change when today's sources do.
func ReleaseEdits(root string) ([]overlay.Edit, error) {
	edits := []overlay.Edit{
		{File: "witness/notes.go", New: notes},
		{File: "fsm/apply.go", Old: "if len(events) < store.MaxEvents {", New: "noteApplied(logs[:len(responses)]);$0"},
		{File: "cmd/lookupd/daemon.go", Old: "d.node = cluster.New(node)", New: "node.Snapshots = snapshots();$0"},
		{File: "cmd/lookupd/daemon.go", Old: "Cluster: d.node,", New: "Cluster: noting.of(d.node),"},
		{File: "cmd/lookupd/daemon.go", Old: "sessions.Open(p)", New: "openNoting(sessions, p)"},
	}
	for _, dir := range []string{"fsm", "cmd/lookupd"} {
		source, err := os.ReadFile(filepath.Join(root, "test/proof/witness/added", filepath.Base(dir)+".go.txt"))
		if err != nil {
			return nil, err
		}
		edits = append(edits, overlay.Edit{File: dir + "/witness.go", New: string(source)})
	}
	// That release's witness tells connections apart by their hostname.
	label := overlay.Edit{File: "cmd/lookupd/witness.go", Old: "s.nsqd.Hostname", New: "s.nsqd.Version"}
	return append(edits, label), nil
}
