// Command discovery measures push discovery with real nsqds, peers and consumers.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

const help = `discovery latency  measures how soon consumers find a new nsqd, while peers are well, killed, or take turns to lead
discovery faults   measures the same while one peer hangs, and after an nsqd's restart while one is down
discovery publish  publishes through nsqds and peers that are restarted, frozen, drained and killed, and looks for what is lost
-help after either lists its flags.
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	verbs := map[string]func(context.Context, []string) error{"latency": latency, "faults": faults, "publish": publish}
	if len(os.Args) < 2 || verbs[os.Args[1]] == nil {
		fmt.Fprint(os.Stderr, help)
		os.Exit(2)
	}
	err := verbs[os.Args[1]](ctx, os.Args[2:])
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "discovery:", err)
		os.Exit(1)
	}
}

// patience bounds every wait: far beyond what a loaded machine needs.
const patience = time.Minute

// world is three peers, and nsqds.
type world struct {
	*supervisor.Group
	dir, nsqd string
	peers     *supervisor.Cluster
}

func newWorld(ctx context.Context) (w *world, err error) {
	root, err := exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return nil, fmt.Errorf("find the repository: %w", err)
	}
	dir, err := os.MkdirTemp("", "lookupd-discovery-")
	if err != nil {
		return nil, err
	}
	w = &world{Group: supervisor.NewGroup(), dir: dir, nsqd: filepath.Join(dir, "bin", "nsqd")}
	defer func() {
		if err != nil {
			err = errors.Join(err, w.close())
		}
	}()
	top := strings.TrimSpace(string(root))
	lookupd := filepath.Join(dir, "bin", "lookupd")
	for path, from := range map[string][2]string{
		lookupd: {top, "./cmd/lookupd"},
		w.nsqd:  {filepath.Join(top, "test"), "github.com/nsqio/nsq/apps/nsqd"},
	} {
		build := exec.CommandContext(ctx, "go", "build", "-o", path, from[1])
		build.Dir = from[0]
		if out, err := build.CombinedOutput(); err != nil {
			return w, fmt.Errorf("%v: %w\n%s", build.Args, err, out)
		}
	}
	if w.peers, err = lab.NewCluster(w.Group, lab.ClusterConfig{Lookupd: lookupd, Dir: dir, Peers: 3}); err != nil {
		return w, err
	}
	return w, lab.StartCluster(ctx, w.peers)
}

func (w *world) close() error {
	return errors.Join(w.KillAll(), os.RemoveAll(w.dir))
}

// nsqd is a running nsqd.
type nsqd struct {
	*supervisor.Process
	tcp, http string
}

// startNSQD starts a new nsqd that is connected to all peers.
func (w *world) startNSQD(ctx context.Context, name string) (*nsqd, error) {
	cfg := supervisor.NSQDConfig{Name: name, Path: w.nsqd, Dir: w.dir, Lookupds: w.peers.TCPAddresses()}
	p, err := lab.StartNSQD(ctx, w.Group, &cfg)
	return &nsqd{Process: p, tcp: supervisor.Address(cfg.Ports.TCP), http: supervisor.Address(cfg.Ports.HTTP)}, err
}

// send makes a request that must succeed.
func send(ctx context.Context, method, url, body string) error {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s", method, url, response.Status)
	}
	return nil
}

// killInTurn kills one peer after another, and starts it again, until ctx ends.
func (w *world) killInTurn(ctx context.Context) error {
	for i := 0; sleep(ctx, time.Second); i++ {
		peer := w.peers.Peers[i%len(w.peers.Peers)]
		if err := peer.Kill(); err != nil {
			return err
		}
		sleep(ctx, time.Second)
		if err := lab.Start(context.WithoutCancel(ctx), peer); err != nil {
			return err
		}
	}
	return nil
}

// transferEachSecond makes another peer the leader each second.
func (w *world) transferEachSecond(ctx context.Context) error {
	for sleep(ctx, time.Second) {
		_ = send(ctx, http.MethodPost, w.peers.Peers[0].URL("/v1/leader/transfer"), "") // the next second has another chance
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
