// Package witness lets a proof check, after the fact, every answer that a peer
// gave: a lookupd that is built with Edits notes on disk which log entries its
// state machine applied, and which log index each answer to nsqd rests on. HTTP
// answers carry their index anyway.
//
// A note is handed to the kernel before the answer that it is about, so it
// outlives a kill of the process.
package witness

import (
	_ "embed"

	"github.com/lookupd/lookupd/test/overlay"
)

// EnvSnapshots, to such a lookupd, holds raft's threshold, trailing logs and
// interval, as "300,1200,1s": a run of a minute then sees many snapshots.
const EnvSnapshots = "LOOKUPD_SNAPSHOTS"

// The files that are added to the program; notes.go belongs to this package, too.
var (
	//go:embed notes.go
	notes string
	//go:embed added/fsm.go.txt
	inFSM string
	//go:embed added/lookupd.go.txt
	inLookupd string
)

// Edits make a lookupd that takes notes in the directory that EnvDir names.
var Edits = []overlay.Edit{
	{File: "witness/notes.go", New: notes},

	{File: "fsm/witness.go", New: inFSM},
	{File: "fsm/apply.go", Old: "if len(events) < store.MaxEvents {", New: "noteApplied(logs[:len(responses)])\n$0"}, // before anybody sees them

	{File: "cmd/lookupd/witness.go", New: inLookupd},
	{File: "cmd/lookupd/daemon.go", Old: "d.node = cluster.New(node)", New: "node.Snapshots = snapshots()\n$0"},
	{File: "cmd/lookupd/daemon.go", Old: "Cluster: d.node,", New: "Cluster: noting.of(d.node),"},
	{File: "cmd/lookupd/daemon.go", Old: "sessions.Open(p, isNSQD)", New: "openNoting(sessions, p, isNSQD)"},
}
