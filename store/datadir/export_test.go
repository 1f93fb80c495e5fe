package datadir

import (
	"encoding/json"

	"github.com/lookupd/lookupd/store/raftlog"
)

// CheckLogOf is the part of Verify that needs no snapshots.
func CheckLogOf(id Identity, l *raftlog.Log, snapshot raftlog.Position) error {
	return checkLogOf(id, l.Found(), snapshot)
}

// Record returns a file with data and the checksum that fits.
func Record(data json.RawMessage) ([]byte, error) {
	return json.Marshal(record{recordFormat, raftlog.Checksum(data), data})
}
