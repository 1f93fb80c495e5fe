package main

import (
	"errors"

	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

// Exit codes. docs/troubleshooting.md explains them. systemd leaves a peer down after
// those that RestartPreventExitStatus lists in deploy/systemd/lookupd.service.
//
// 2 must mean nothing else: Go ends a program with it that has crashed.
const (
	exitStopped = 0
	exitFailed  = 1 // the only one after which a restart may help
	exitRefused = 3
	exitDamaged = 4
	exitConfig  = 78 // EX_CONFIG of sysexits.h
)

// errSettings means that a setting has an invalid value.
var errSettings = errors.New("wrong settings")

// joinAnew is the way back of a peer whose data cannot be used.
const joinAnew = "if this peer should be in the cluster, run 'lookupctl reset DIR' (it keeps a copy of the old data), then start lookupd with -join=<other peers>"

// exitReason is how lookupd ends for a reason, and what an operator can do then, "" if the error
// speaks for itself.
type exitReason struct {
	err  error
	code int
	next string
}

// exits has the reasons to end; the first that fits counts. What may pass without a change of
// the settings is exitFailed. So is all that is not listed: a port that is taken, an address
// that the host does not have yet, a disk that is full, fails or hangs.
var exits = []exitReason{
	{config.ErrFiles, exitFailed, ""},     // written late, on a disk that is mounted late, or being replaced
	{errSettings, exitConfig, ""},         // wrong until somebody changes them
	{config.ErrFileLimit, exitConfig, ""}, // the unit or the shell sets the limit
	{datadir.ErrBadNodeName, exitConfig, ""},
	// Until the other process ends: a peer that still stops, lookupctl raft.
	{datadir.ErrLocked, exitFailed, "stop the other lookupd, or give this one a -data-path of its own"},
	// Until it is mounted for writing again.
	{datadir.ErrReadOnly, exitFailed, "mount the file system for writing. If systemd runs lookupd, all but /var/lib/lookupd is read-only: create the directory for lookupd's user, then add ReadWritePaths=DIR under [Service] with 'systemctl edit lookupd'"},
	// The same data are refused again.
	{store.OldLayoutError{}, exitRefused, ""},
	{offline.ErrPeersFile, exitRefused, "to recover from a lost quorum, run 'lookupctl recover apply' on this directory; otherwise delete raft/peers.json"},
	{store.ErrNewerFormat, exitRefused, "start the version that wrote the directory, or a newer one"},
	{datadir.ErrOpenToOthers, exitRefused, "chmod 0700 the directory"},
	{datadir.ErrNotWritable, exitRefused, "change the owner of the directory and its files to the user that runs lookupd"},
	{datadir.ErrNotDirectory, exitRefused, "choose another -data-path"},
	{datadir.ErrSymlink, exitRefused, "replace the links by files and directories"},
	{datadir.ErrIdentityMissing, exitRefused, "restore node.json if you have it. Otherwise, " + joinAnew},
	{datadir.ErrIdentityOlder, exitRefused, "restore the latest node.json if you have it. Otherwise, " + joinAnew},
	{datadir.ErrLogForeign, exitRefused, "check -data-path. If it is right, " + joinAnew},
	{fsm.ErrForeignSnapshot, exitRefused, "if 'lookupctl recover apply DIR' was interrupted, run it again. Otherwise, " + joinAnew},
	{store.ErrRefused, exitRefused, joinAnew},
	{fsm.ErrUnknownCommand, exitRefused, "install the release that the other peers run"},
	{store.ErrDamaged, exitDamaged, joinAnew},
}

func exitFor(err error) exitReason {
	if errors.As(err, new(fsm.TooOldError)) { // it says which release to install
		return exitReason{code: exitRefused}
	}
	for _, e := range exits {
		if errors.Is(err, e.err) {
			return e
		}
	}
	return exitReason{code: exitFailed}
}
