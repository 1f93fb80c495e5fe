package scenario

import (
	"fmt"
	"strconv"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
)

// reconnectTimeout covers the two PING intervals that nsqd needs to reconnect to a restarted server.
const reconnectTimeout = 35 * time.Second

// Failures returns the scenarios behind docs/availability.md.
func Failures() []Scenario {
	return []Scenario{
		{Name: "none, idle", Exclusive: true, run: idle},
		{Name: "an nsqd with 2,000 channels starts", Exclusive: true, run: startOnFastDisks},
		{Name: "the same, each fsync 5 ms slower", Exclusive: true, run: startOnSlowDisks},
		{Name: "the same, its HTTP port is blocked", Exclusive: true, run: startWithBlockedPort},
		{Name: "an nsqd with 20,000 channels starts", Exclusive: true, run: func(w *world) {
			largeNSQDStarts(w, target.LookupdConfig{}, 2000)
		}},
		{Name: "the leader is killed", Exclusive: true, run: func(w *world) { leaderFails(w, syscall.SIGKILL) }},
		{Name: "the leader freezes", Exclusive: true, run: func(w *world) { leaderFails(w, syscall.SIGSTOP) }},
		{Name: "1 of 3 servers is down", run: minorityDown},
		{Name: "all servers restart", run: allRestart},
		{Name: "2 of 3 servers are down", run: majorityDown},
		{Name: "2 of 3 are down, a channel is created", run: channelCreatedDuringOutage},
		{Name: "2 of 3 are down, the third restarts", run: survivorRestarts},
		{Name: "1 of 2 servers is down", run: oneOfTwoDown},
		{Name: "a consumer's only server is cut off from the others", run: serverIsolated},
		{Name: "all disks have 100 MiB free", run: disksLow},
		{Name: "all disks are full", run: disksFull},
		{Name: "all disks hang", run: disksHang},
		{Name: "a topic in use is deleted on one server", run: deletedOnOneServer},
		{Name: "an nsqd is retired, then all servers restart", run: retiredNames},
	}
}

func idle(w *world) {
	const duration = 5 * time.Second
	w.startInstallation(target.LookupdConfig{})
	before := w.servers.Usage()
	w.sleep(duration)
	w.report("CPU of all servers, share of a core", "%.1f %%", 100*float64(w.servers.Usage()-before)/float64(duration))
}

func leaderFails(w *world, signal syscall.Signal) {
	w.startServers(target.LookupdConfig{})
	probes := load.NewProbes(w.ctx)
	defer probes.Stop()
	probes.Register(w.survivor.V1, 10*time.Millisecond)
	probes.Lookup(w.survivor.HTTP, 10*time.Millisecond)
	w.must(probes.Wait(time.Now().Add(time.Second)))
	w.must(w.servers.Nodes[0].Signal(signal))
	w.must(probes.Wait(time.Now().Add(time.Second)))
	outage := probes.Stop()
	w.report("longest wait at another server", "%d ms", outage.Gap.Milliseconds())
	w.reportCount("requests that it refuses", outage.Refused)
}

func minorityDown(w *world) {
	d := w.startInstallation(target.LookupdConfig{})
	other := w.launchNSQD(map[string][]string{"t": {"a"}})
	other.awaitRegistration()
	w.must(w.servers.Nodes[1].Kill())
	w.sleep(detectionTime)
	other.post("/topic/delete?topic=t", "")
	w.reportDelay("lookups omit an nsqd that deleted the topic after", effectTimeout, other.unlisted)
	w.measureStoppedNSQD(d)
}

func allRestart(w *world) {
	d := w.startInstallation(target.LookupdConfig{})
	w.restartAll()
	other := w.startNSQD()
	other.publish("t", "m")
	w.measureLoss(other, "b")
	w.reportDelay("lookups then return the running nsqd after", reconnectTimeout, func() bool {
		listed, _ := d.listed("t")
		return listed
	})
}

func majorityDown(w *world) {
	d := w.startInstallation(target.LookupdConfig{})
	c := w.connectConsumer(d, "a")
	w.killOthers()
	d.publish("t", "m")
	w.reportDelay("a connected consumer gets messages after", effectTimeout, received(c, "m"))
	w.measureNewConsumer(d)
	w.measureNewNSQD(c)
	w.reportDelay("the first publish to a new topic takes", effectTimeout, func() bool {
		d.publish("new", "m")
		return true
	})
	w.measureStoppedNSQD(d)
	w.reportCount("HTTP status of deleting a channel", w.post(w.survivor.HTTP, "/channel/delete?topic=t&channel=b", ""))
}

func channelCreatedDuringOutage(w *world) {
	d, other := w.startInstallation(target.LookupdConfig{}), w.startNSQD()
	w.killOthers()
	w.measureNewChannel(d, other)
}

