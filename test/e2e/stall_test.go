package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// logPipe is where a peer's log goes: a pipe, as with journald, a container runtime or a
// log shipper. It has a reader, which reads nothing.
type logPipe struct {
	t      *testing.T
	path   string
	reader *os.File
}

func newLogPipe(t *testing.T) *logPipe {
	t.Helper()
	p := &logPipe{t: t, path: filepath.Join(t.TempDir(), "pipe")}
	must(t, syscall.Mkfifo(p.path, 0o600))
	var err error
	p.reader, err = os.OpenFile(p.path, os.O_RDWR, 0)
	must(t, err)
	t.Cleanup(p.end)
	return p
}

// wrap makes a peer log to the pipe.
func (p *logPipe) wrap() []string { return []string{"/bin/sh", "-c", `exec "$@" >"$0" 2>&1`, p.path} }

// fill leaves no room in the pipe.
func (p *logPipe) fill() {
	p.t.Helper()
	fd, err := syscall.Open(p.path, syscall.O_WRONLY|syscall.O_NONBLOCK, 0) // the peer's own end goes on to block
	must(p.t, err)
	defer syscall.Close(fd)
	for _, size := range []int{4096, 1} {
		for err = nil; err == nil; {
			_, err = syscall.Write(fd, []byte(strings.Repeat("\n", size)))
		}
		if !errors.Is(err, syscall.EAGAIN) {
			p.t.Fatal(err)
		}
	}
}

// end is that of the reader.
func (p *logPipe) end() { _ = p.reader.Close() }

// pipedCluster makes a cluster of three whose peers log to pipes, and starts none.
func pipedCluster(t *testing.T) (*supervisor.Cluster, map[string]*logPipe) {
	t.Helper()
	w, pipes := newWorld(t), map[string]*logPipe{}
	c, err := lab.NewCluster(w.Group, lab.ClusterConfig{
		Lookupd: binaries.lookupd, Dir: w.dir, Peers: 3, Args: []string{"-stop-timeout", patience.String()},
		Configure: func(p *supervisor.PeerConfig) error {
			pipes[p.Name] = newLogPipe(t)
			p.Wrap = pipes[p.Name].wrap()
			return nil
		},
	})
	must(t, err)
	return c, pipes
}

// change creates a topic through a peer.
func change(t *testing.T, p *supervisor.Peer, topic string) {
	t.Helper()
	mustPost(t, p.URL("/topic/create?topic="+topic))
}

// stops sends SIGTERM, which must end the peer in good order.
func stops(t *testing.T, p *supervisor.Peer) {
	t.Helper()
	if err := p.Stop(patience); err != nil {
		t.Error(err)
	}
	if code := p.ExitCode(); code != 0 {
		t.Errorf("%s: exit code %d", p.Name(), code)
	}
}

// Nobody reads any log, from the start on.
func TestClusterFormsWhileNobodyReadsItsLogs(t *testing.T) {
	t.Parallel()
	c, pipes := pipedCluster(t)
	for _, p := range c.Peers {
		pipes[p.Name()].fill()
		must(t, p.Start())
	}
	must(t, c.WaitReady(within(t, patience)))
	for _, p := range c.Peers {
		change(t, p, "through-"+p.Name())
	}
	for _, p := range c.Peers {
		stops(t, p)
	}
}

// The reader of the leader's log stalls or ends, and a follower restarts, which makes the leader log.
func TestLeaderOutlivesTheReaderOfItsLog(t *testing.T) {
	t.Parallel()
	for name, happens := range map[string]func(*logPipe){"stalls": (*logPipe).fill, "ends": (*logPipe).end} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, pipes := pipedCluster(t)
			for _, p := range c.Peers {
				must(t, p.Start())
			}
			must(t, c.WaitReady(within(t, patience)))
			lead := leader(t, c)
			others := without(c.Peers, lead)
			happens(pipes[lead.Name()])
			stops(t, others[0])
			change(t, others[1], "while-one-is-down")
			must(t, others[0].Start())
			must(t, c.WaitReady(within(t, patience)))
			change(t, others[0], "after-its-return")
			if !lead.Running() {
				t.Errorf("%s ended: exit code %d", lead.Name(), lead.ExitCode())
			}
			stops(t, lead)
		})
	}
}

// A leader whose registry hangs, as with a disk that does, keeps answering heartbeats. It
// leaves the others to another leader, says that it is stuck, and ends to be started again.
func TestHungLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	hangs := filepath.Join(t.TempDir(), "hangs-")
	c := w.clusterWith(lab.ClusterConfig{Lookupd: slowLookupd(t), Peers: 3, Env: []string{hangsEnv + "=" + hangs}})
	old := leader(t, c)
	others := without(c.Peers, old)
	must(t, os.WriteFile(fmt.Sprint(hangs, old.PID()), nil, 0o600))
	change(t, others[0], "while-it-hangs")
	eventually(t, func(ctx context.Context) error {
		return errors.Join(says(ctx, others[1], "/v1/status", http.StatusOK, "(stuck: "+old.Name()+")"),
			says(ctx, old, "/readyz", http.StatusServiceUnavailable, "this peer is stuck"),
			says(ctx, old, "/livez", http.StatusOK, "ok"))
	})
	select {
	case <-old.Exited():
	case <-time.After(patience):
		t.Fatal("it goes on")
	}
	if code := old.ExitCode(); code != 1 {
		t.Errorf("exit code %d", code)
	}
	must(t, old.Start())
	must(t, c.WaitReady(within(t, patience)))
	sameState(t, c)
}

// says returns nil if the peer's answer to GET path has that status and text.
func says(ctx context.Context, p *supervisor.Peer, path string, status int, text string) error {
	fetch := func(ctx context.Context, path string) (int, []byte, error) { return supervisor.Get(ctx, p.URL(path)) }
	if isForOperators(http.MethodGet, path) {
		fetch = p.Get
	}
	got, body, err := fetch(ctx, path)
	if err == nil && (got != status || !strings.Contains(string(body), text)) {
		err = fmt.Errorf("GET %s of %s: %d %s", path, p.Name(), got, body)
	}
	return err
}
