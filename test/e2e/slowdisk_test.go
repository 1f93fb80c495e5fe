package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// slowSyncs makes each write to the log of a running peer take 0.6 s until the test
// ends: bbolt syncs twice.
func (w *world) slowSyncs(t *testing.T, p *supervisor.Peer) {
	t.Helper()
	strace, err := exec.LookPath("strace")
	if err != nil {
		testutil.SkipMissing(t, "strace")
	}
	w.start(w.NewProcess(supervisor.Spec{
		Name: "strace-" + p.Name(), Path: strace, Log: p.LogPath() + ".strace",
		Args: []string{
			"-f", "-qq", "-p", strconv.Itoa(p.PID()), "-o", os.DevNull,
			"-e", "trace=fdatasync", "-e", "signal=none", "-e", "inject=fdatasync:delay_exit=300000",
		},
		Ready: func(context.Context) error {
			status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
			if err == nil && strings.Contains(string(status), "TracerPid:\t0\n") {
				err = errors.New("strace has not attached")
			}
			return err
		},
	}))
}

// Disks that take less than a second change no leader, and check names them.
// It does not run in parallel, because other tests would use up the rest of that second.
func TestSlowDisks(t *testing.T) {
	w := newWorld(t)
	c := w.cluster(3)
	lead := leader(t, c)
	before := mustStatus(t, lead)
	for _, p := range c.Peers {
		if p != lead {
			w.slowSyncs(t, p)
		}
	}
	conn := fakeNSQD(t, lead.TCPAddress(), "n1.example")
	for i := range 15 {
		if answer, err := conn.call(fmt.Sprintf("REGISTER t%d\n", i)); err != nil || answer != "OK" && !strings.HasPrefix(answer, "E_UNAVAILABLE") {
			t.Fatalf("REGISTER: %q %v", answer, err)
		}
	}
	if after := mustStatus(t, lead); after.Term != before.Term {
		t.Errorf("term %d became %d", before.Term, after.Term)
	}
	eventually(t, func(ctx context.Context) error {
		_, body, err := lead.Get(ctx, "/v1/check")
		if err == nil && !strings.Contains(string(body), "is slow: a write took") {
			err = fmt.Errorf("check does not tell of slow disks: %s", body)
		}
		return err
	})
}

func mustStatus(t *testing.T, p *supervisor.Peer) (s api.Status) {
	t.Helper()
	if err := getJSON(within(t, patience), p, "/v1/status", &s); err != nil {
		t.Fatal(err)
	}
	return s
}
