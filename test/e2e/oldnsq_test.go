package e2e_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// buildOldNSQ builds a program of an earlier NSQ release. Each directory in testdata/oldnsq is a module that pins one.
func buildOldNSQ(t *testing.T, version, name string) string {
	t.Helper()
	p := lab.NSQCommand(name)
	p.Name, p.Module = version+"/"+name, "test/e2e/testdata/oldnsq/"+version
	return lab.MustBuild(t, p)
}

func TestMigrateAndDrainWithOlderNSQ(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"1.2.0", "1.2.1"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			oldNSQD, oldNSQLookupd := buildOldNSQ(t, version, "nsqd"), buildOldNSQ(t, version, "nsqlookupd")
			w := newWorld(t)
			old, err := lab.NewNSQLookupd(w.Group, lab.NSQLookupdConfig{Name: "old", Path: oldNSQLookupd, Dir: w.dir})
			must(t, err)
			w.start(old)
			oldHTTP := old.HTTPAddress
			n := w.startNSQD(supervisor.NSQDConfig{Name: "nsqd", Path: oldNSQD, Lookupds: []string{old.TCPAddress}})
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
