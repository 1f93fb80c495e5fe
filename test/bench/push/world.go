// Package push measures push discovery with real nsqds, peers and consumers.
package push

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// Config describes a measurement.
type Config struct {
	Lookupd, NSQD string // The paths of the programs.
	Dir           string // The parent of the data directory.
	Trials        int    // The number of new nsqds for each condition of Latency.
	Faults        int    // How often Faults injects each fault.
	Messages      int    // The number of messages of Publish.
	Quick         bool   // Quick makes Cost and Rate use a small fleet.
}

// patience bounds every wait: far beyond what a loaded machine needs.
const patience = time.Minute

// world is three peers, and nsqds.
type world struct {
	*supervisor.Group
	dir, nsqd string
	peers     *supervisor.Cluster
}

func newWorld(ctx context.Context, cfg Config) (*world, error) {
	dir, err := os.MkdirTemp(cfg.Dir, "discovery-")
	if err != nil {
		return nil, err
	}
	w := &world{Group: supervisor.NewGroup(), dir: dir, nsqd: cfg.NSQD}
	w.peers, err = lab.NewCluster(w.Group, lab.ClusterConfig{Lookupd: cfg.Lookupd, Dir: dir, Peers: 3})
	if err == nil {
		err = lab.StartCluster(ctx, w.peers)
	}
	if err != nil {
		return nil, errors.Join(err, w.close())
	}
	return w, nil
}

// milliseconds formats a duration for a table.
func milliseconds(d time.Duration) string { return d.Round(time.Millisecond).String() }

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
	d, err := lab.NewNSQD(w.Group, cfg)
	if err != nil {
		return nil, err
	}
	n := &nsqd{Process: d.Process, tcp: d.TCPAddress(), http: supervisor.Address(d.Ports.HTTP)}
	return n, lab.Start(ctx, n)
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
		// A failed transfer is retried in the next second.
		_, _ = lab.AdminRequest(ctx, http.MethodPost, w.peers.Peers[0].URL("/v1/leader/transfer"))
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
