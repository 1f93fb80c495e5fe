package scenario

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
)

// The topics of the gate. All their channels are durable.
var gateTopics = []string{"orders", "events", "live#ephemeral"}

// optionalFlags are the flags of lookupd that the gate must pass with and without. The schedule draws each of them.
var optionalFlags = []string{"-on-no-quorum=stale", repairFlag}

const repairFlag = "-repair-channels"

// repairTimeout is how long the gate waits for a repair.
const repairTimeout = 10 * time.Second

// failure is what goes wrong in one episode.
type failure struct {
	name   string
	inject func(*gate, episode)
}

// The first server is the leader when an episode starts.
var failures = []failure{
	{"no fault", func(*gate, episode) {}},
	{"the leader is killed", func(g *gate, _ episode) { g.kill(0) }},
	{"a follower is killed", func(g *gate, _ episode) { g.kill(1) }},
	{"a server is restarted", (*gate).restartServer},
	{"a server is frozen", (*gate).freeze},
	{"the quorum is lost", func(g *gate, e episode) { g.kill(e.server, (e.server+1)%3) }},
	{"all servers are killed and one returns", (*gate).killAll},
	{"the leader's disk stalls", (*gate).stallDisk},
	{"an nsqd restarts with its data", func(g *gate, _ episode) { g.stopResident() }},
	{"an nsqd restarts without its data", (*gate).wipeResident},
}

// episode is one fault and what happens while it lasts.
type episode struct {
	failure
	server      int    // The server that fails, if the fault does not say which.
	firstTopic  string // The topic of the publisher that waits for a starting nsqd.
	changeTopic string // Another topic, which gains a channel and loses its oldest one.
	// visitor is set if the new channel exists only on an nsqd that stops again before the fault ends.
	visitor bool
	// kind is that of the nsqds that start. The resident has the kind of the first episode.
	kind lab.Kind
}

// drawSchedule returns flags for lookupd and an episode for each fault. The same seed gives the same schedule.
func drawSchedule(seed uint64) (flags []string, episodes []episode) {
	r := rand.New(rand.NewPCG(seed, 0))
	for _, i := range r.Perm(len(failures)) {
		topics := r.Perm(len(gateTopics))
		e := episode{
			failure: failures[i], server: r.IntN(3),
			firstTopic: gateTopics[topics[0]], changeTopic: gateTopics[topics[1]],
		}
		// nsqd does not store ephemeral topics, so a visitor cannot bring one.
		e.visitor = r.IntN(2) == 0 && !strings.HasSuffix(e.changeTopic, "#ephemeral")
		episodes = append(episodes, e)
	}
	kinds := lab.Kinds()
	for i, n := range r.Perm(len(episodes)) {
		episodes[i].kind = kinds[n%len(kinds)]
	}
	// The flags come last, so that a new one does not change the episodes of a seed.
	for _, flag := range optionalFlags {
		if r.IntN(2) == 0 {
			flags = append(flags, flag)
		}
	}
	return flags, episodes
}

// Gate returns the scenarios that check whether every channel gets every message in an ordinary fleet. Job.Seed selects
// the schedule of the faults.
func Gate() []Scenario {
	return []Scenario{
		{Name: "faults", run: runGate},
		{Name: "waiting publishers", run: fewStarts},
		{Name: "new and deleted channels", run: func(w *world) { channelsSpread(w, repairTimeout) }},
	}
}

// gate runs the episodes. Its oracle judges them.
type gate struct {
	*world
	oracle   *oracle
	resident *nsqd          // The nsqd that has every topic and outlives the episodes.
	repairs  []func() error // These end the current fault.
	names    int            // How many names have been generated.
}

