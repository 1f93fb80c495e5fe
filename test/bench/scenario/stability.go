package scenario

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/fault"
)

// Elections is the effect of a disturbance that counts new Raft terms. No leader can change without one.
const Elections = "elections"

// Disturbances returns the scenarios in which a lookupd cluster should keep its leader.
func Disturbances() []Scenario {
	return []Scenario{
		{Name: "CPU starvation", run: starveCPU},
		{Name: "0.7 s disk stalls", run: stallDisks},
		{Name: "a flapping link to one follower", run: flapLink},
		{Name: "50 ms of latency each way between peers", run: delayPeers},
	}
}

func starveCPU(w *world) {
	w.countElections(target.LookupdConfig{}, func() string {
		for range w.job.BusyLoops {
			w.spawn("sh", "-c", "while :; do :; done")
		}
		w.sleep(w.job.Duration)
		averages, err := os.ReadFile("/proc/loadavg")
		w.must(err)
		return fmt.Sprintf("%d busy loops, 5-minute load average %s", w.job.BusyLoops, bytes.Fields(averages)[1])
	})
}

func stallDisks(w *world) {
	w.countElections(target.LookupdConfig{Configure: w.delaySyncs(700*time.Millisecond, "100+300")}, func() string {
		w.sleep(w.job.Duration)
		var stalls []int
		for _, n := range w.servers.Nodes {
			log, err := os.ReadFile(w.straceLog(n.Name()))
			w.must(err)
			stalls = append(stalls, bytes.Count(log, []byte("DELAYED")))
		}
		return fmt.Sprintf("%d stalls on the leader, %d on followers", stalls[0], stalls[1]+stalls[2])
	})
}

// flapLink cuts the link between the leader and one follower for 0.1 to 3 s at a time. It alternates between dropping
// packets and resetting connections.
func flapLink(w *world) {
	w.countElections(target.LookupdConfig{Network: w.network}, func() string {
		leader, follower := w.servers.Nodes[0].Host, w.servers.Nodes[2].Host
		cuts, packets := 0, 0
		for start := time.Now(); time.Since(start) < w.job.Duration; cuts++ {
			how := []lab.How{lab.Drop, lab.Reject}[cuts%2]
			rule, errOut := w.network.Block(leader, follower, how)
			_, errIn := w.network.Block(follower, leader, how)
			w.must(errors.Join(errOut, errIn))
			w.sleep(100*time.Millisecond + rand.N(2900*time.Millisecond))
			n, err := rule.Packets()
			w.must(errors.Join(err, w.network.Heal()))
			packets += n
			w.sleep(100*time.Millisecond + rand.N(2900*time.Millisecond))
		}
		return fmt.Sprintf("%d cuts, %d packets blocked", cuts, packets)
	})
}

// delayPeers uses proxies because not every kernel has netem. They delay neither gossip nor TCP handshakes.
func delayPeers(w *world) {
	w.countElections(target.LookupdConfig{Proxies: true}, func() string {
		for _, n := range w.servers.Nodes {
			n.Proxy.Delay(fault.Requests, 50*time.Millisecond, 0)
			n.Proxy.Delay(fault.Replies, 50*time.Millisecond, 0)
		}
		w.sleep(w.job.Duration)
		var delayed int64
		for _, n := range w.servers.Nodes {
			delayed += n.Proxy.Touched(fault.Requests) + n.Proxy.Touched(fault.Replies)
		}
		return fmt.Sprintf("%d kB delayed", delayed/1000)
	})
}

// countElections runs disturb, which returns evidence that it took effect, while clients use the leader and the first
// follower of a cluster with peer TLS.
func (w *world) countElections(cfg target.LookupdConfig, disturb func() string) {
	cfg.TLS = true
	w.startServers(cfg)
	probes := load.NewProbes(w.ctx)
	defer probes.Stop()
	for _, n := range w.servers.Nodes[:2] {
		probes.Register(n.V1, 100*time.Millisecond)
		probes.Lookup(n.HTTP, 100*time.Millisecond)
	}
	w.must(probes.Wait(time.Now()))
	before := w.highestTerm()
	evidence := disturb()
	outage := probes.Stop()
	elections := w.highestTerm() - before
	w.reportCount(Elections, elections)
	w.report("refused requests", "%d of %d", outage.Refused, outage.Requests)
	w.report("longest gap", "%d ms", outage.Gap.Milliseconds())
	w.report("injected", "%s", evidence)
	if elections > 0 {
		w.printLeadershipLogs()
	}
}

func (w *world) highestTerm() (highest int) {
	for _, n := range w.servers.Nodes {
		term, err := n.Metric(w.ctx, "lookupd_raft_term")
		w.must(err)
		highest = max(highest, int(term))
	}
	return highest
}

// printLeadershipLogs prints the log lines that explain an election, since the logs are deleted with the scenario.
func (w *world) printLeadershipLogs() {
	for _, n := range w.servers.Nodes {
		log, err := os.ReadFile(n.LogPath())
		w.must(err)
		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, "leader") {
				fmt.Fprintf(os.Stderr, "%s: %s: %s", w.job.Scenario, n.Name(), line)
			}
		}
	}
}
