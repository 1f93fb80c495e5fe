package raftlog_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/raftlog"
)

// Whoever asked for the check of a log may be gone before it is complete. This one would
// wait for ever, for somebody to write into a pipe.
func TestCheckEndsWithWhoeverAsked(t *testing.T) {
	log := filepath.Join(t.TempDir(), "raft.db")
	if err := syscall.Mkfifo(log, 0o600); err != nil {
		t.Fatal(err)
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	check := exec.CommandContext(ctx, program, "-check-raft-log", log)
	asked, err := check.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(check.Start(), asked.Close()); err != nil {
		t.Fatal(err)
	}
	if err := check.Wait(); ctx.Err() != nil {
		t.Errorf("it goes on: %v", err)
	}
}

func TestCheckFindsDamageThatBoltAccepts(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(l *raftlog.Log, path string){
		"changed vote": func(l *raftlog.Log, path string) {
			must(t, l.SetUint64([]byte("LastVoteTerm"), 1))
			must(t, l.Set([]byte("LastVoteCand"), []byte("b-00000002")))
			flip(t, path, "b-00000002")
		},
		"entries without an owner": func(l *raftlog.Log, _ string) {
			must(t, errors.Join(l.StoreLog(command(1, 1, "x")), l.SetOwner("", 0, 0)))
		},
		"term without an owner": func(l *raftlog.Log, _ string) {
			must(t, errors.Join(l.SetUint64([]byte("CurrentTerm"), 1), l.SetOwner("", 0, 0)))
		},
		"invalid configuration": func(l *raftlog.Log, _ string) {
			must(t, l.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: []byte("garbage")}))
		},
		"entry under another key": func(l *raftlog.Log, path string) {
			const key = "the key!"
			must(t, l.StoreLog(command(binary.BigEndian.Uint64([]byte(key)), 1, "x")))
			content, err := os.ReadFile(path)
			must(t, err)
			const entryStart = "\x86" // An entry is a MessagePack map of six fields.
			content = bytes.ReplaceAll(content, []byte(key+entryStart), []byte("the key?"+entryStart))
			must(t, os.WriteFile(path, content, 0o600))
		},
	} {
		dir := t.TempDir()
		l := openLog(t, dir)
		damage(l, dir+"/raft.db")
		must(t, l.Close())
		if _, err := raftlog.Check(dir + "/raft.db"); !errors.Is(err, store.ErrDamaged) {
			t.Errorf("%s: Check() = %v, want ErrDamaged", name, err)
		}
	}
}

func TestCheckReturnsBothEndsOfTheLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := openLog(t, dir)
	must(t, errors.Join(l.StoreLogs([]*raft.Log{command(5, 1, "x"), command(6, 2, "x")}), l.Close()))
	first, last := raftlog.Position{Term: 1, Index: 5}, raftlog.Position{Term: 2, Index: 6}
	if found, err := raftlog.Check(dir + "/raft.db"); err != nil || found.First != first || found.Last != last {
		t.Errorf("Check() = %+v, %v, want %v to %v", found, err, first, last)
	}
}