func runGate(w *world) {
	flags, episodes := drawSchedule(w.job.Seed)
	w.startOrdinaryFleet(flags...)
	if w.job.System != NSQLookupd {
		fmt.Fprintf(os.Stderr, "%s: flags %v\n", w.job.System, flags)
	}
	g := &gate{world: w, oracle: newOracle(w)}
	g.oracle.repairing = w.job.System != NSQLookupd && slices.Contains(flags, repairFlag)
	g.resident = g.newFleetNSQD(episodes[0].kind, nil)
	g.start(g.resident, gateTopics[0])
	for _, topic := range gateTopics {
		g.resident.post("/topic/create?topic="+url.QueryEscape(topic), "")
		for range 3 {
			g.createChannel(topic)
		}
	}
	g.heal()
	for _, e := range episodes {
		start := time.Now()
		g.oracle.episode = fmt.Sprintf("%s (%s)", e.name, e.kind)
		g.run(e)
		fmt.Fprintf(os.Stderr, "%s: %s: %.1f s\n", w.job.System, g.oracle.episode, time.Since(start).Seconds())
	}
	g.oracle.report()
}

func (g *gate) run(e episode) {
	start := time.Now()
	e.inject(g, e)
	g.oracle.checkServers()
	d := g.resident
	if d.Running() {
		d = g.newFleetNSQD(e.kind, nil)
	}
	g.start(d, e.firstTopic)
	causes := g.oracle.explainLosses(d, e.firstTopic)

	var visitorChannels []channel
	if d != g.resident {
		g.deleteChannel(e.changeTopic, start)
		if e.visitor {
			visitorChannels = append(visitorChannels, g.visit(e.kind, e.changeTopic))
		} else {
			g.createChannel(e.changeTopic)
		}
	}
	g.oracle.checkServers()
	for _, topic := range gateTopics {
		if topic != e.firstTopic {
			d.publish(topic, "m")
			maps.Copy(causes, g.oracle.explainLosses(d, topic))
		}
	}
	g.oracle.checkDeletions(d)

	g.heal()
	for _, topic := range gateTopics {
		g.await("a lookup returns the nsqd for "+topic, func() bool { return d.listedAnywhere(url.QueryEscape(topic)) })
	}
	g.awaitRepairs(d, causes)
	// Consumers create what they subscribe to, which would hide a forgotten channel. So they come last.
	g.oracle.checkDelivery(d, causes)
	if d != g.resident {
		g.must(d.Stop(setupTimeout))
	}
	// A consumer subscribes on every nsqd of its topic.
	for _, c := range visitorChannels {
		g.register(c)
	}
	g.reconnectResident()
	g.oracle.checkServers()
}

// awaitRepairs gives lookupd the time to create the channels that it owes an nsqd. A fault can delay that until after
// lookups have returned the nsqd. checkDelivery reports a channel that does not appear.
func (g *gate) awaitRepairs(d *nsqd, causes map[channel]finding) {
	deadline := time.Now().Add(repairTimeout)
	for _, c := range g.oracle.channels {
		for causes[c] == lostUnrepaired && !d.hasChannel(c.topic, c.name) && time.Now().Before(deadline) {
			g.sleep(20 * time.Millisecond)
		}
	}
}

// start starts an nsqd. If topic is set, a publisher is already waiting for it.
func (g *gate) start(d *nsqd, topic string) {
	d.start()
	if topic != "" {
		d.publish(topic, "m")
	}
	d.awaitGreeting()
	g.oracle.checkGreeting(d)
}

func (g *gate) newChannel(topic string) channel {
	g.names++
	return channel{topic, fmt.Sprint("c", g.names)}
}

// register creates a channel on the resident and waits until the resident has begun to send it to the servers.
func (g *gate) register(c channel) {
	start := time.Now()
	g.resident.post("/channel/create?"+c.query(), "")
	g.await("nsqd registers "+c.String(), func() bool { return g.resident.log().sent(c, start) })
}

// flush waits until the resident's earlier commands are over. It returns the channel that it has used as a marker.
func (g *gate) flush() channel {
	marker := g.newChannel(gateTopics[0])
	marker.name += "#ephemeral"
	g.register(marker)
	return marker
}

// reconnectResident makes the resident connect to every server now instead of at a later PING.
func (g *gate) reconnectResident() {
	g.await("the resident is connected to all servers", func() bool {
		marker := g.flush()
		g.flush()
		return !slices.ContainsFunc(g.servers.V1(), func(server string) bool {
			return !g.resident.log().acknowledged(server, marker, time.Time{})
		})
	})
}

func (g *gate) createChannel(topic string) {
	c := g.newChannel(topic)
	g.register(c)
	g.flush()
	g.oracle.channels = append(g.oracle.channels, c)
}