func survivorRestarts(w *world) {
	d := w.startInstallation(target.LookupdConfig{})
	w.killOthers()
	w.must(w.survivor.Stop(setupTimeout))
	w.must(w.survivor.Start())
	w.sleep(detectionTime)
	d.createChannels(3) // These registrations make nsqd reconnect now instead of at a later PING.
	w.measureNewConsumer(d)
}

func oneOfTwoDown(w *world) {
	d := w.startInstallation(target.LookupdConfig{Peers: 2})
	w.killOthers()
	w.measureNewConsumer(d)
}

func serverIsolated(w *world) {
	d := w.startInstallation(target.LookupdConfig{Network: w.network})
	if w.survivor.Host != nil {
		w.must(w.survivor.Host.Unplug(lab.Peers))
	}
	w.sleep(detectionTime)
	w.measureNewConsumer(d, w.survivor.HTTP)
}

func disksLow(w *world) {
	d, other := w.startInstallation(target.LookupdConfig{Configure: w.useSmallDisk}), w.startNSQD()
	w.shrinkDisks(100 << 20)
	w.measureNewChannel(d, other)
}

func disksFull(w *world) {
	d := w.startInstallation(target.LookupdConfig{Configure: w.useSmallDisk})
	c := w.connectConsumer(d, "a")
	w.shrinkDisks(0)
	// lookupd accepts ephemeral names on a full disk, so these use up the space that its log has already allocated.
	for range 200 {
		d.post("/channel/create?topic=t&channel=e%23ephemeral", "")
		w.sleep(20 * time.Millisecond)
		d.post("/channel/delete?topic=t&channel=e%23ephemeral", "")
		w.sleep(20 * time.Millisecond)
	}
	w.sleep(detectionTime)
	w.measureNewNSQD(c)
	w.reportExits()
}

func disksHang(w *world) {
	const hang = 20 * time.Second
	d := w.startInstallation(target.LookupdConfig{})
	for _, n := range w.servers.Nodes {
		w.spawn("strace", append(w.straceArgs(n.Name(), hang, "1+"), "-p", strconv.Itoa(n.PID()))...)
	}
	w.sleep(time.Second)
	d.createChannels(1)
	w.sleep(2 * hang) // strace keeps an exiting process alive until its sync has returned.
	w.reportExits()
}

func deletedOnOneServer(w *world) {
	d := w.startInstallation(target.LookupdConfig{})
	w.post(w.survivor.HTTP, "/topic/delete?topic=t", "")
	w.measureNewConsumer(d)
}

func retiredNames(w *world) {
	w.must(w.startInstallation(target.LookupdConfig{}).Stop(setupTimeout))
	w.restartAll()
	d := w.startNSQD()
	d.publish("t", "m")
	created := "no"
	if d.hasChannel("t", "b") {
		created = "yes"
	}
	w.report("a new nsqd creates and fills the abandoned channels", "%s", created)
}

func (w *world) restartAll() {
	for _, n := range w.servers.Nodes {
		w.must(n.Kill())
	}
	w.revive()
	w.must(w.servers.WaitReady(w.ctx))
}

func (d *nsqd) createChannels(n int) {
	for i := range n {
		d.post(fmt.Sprint("/channel/create?topic=t&channel=extra", i), "")
	}
}

func (w *world) measureNewConsumer(d *nsqd, servers ...string) {
	d.publish("t", "backlog")
	c := w.startConsumer("t", "b", servers...)
	w.reportDelay("a new consumer gets messages after", effectTimeout, received(c, "backlog"))
}

func (w *world) measureNewNSQD(c *lab.Consumer) {
	w.startNSQD().publish("t", "new nsqd")
	w.reportDelay("a new nsqd's messages arrive after", effectTimeout, received(c, "new nsqd"))
}

func (w *world) measureStoppedNSQD(d *nsqd) {
	w.must(d.Stop(setupTimeout))
	w.reportDelay("lookups omit a stopped nsqd after", effectTimeout, d.unlisted)
}

// measureNewChannel creates a channel on d and then publishes to other, which does not have the topic yet.
func (w *world) measureNewChannel(d, other *nsqd) {
	d.post("/channel/create?topic=t&channel=new", "")
	w.sleep(time.Second)
	other.publish("t", "m")
	w.revive()
	w.measureLoss(other, "new")
}

// measureLoss counts the messages of batch "m" that a channel never gets if its consumer is the second to connect.
func (w *world) measureLoss(d *nsqd, channel string) {
	w.connectConsumer(d, "a")
	c := w.connectConsumer(d, channel)
	w.poll(2*time.Second, received(c, "m"))
	w.reportCount("of another nsqd's first 100 messages, a channel loses", batchSize-c.Count("m"))
}
