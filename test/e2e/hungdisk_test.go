package e2e_test

import (
	"bufio"
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// The kernel cannot end a process while one of its threads writes to a frozen file system.
func TestPeerWithHungDiskClosesItsPorts(t *testing.T) {
	t.Parallel()
	inOwnNetwork(t, func(t *testing.T, _ *network) {
		w := newWorld(t)
		c := w.NewCluster(supervisor.ClusterConfig{
			Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 3), Args: []string{"-wait-for-commit=never"},
		})
		hung := c.Peers[2]
		mountExt4(t, hung.DataPath())
		w.startCluster(c)
		nsqd := fakeNSQD(t, hung.TCPAddress(), "nsqd")

		defer freeze(t, hung.DataPath())()
		if response, err := nsqd.call("REGISTER orders\n"); err != nil || response != "ACCEPTED" {
			t.Fatalf("REGISTER: %q, %v", response, err)
		}
		for _, address := range []string{
			hung.TCPAddress(), hung.HTTPAddress(), hung.PeerAddress(), hung.GossipAddress(),
		} {
			eventually(t, func(context.Context) error {
				conn, err := net.Dial("tcp", address)
				if err == nil {
					return errors.Join(errors.New(address+" accepts connections"), conn.Close())
				}
				if errors.Is(err, syscall.ECONNREFUSED) {
					return nil
				}
				return err
			})
		}
		if err := nsqd.ended(); err != nil {
			t.Errorf("nsqd's connection: %v", err)
		}
	})
}

// mountExt4 mounts a small file system that, unlike tmpfs, can be frozen.
func mountExt4(t *testing.T, dir string) {
	t.Helper()
	const script = `command -v fsfreeze && truncate -s 256M "$0" && mkfs.ext4 -q -F "$0" &&
		mkdir "$1" && mount -o loop "$0" "$1" && chmod 0700 "$1"`
	out, err := exec.Command("sh", "-c", script, filepath.Join(t.TempDir(), "image"), dir).CombinedOutput()
	if err != nil {
		testutil.SkipMissing(t, "fsfreeze, mkfs.ext4 and a loop device: "+string(out))
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", "--lazy", dir).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
}

// freeze blocks all writes to a file system. A child process thaws it when its input ends, so that happens even if the
// test is killed.
func freeze(t *testing.T, dir string) (thaw func()) {
	t.Helper()
	cmd := exec.Command("sh", "-c", `fsfreeze -f "$0" || exit; echo frozen; read -r _; fsfreeze -u "$0"`, dir)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		t.Fatalf("fsfreeze: %v", cmd.Wait())
	}
	return func() {
		if err := errors.Join(input.Close(), cmd.Wait()); err != nil {
			t.Errorf("thaw: %v", err)
		}
	}
}
