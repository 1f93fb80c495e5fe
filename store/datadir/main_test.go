package datadir_test

import (
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/store/raftlog"
)

func TestMain(m *testing.M) {
	raftlog.CheckIfAsked()
	// With a umask of 0, Open would refuse the directories of t.TempDir. A strict one would hide a wrong mode.
	syscall.Umask(0o022)
	m.Run()
}
