package e2e_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// TestHostsThatCallThemselvesLoopback: the command of lookupd -h on three hosts of stock
// Debian, whose /etc/hosts says "127.0.1.1 host". One of them has no name at all at first.
func TestHostsThatCallThemselvesLoopback(t *testing.T) {
	t.Parallel()
	inOwnNetwork(t, func(t *testing.T, n *network) {
		w := newWorld(t)
		hosts := []*lab.Host{n.host("a"), n.host("b"), n.host("c")}
		table := func(h *lab.Host) string { return filepath.Join(w.dir, "hosts-"+h.Name) }
		c := &supervisor.Cluster{}
		for _, h := range hosts {
			lines := "127.0.0.1 localhost\n"
			for _, other := range hosts {
				if other != h {
					lines += other.Client + " " + other.Name + "\n"
				}
			}
			if h.Name != "c" {
				lines += "127.0.1.1 " + h.Name + "\n"
			}
			must(t, os.WriteFile(table(h), []byte(lines), 0o644))
			c.Peers = append(c.Peers, w.NewPeer(supervisor.PeerConfig{
				Name: h.Name, Path: binaries.lookupd, Dir: w.dir, Host: h.Client, Expect: 3, Join: []string{"a", "b", "c"},
				Ports: supervisor.PeerPorts{TCP: 4160, HTTP: 4161, Peer: 4162, Gossip: 4163},
				Wrap:  append(h.Wrap(), "unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, table(h)),
				Args:  []string{"-insecure", "-broadcast-address=" + h.Name, "-peer-address=0.0.0.0:4162", "-gossip-address=0.0.0.0:4163"},
			}))
		}
		for _, p := range c.Peers {
			must(t, p.Start())
		}
		for p, want := range map[*supervisor.Peer]string{c.Peers[0]: "found 2 of 3 expected peers: a, b; c: ", c.Peers[2]: "no address to advertise to other peers yet"} {
			eventually(t, func(ctx context.Context) error {
				s, err := status(ctx, p)
				if err == nil && !strings.Contains(s.Sentence, want) {
					err = fmt.Errorf("%s says %q, want %q", p.Name(), s.Sentence, want)
				}
				return err
			})
		}
		file, err := os.OpenFile(table(hosts[2]), os.O_APPEND|os.O_WRONLY, 0)
		must(t, err)
		_, err = file.WriteString("127.0.1.1 c\n")
		must(t, err)
		must(t, file.Close())
		must(t, c.WaitReady(within(t, patience)))
		for i, p := range c.Peers {
			eventually(t, func(ctx context.Context) error {
				return says(ctx, p, "/metrics", http.StatusOK, `lookupd_gossip_members{state="alive"} 3`)
			})
			log, err := os.ReadFile(p.LogPath())
			must(t, err)
			if want := "advertised=" + hosts[i].Client + ":4163"; !strings.Contains(string(log), want) {
				t.Errorf("%s does not log %s", p.Name(), want)
			}
		}
	})
}

// TestLookupctlTriesEachAddressOfName: a hosts file has one name for two peers, and the first has no quorum.
func TestLookupctlTriesEachAddressOfName(t *testing.T) {
	t.Parallel()
	inOwnNetwork(t, func(t *testing.T, _ *network) {
		for ip, status := range map[string]int{"127.0.0.1": http.StatusServiceUnavailable, "127.0.0.2": http.StatusOK} {
			listener, err := net.Listen("tcp", ip+":4161")
			must(t, err)
			respond := func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(status)
				_, _ = fmt.Fprint(w, `{"channels":["archive"]}`)
			}
			server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(respond)}}
			server.Start()
			defer server.Close()
		}
		table := filepath.Join(t.TempDir(), "hosts")
		must(t, os.WriteFile(table, []byte("127.0.0.1 lookupd\n127.0.0.2 lookupd\n"), 0o644))
		cmd := exec.CommandContext(within(t, patience),
			"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, table,
			lookupctlPath(t), "-a", "lookupd", "--timeout", patience.String(), "channels", "orders", "-o", "name")
		cmd.Env = append(os.Environ(), "NO_PROXY=lookupd")
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != "archive\n" {
			t.Errorf("%v: %s", err, out)
		}
	})
}
