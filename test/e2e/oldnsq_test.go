package e2e_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// buildOldNSQ builds an earlier release of NSQ. Each directory in testdata/oldnsq is a module that pins one.
func buildOldNSQ(t *testing.T, version string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	compile := exec.CommandContext(t.Context(), "go", "build", "-C", "testdata/oldnsq/"+version, "-o", dir, "tool")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

func TestMigrateAndDrainWithOlderNSQ(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"1.2.0", "1.2.1"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			w, bin := newWorld(t), buildOldNSQ(t, version)
			free, err := testutil.FreePorts(4)
			if err != nil {
				t.Fatal(err)
			}
			oldTCP, oldHTTP := supervisor.Address(free[0]), supervisor.Address(free[1])
			w.start(w.NewProcess(supervisor.Spec{
				Name: "old", Path: filepath.Join(bin, "nsqlookupd"), Log: filepath.Join(w.dir, "old.log"),
				Args: []string{
					"-tcp-address", oldTCP, "-http-address", oldHTTP, "-broadcast-address",
					supervisor.Loopback,
				},
				Ready: func(ctx context.Context) error { return supervisor.WantOK(ctx, "http://"+oldHTTP+"/ping") },
			}))
			n := &nsqd{host: supervisor.Loopback, ports: supervisor.NSQPorts{TCP: free[2], HTTP: free[3]}}
			n.Process, err = w.NewNSQD(supervisor.NSQDConfig{
				Name: "nsqd", Path: filepath.Join(bin, "nsqd"), Dir: w.dir, Ports: n.ports, Lookupds: []string{oldTCP},
			})
			if err != nil {
				t.Fatal(err)
			}
			w.start(n)
			n.publish(t, "orders", "queued")
			eventually(t, func(ctx context.Context) error {
				return supervisor.WantOK(ctx, "http://"+oldHTTP+"/lookup?topic=orders")
			})
			mustPost(t, "http://"+oldHTTP+"/topic/create?topic=..") // This name needs escaping in a URL path.
			peer := w.cluster(1).Peers[0]
			ctl := "lookupctl -a " + peer.HTTPAddress() + " "
			for _, step := range []string{"plan --from " + oldHTTP, "import", "add", "verify", "cutover"} {
				w.mustShell(ctl + "migrate " + step)
			}
			waitsFor := func(reason string) {
				t.Helper()
				eventually(t, func(ctx context.Context) error {
					out, err := w.shell(ctx, ctl+"nsqd drain --wait --timeout=2s "+n.id())
					if err == nil {
						t.Fatalf("the drain finished despite %q: %s", reason, out)
					}
					if !strings.Contains(out, reason) {
						return errors.New(out)
					}
					return nil
				})
			}
			waitsFor("1 message unread")
			publisher, err := net.Dial("tcp", n.id())
			if err != nil {
				t.Fatal(err)
			}
			defer publisher.Close()
			if _, err := io.WriteString(publisher, "  V2"); err != nil {
				t.Fatal(err)
			}
			in := newInbox(t, "orders")
			if err := in.ConnectToNSQLookupd(peer.HTTPAddress()); err != nil {
				t.Fatal(err)
			}
			awaitMessages(t, in, "queued")
			waitsFor("neither read nor have published yet: 1")
			_ = publisher.Close()
			if out := w.mustShell(ctl + "nsqd drain --wait " + n.id()); !strings.Contains(out, "You can stop it") {
				t.Error(out)
			}
		})
	}
}