// visit starts an nsqd that has a new channel, and stops it again.
func (g *gate) visit(kind lab.Kind, topic string) channel {
	c := g.newChannel(topic)
	d := g.newFleetNSQD(kind, map[string][]string{topic: {c.name}})
	g.start(d, "")
	g.must(d.Stop(setupTimeout))
	g.oracle.channels = append(g.oracle.channels, c)
	return c
}

// deleteChannel deletes a topic's oldest channel as nsqadmin does: on every server, and then on the nsqds.
func (g *gate) deleteChannel(topic string, episodeStart time.Time) {
	c := g.oracle.channelsOf(topic)[0]
	var acknowledged []*target.Node
	for _, n := range g.oracle.responsive() {
		if g.post(n.HTTP, "/channel/delete?"+c.query(), "") == http.StatusOK {
			acknowledged = append(acknowledged, n)
		}
	}
	g.resident.post("/channel/delete?"+c.query(), "")
	g.flush()
	// If the resident has reconnected between the two steps, it has rightly registered the channel again.
	if g.resident.log().sent(c, episodeStart) {
		acknowledged = nil
	}
	g.oracle.noteDeletion(c, acknowledged)
}

// heal ends the current fault, and keeps checking the servers until all are up to date.
func (g *gate) heal() {
	for _, repair := range g.repairs {
		g.must(repair())
	}
	g.repairs = nil
	g.await("all servers have recovered", func() bool {
		g.oracle.checkServers()
		return g.oracle.catchUp()
	})
	g.must(g.servers.WaitReady(g.ctx))
}

func (g *gate) kill(servers ...int) {
	for _, i := range servers {
		n := g.servers.Nodes[i]
		g.must(n.Kill())
		g.repairs = append(g.repairs, func() error { return g.startServer(n) })
	}
}

// startServer waits only until the server listens, because it may not have a quorum.
func (g *gate) startServer(n *target.Node) error {
	g.oracle.started[n] = time.Now()
	err := n.Start()
	if err == nil {
		g.await(n.Name()+" listens", func() bool {
			_, _, err := supervisor.Get(g.ctx, "http://"+n.HTTP+"/ping")
			return err == nil
		})
	}
	return err
}

func (g *gate) restartServer(e episode) {
	n := g.servers.Nodes[e.server]
	g.must(n.Stop(setupTimeout))
	g.must(g.startServer(n))
}

func (g *gate) killAll(e episode) {
	g.kill((e.server+1)%3, (e.server+2)%3)
	n := g.servers.Nodes[e.server]
	g.must(n.Kill())
	g.must(g.startServer(n))
}

func (g *gate) freeze(e episode) {
	const duration = 7 * time.Second // The leader closes the sessions of the peer in this time.
	n, end := g.servers.Nodes[e.server], time.Now().Add(duration)
	g.must(n.Signal(syscall.SIGSTOP))
	g.oracle.frozen = n
	g.repairs = append(g.repairs, func() error {
		g.sleep(time.Until(end))
		g.oracle.frozen = nil
		return n.Signal(syscall.SIGCONT)
	})
}

// stallDisk keeps the leader from committing, so that an nsqd that waits for commits shows in its log.
func (g *gate) stallDisk(episode) {
	n := g.servers.Nodes[0]
	strace := g.spawn("strace", append(g.straceArgs(n.Name(), 3*time.Second, "1+"), "-p", strconv.Itoa(n.PID()))...)
	g.await("strace is attached", func() bool {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
		g.must(err)
		return !strings.Contains(string(status), "TracerPid:\t0\n")
	})
	g.repairs = append(g.repairs, func() error { return strace.Stop(setupTimeout) })
}

// stopResident stops the only nsqd. Even with its data it will come back without the ephemeral topic.
func (g *gate) stopResident() {
	g.must(g.resident.Stop(setupTimeout))
	g.await("no server lists the stopped nsqd", func() bool { return !g.resident.listedAnywhere(gateTopics[0]) })
}

func (g *gate) wipeResident(episode) {
	g.stopResident()
	g.must(os.RemoveAll(g.resident.Data))
	g.must(os.Mkdir(g.resident.Data, 0o700))
}
