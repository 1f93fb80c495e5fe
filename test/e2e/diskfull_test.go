package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
)

func TestPeersWithFullDisksServeFallbacksAndRejoin(t *testing.T) {
	t.Parallel()
	inOwnNetwork(t, func(t *testing.T, _ *network) {
		const diskSize = 128 << 20
		w := newWorld(t)
		c := w.NewCluster(supervisor.ClusterConfig{
			Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 3), Args: []string{"-on-no-quorum=stale"},
		})
		for _, p := range c.Peers {
			mountDisk(t, p.DataPath(), diskSize)
		}
		w.startCluster(c)
		first := leader(t, c)
		fakeNSQD(t, first.TCPAddress(), "before").mustCall(t, "REGISTER orders\n")
		want := []string{fakeID("before")}

		filler := func(p *supervisor.Peer) string { return filepath.Join(p.DataPath(), "filler") }
		for _, p := range c.Peers {
			if err := os.WriteFile(filler(p), make([]byte, diskSize), 0o600); !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("fill the disk: %v", err)
			}
		}
		// The files have a few free pages, so it takes several nsqds until a write fails.
		eventually(t, func(context.Context) error {
			host := fmt.Sprintf("%s-%d", strings.Repeat("n", 50), len(want))
			want = append(want, fakeID(host))
			response, err := fakeNSQD(t, first.TCPAddress(), host).call("REGISTER orders\n")
			if err != nil {
				t.Fatal(err)
			}
			log, err := os.ReadFile(first.LogPath())
			if err == nil && (response == "OK" || !strings.Contains(string(log), "disk is full")) {
				return fmt.Errorf("no write has failed; REGISTER got %s", response)
			}
			return err
		})
		showEverywhere(t, []*supervisor.Peer{first}, "orders", want...)

		for _, p := range c.Peers {
			if err := os.Remove(filler(p)); err != nil {
				t.Fatal(err)
			}
		}
		showEverywhere(t, c.Peers, "orders", want...)
		sameState(t, c)
	})
}

// mountDisk mounts a file system of size bytes at a new directory.
func mountDisk(t *testing.T, dir string, size int) {
	t.Helper()
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	options := fmt.Sprintf("size=%d,mode=0700", size)
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", options, "tmpfs", dir).CombinedOutput(); err != nil {
		t.Fatalf("mount: %v: %s", err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", "--lazy", dir).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
}
