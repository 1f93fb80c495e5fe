package fault_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/fault"
	"github.com/lookupd/lookupd/test/proof/history"
	"github.com/lookupd/lookupd/test/proof/witness"
)

// patience bounds every wait of a test.
const patience = 60 * time.Second

// lookupd and lookupctl are the paths of the programs, which are built before any test runs.
var lookupd, lookupctl string

func TestMain(m *testing.M) {
	lab.ResetEnvironment()
	var err error
	lookupd, err = lab.Build(context.Background(), "", fault.WithClock(lab.Command("lookupd"), witness.Edits...))
	if err == nil {
		lookupctl, err = lab.Build(context.Background(), "", lab.Command("lookupctl"))
	}
	if err != nil {
		log.Fatal(err)
	}
	os.Exit(m.Run())
}

// notRun ends a test that this machine cannot run, and says so.
func notRun(t *testing.T, why string) {
	t.Helper()
	testutil.SkipMissing(t, why)
}

// world is a cluster with traffic.
type world struct {
	*fault.Target
	traffic sync.RWMutex // a request holds it for reading: to write is to wait for peace
}

const snapshots = "100,50,1s" // threshold, trailing logs, interval

// newWorld starts a cluster with all that faults need, and traffic.
func newWorld(t *testing.T, voters, nonVoters int, n *lab.Network) *world {
	t.Helper()
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	group, dir := lab.NewGroup(t)
	target, err := fault.NewTarget(group, fault.Plan{
		Lookupd: lookupd, Lookupctl: lookupctl, Dir: dir,
		Peers: voters, NonVoters: nonVoters, Network: n, Secure: true, Proxies: true, Clocks: true, TrailingLogs: 50,
		Env:  []string{witness.EnvSnapshots + "=" + snapshots},
		Rand: rand.New(rand.NewPCG(seed, 0)), Log: t.Logf,
	})
	if err != nil {
		t.Fatal(err)
	}
	target.Recorder = history.NewRecorder()
	w := &world{Target: target}
	stop, cancel := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		writers.Wait()
		if err := errors.Join(group.KillAll(), target.Close()); err != nil {
			t.Error(err)
		}
	})
	if err := lab.StartCluster(t.Context(), w.Cluster); err != nil {
		t.Fatal(err)
	}
	for _, p := range w.Cluster.Peers {
		for range 2 {
			writers.Go(func() { w.write(stop, p) })
		}
	}
	w.checkWhole(t)
	return w
}

// write makes and deletes topics until ctx ends; what becomes of that is no
// matter.
func (w *world) write(ctx context.Context, p *supervisor.Peer) {
	client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for i := 0; ctx.Err() == nil; i++ {
		w.traffic.RLock()
		verb := []string{"create", "delete"}[i%2]
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, fmt.Sprintf("http://%s/topic/%s?topic=of-%s", w.HTTPAddress(p), verb, p.Name()), nil)
		if err != nil {
			panic(err)
		}
		response, err := client.Do(request)
		if err == nil {
			_, _ = io.Copy(io.Discard, response.Body)
			response.Body.Close()
		}
		w.traffic.RUnlock()
		select {
		case <-ctx.Done():
		case <-time.After(5 * time.Millisecond): // the rate of the traffic
		}
	}
}

// checkWhole fails unless all peers run, are ready and come to the same state,
// and no rule of the network is left.
func (w *world) checkWhole(t *testing.T) {
	t.Helper()
	w.traffic.Lock()
	defer w.traffic.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	err := supervisor.Poll(ctx, func(ctx context.Context) error {
		states, err := lab.CompareStates(ctx, w.Cluster.Peers)
		if slices.ContainsFunc(states, func(s lab.State) bool { return s.Health != "healthy" }) {
			return fmt.Errorf("not all peers are healthy: %+v", states)
		}
		return err
	})
	if err != nil {
		t.Errorf("after the fault: %v", err)
	}
	for _, h := range w.Hosts {
		for _, list := range [][]string{{"iptables", "-S", "INPUT"}, {"tc", "qdisc", "show", "dev", "peers"}} {
			words := append(h.Wrap(), list...)
			out, err := exec.Command(words[0], words[1:]...).CombinedOutput()
			if err != nil || strings.Contains(string(out), "-A ") || strings.Contains(string(out), "tbf") {
				t.Errorf("left at %s: %s %v", h.Name, out, err)
			}
		}
	}
}
