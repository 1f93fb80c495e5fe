package config

import (
	"cmp"
	"errors"

	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/store/datadir"
)

// errOtherData means that a restart would leave the running peer's data behind. A copy is no better than an empty
// directory, because it lacks what the peer has acknowledged since.
var errOtherData = errors.New("-config now has a data_path that is not this peer's data directory")

// Running is a peer that asks whether it would start again. It releases its directory and its ports before that.
type Running struct {
	Config *Config
	Dir    *datadir.Dir
	// Quick skips the test write and the ports, because they have passed a moment ago.
	Quick bool
}

// Preflight returns the error with which this host would refuse a start with these settings. It changes nothing.
//
// It is the only list of what a start needs besides valid settings. The start calls it first, and so do -check-config
// and the Rehearsal of a running peer. running is nil for the first two. What it cannot find is what only other peers
// know, and damage inside a log that is in use.
func (cfg *Config) Preflight(stack netstack.Stack, running *Running) error {
	path := cfg.DataPath
	var held []listenAddress // These ports would be free by the time of the start.
	readsContents := false
	switch {
	case running != nil:
		if path == running.Config.DataPath {
			path = running.Dir.Named() // A deployment may have deleted the working directory since the start.
		} else if !running.Dir.IsAt(path) {
			return errOtherData
		}
		held = running.Config.listenAddresses()
	case !cfg.CheckConfig: // The start reads the contents as it opens them.
		if err := datadir.CheckUnlocked(path, datadir.LockWait); err != nil {
			return err
		}
	case datadir.Used(path) && datadir.CheckUnlocked(path, 0) == nil: // The peer is known to be stopped.
		readsContents = true
	default: // The peer may be running on these ports, perhaps with a -data-path from its unit.
		held = cfg.listenAddresses()
	}
	_, filesErr := fileLimit()
	if err := cmp.Or(filesErr, datadir.Check(path), offline.RefusePeersFile(path)); err != nil {
		return err
	}
	if running != nil && running.Quick {
		return nil
	}
	if readsContents {
		if err := datadir.CheckContents(path); err != nil {
			return err
		}
	}
	if err := cfg.checkPorts(stack, held); err != nil {
		return err
	}
	return datadir.CheckWrite(path)
}
