package model_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

var channels = []string{"", "a", "a", "b", "x#ephemeral"}

// script decides what happens in a world. Only its own goroutine uses rng.
type script struct {
	*world
	rng    *rand.Rand
	topics []string // There are few names, so that actions collide.
	// calmAt is when the last fault and the last action of a user will have ended.
	calmAt time.Duration
}

func newScript(w *world) *script { return &script{world: w, rng: rand.New(rand.NewPCG(w.seed, 0))} }

func pick[T any](s *script, from ...T) T { return from[s.rng.IntN(len(from))] }

func (s *script) chance(oneIn int) bool { return s.rng.IntN(oneIn) == 0 }

// upTo returns a duration below one of the limits.
func (s *script) upTo(limits ...time.Duration) time.Duration {
	return time.Duration(s.rng.Int64N(int64(pick(s, limits...))))
}

func (s *script) name() registry.Name {
	return registry.Name{Topic: pick(s, s.topics...), Channel: pick(s, channels...)}
}

func (s *script) run() {
	s.setUp()
	// Each history has its own mix of actions and its own pace. An even mix would rarely repeat an action often enough
	// to reach the states behind it.
	actions := []func(){s.create}
	for range 3 + s.rng.IntN(6) {
		actions = append(actions, pick(s,
			s.create, s.consume, s.deleteOnNSQD, s.adminDelete, s.adminDelete, s.tombstone,
			s.restartNSQD, s.restartNSQD, s.restartPeer, s.isolatePeer, s.isolatePeer, s.disturbLink, s.disturbCluster,
			s.startEagerly, s.startEagerly, s.togglePause, s.createInLookupd, s.createInLookupd, s.blockHTTP,
			s.deleteOnNSQD, s.shutDownNSQD, s.delayRegister, s.drain, s.deleteRequiredChannel,
			s.cloneNSQD, s.reconnectNSQD,
		))
	}
	if s.repairMode == repairDefault || s.repairMode == repairMixed && s.oneIn(2, "publishers") {
		actions = append(actions, s.startEagerly, s.publishFirst)
	}
	pace := pick(s, time.Second, 5*time.Second, 10*time.Second, 25*time.Second)
	for range 10 + s.rng.IntN(20) {
		pick(s, actions...)()
		s.sleep(s.upTo(20*time.Millisecond, pace/10, pace/2, pace))
		s.probe(pick(s, s.topics...))
		if s.failure != nil {
			return
		}
	}
	s.oracle.checkState()
	s.converge()

	index := s.index()
	s.sleep(pingInterval + time.Second)
	s.oracle.checked(ruleIdle)
	if s.index() != index {
		s.oracle.violated(ruleIdle, "%d entries were written while nothing changed", s.index()-index)
	}

	for _, n := range s.nsqds {
		n.stop(false)
	}
	s.sleep(settleTime)
	s.oracle.checkConverged()
	s.probe(slices.Compact(slices.Clone(s.topics))...)
	s.oracle.checkState()
}

func (s *script) setUp() {
	s.waitMode = pick(s, session.WaitAuto, session.WaitAuto, session.WaitAuto, session.WaitAlways, session.WaitNever)
	s.topics = pick(s, []string{"t"}, []string{"t", "u"}, []string{"t", "t", "e#ephemeral"}, []string{"e#ephemeral"})
	s.repairMode = pick(s, repairOff, repairOn, repairOn, repairMixed)
	hasDefaults := s.oneIn(4, "defaults") || s.repairMode == repairOff && s.oneIn(2, "not off")
	if hasDefaults {
		s.waitMode, s.repairMode = session.WaitAuto, repairDefault
	}
	s.notef("-wait-for-commit=%s, channel repair is %s", s.waitMode, s.repairMode)
	s.addPeers()
	balanced := s.chance(4)
	for range 2 + s.rng.IntN(2) {
		n := s.addNSQD()
		n.httpBlocks, n.channelsBlocked, n.legacy, n.balanced = pick(s, 0, 0, 0, 1), s.chance(6), s.chance(4), balanced
		n.isRecognized = hasDefaults || s.oneIn(2, "recognized")
		n.hasNoMemoryQueue = s.oneIn(5, "queue of "+n.host)
		if !balanced && s.oneIn(3, "skew of "+n.host) {
			n.clockOffset = s.between(-time.Hour, time.Hour, "clock of "+n.host)
		}
		for _, i := range s.rng.Perm(len(s.peers)) {
			rtt := s.upTo(time.Millisecond, 50*time.Millisecond, 400*time.Millisecond)
			n.links[s.peers[i]] = &link{w: s.world, rtt: rtt}
			n.servers = append(n.servers, s.peers[i:i+1])
		}
		n.servers = pick(s, n.servers, n.servers, n.servers, n.servers[:1], n.servers[:1], [][]*peer{s.peers})
		for range s.rng.IntN(3) {
			n.disk = append(n.disk, registry.Name{Topic: pick(s, "t", "t", "u"), Channel: pick(s, "", "a", "b")})
		}
		s.notef("%s: %d servers, HTTP blocked: %t, /channels blocked: %t, legacy: %t, behind a balancer: %t",
			n.address, len(n.servers), n.httpBlocks > 0, n.channelsBlocked, n.legacy, n.balanced)
		s.notef("%s: recognized: %t, without a memory queue: %t, clock ahead by %v",
			n.address, n.isRecognized, n.hasNoMemoryQueue, n.clockOffset)
	}
	for _, p := range s.peers {
		s.sleep(s.upTo(time.Second))
		p.start()
	}
	s.sleep(s.upTo(10 * time.Second))
	// If the nsqds behind the load balancer start in the same second, their statistics do not tell them apart.
	startTogether := balanced && s.oneIn(2, "together")
	for _, n := range s.nsqds {
		n.start()
		if delay := s.upTo(3 * time.Second); !startTogether {
			s.sleep(delay)
		}
	}
}

// addPeers adds the three peers, without starting them.
func (s *script) addPeers() {
	for i := range 3 {
		id := registry.NodeID(fmt.Sprintf("p%d-0000000%[1]d", i+1))
		s.peers = append(s.peers, &peer{w: s.world, id: id, snapshot: s.head.retain()})
	}
}

// addNSQD adds a stopped nsqd that has no links and no servers yet.
func (s *script) addNSQD() *nsqd {
	number := len(s.nsqds) + 1
	host := fmt.Sprint("n", number)
	n := &nsqd{
		w: s.world, host: host, address: host, ip: fmt.Sprint("192.0.2.", number),
		links: map[*peer]*link{}, topics: map[string]*topic{}, pauses: map[string]*pause{},
		deletedFrom: map[string]bool{}, readAt: map[string]time.Duration{},
	}
	s.nsqds = append(s.nsqds, n)
	return n
}

// converge waits for the end of all faults, and then for as long as the cluster may take to recover.
func (s *script) converge() {
	for s.now() < s.calmAt {
		s.sleep(min(s.calmAt-s.now(), s.upTo(6*time.Second)) + time.Microsecond)
		s.probe(pick(s, s.topics...))
	}
	s.notef("all faults have ended")
	deadline := s.now() + convergenceTime
	if p := pick(s, s.nsqds...).process; p != nil && s.chance(10) {
		// Steady ephemeral churn must not delay the recovery.
		name := registry.Name{Topic: "busy", Channel: "x#ephemeral"}
		for pause := time.Second + s.upTo(3*time.Second); s.now()+pause+settleTime < deadline; s.sleep(pause) {
			p.delete(name)
			p.create(name)
		}
	}
	s.sleep(deadline - s.now())
	s.oracle.checkConverged()
	if s.oracle.isFollowingPause() {
		s.sleep(followTime)
	}
	s.oracle.checkUnpaused()
	s.oracle.checkSettled()
	s.oracle.checkComplete()
	s.oracle.checkDrains()
}

// probe requests /channels from all peers and publishes to all nsqds, which has the oracle check the outcome.
func (s *script) probe(topics ...string) {
	s.oracle.checkRegistered()
	s.oracle.checkWithdrawn()
	for _, n := range s.nsqds {
		if n.process != nil {
			n.process.publish(topics[0])
		}
	}
	for _, p := range s.peers {
		for _, topic := range topics {
			if p.node != nil {
				p.node.channels(topic)
			}
		}
	}
}

// duration returns the length of a fault, which sometimes exceeds all timeouts.
func (s *script) duration() time.Duration {
	if s.chance(15) {
		return inactiveTimeout + s.upTo(20*time.Second)
	}
	return s.upTo(time.Second, 5*time.Second, 10*time.Second, 20*time.Second, 40*time.Second)
}

// later calls f after d, as part of the turbulent phase of the history.
func (s *script) later(d time.Duration, f func()) {
	s.calmAt = max(s.calmAt, s.now()+d)
	s.after(d, f)
}

// fault calls set with 1 now, and with -1 when the fault ends.
func (s *script) fault(what string, set func(delta int)) {
	s.notef("begin: %s", what)
	set(1)
	s.later(s.duration(), func() {
		s.notef("end: %s", what)
		set(-1)
	})
}

// create is a publisher or a consumer that connects to one nsqd, perhaps with a channel for that host alone.
func (s *script) create() {
	if p, name := pick(s, s.nsqds...).process, s.name(); p != nil {
		if s.chance(10) {
			name.Channel = "only-" + p.host
		}
		s.spawn(func() { p.create(name) })
		if registry.IsEphemeral(name.Channel) {
			s.later(s.upTo(100*time.Millisecond, 2*time.Second, 20*time.Second), func() { p.delete(name) })
		}
	}
}

// consume is a consumer that polls lookups for a while, and subscribes on every nsqd that they return.
func (s *script) consume() {
	name, end := registry.Name{Topic: pick(s, s.topics...), Channel: pick(s, channels[1:]...)}, s.now()+s.duration()
	interval := 500*time.Millisecond + s.upTo(3*time.Second)
	s.calmAt = max(s.calmAt, end+interval)
	s.notef("a consumer of %v starts", name)
	s.spawn(func() {
		var subscribed []*process
		for ; s.now() < end && s.ctx.Err() == nil; s.sleep(interval) {
			for _, n := range s.lookup(name.Topic) {
				if p := n.process; p != nil && p.names[name] == nil {
					p.create(name)
					subscribed = append(subscribed, p)
				}
			}
		}
		if registry.IsEphemeral(name.Channel) {
			for _, p := range subscribed {
				p.delete(name)
			}
		}
	})
}

// lookup returns the nsqds of a topic. Without a quorum, it returns none.
func (s *script) lookup(topic string) (found []*nsqd) {
	if s.leader == nil {
		return nil
	}
	for _, n := range s.nsqds {
		if s.lists(n.id(), topic) {
			found = append(found, n)
		}
	}
	return found
}

func (s *script) deleteOnNSQD() {
	if p := pick(s, s.nsqds...).process; p != nil && len(p.names) > 0 {
		p.delete(pick(s, p.sortedNames()...))
	}
}

// adminDelete deletes a name as nsqadmin does, or sometimes in lookupd alone.
func (s *script) adminDelete() {
	name := s.name()
	if p := pick(s, s.nsqds...).process; p != nil && len(p.names) > 0 {
		name = pick(s, p.sortedNames()...)
	}
	producers := s.lookup(name.Topic)
	s.admin(deletionOf(name), name, pick(s, producers, producers, producers, nil))
}

// delayRegister holds up a REGISTER on its way to one peer, until nsqd has given up and the name has been deleted.
// Random faults would rarely have that order.
func (s *script) delayRegister() {
	n, p, name := pick(s, s.nsqds...), pick(s, s.peers...), s.name()
	process, set := n.process, pick(s, n.links[p].disconnect, n.links[p].freeze)
	if process == nil {
		return
	}
	s.notef("begin: the link from %s to %s holds up a REGISTER", n.address, p.id)
	set(1)
	s.spawn(func() { process.create(name) })
	s.sleep(nsqdTimeout + s.upTo(3*time.Second))
	s.admin(deletionOf(name), name, []*nsqd{n})
	s.later(s.upTo(time.Second, 5*time.Second), func() {
		s.notef("end: the link from %s to %s holds up a REGISTER", n.address, p.id)
		set(-1)
	})
}

func deletionOf(name registry.Name) registry.Command {
	if name.Channel == "" {
		return registry.DeleteTopic{Topic: name.Topic}
	}
	return registry.DeleteChannel(name)
}

// createInLookupd is an operator who creates a channel, or imports it from a backup or from nsqlookupd.
func (s *script) createInLookupd() {
	name := registry.Name{Topic: pick(s, s.topics...), Channel: pick(s, "a", "b", "c")}
	create := registry.RequireChannel(name)
	s.admin(pick[registry.Command](s, create, create, registry.CreateChannel(name)), name, nil)
}

// deleteRequiredChannel deletes an operator's channel on one nsqd, which may then lose its disk. Only that deletion
// keeps a repair from creating the channel again. Random actions would rarely have that order.
func (s *script) deleteRequiredChannel() {
	n, name := pick(s, s.nsqds...), registry.Name{Topic: pick(s, s.topics...), Channel: pick(s, "a", "b", "c")}
	p := n.process
	if p == nil {
		return
	}
	s.spawn(func() { p.create(name) })
	s.admin(registry.RequireChannel(name), name, nil)
	s.sleep(s.upTo(time.Second, 10*time.Second))
	p.delete(name)
	if s.chance(3) {
		s.sleep(s.upTo(time.Second, 20*time.Second))
		n.stop(false)
		s.bringBack(n)
	}
}

func (s *script) tombstone() {
	n, topic := pick(s, s.nsqds...), pick(s, s.topics...)
	s.admin(registry.Tombstone{Topic: topic, Node: n.address + ":4151"}, registry.Name{Topic: topic}, []*nsqd{n})
}

// admin sends a command to one peer or to each in turn. If any responds, it then deletes the name on the nsqds.
func (s *script) admin(command registry.Command, name registry.Name, nsqds []*nsqd) {
	const timeout = time.Second
	first := s.rng.IntN(len(s.peers))
	peers := pick(s, s.peers, s.peers[first:first+1])
	s.calmAt = max(s.calmAt, s.now()+time.Duration(len(peers))*timeout)
	s.notef("nsqadmin: %T%[1]v", command)
	s.spawn(func() {
		responded := false
		for _, p := range peers {
			if n := p.node; n != nil {
				ctx, cancel := context.WithTimeout(s.ctx, timeout)
				var err error
				proposal := n.withPending(command)
				s.outside(func() { _, _, err = n.Propose(ctx, proposal) })
				cancel()
				responded = responded || err == nil
			}
		}
		for _, n := range nsqds {
			if responded && n.process != nil {
				n.process.delete(name)
			}
		}
	})
}

func (s *script) restartNSQD() {
	n := pick(s, s.nsqds...)
	n.stop(s.chance(3))
	s.bringBack(n)
}

// shutDownNSQD restarts an nsqd that unregisters some of its names on the way out.
func (s *script) shutDownNSQD() {
	n := pick(s, s.nsqds...)
	if p := n.process; p != nil {
		p.beginExit(slices.DeleteFunc(p.sortedNames(), func(registry.Name) bool { return s.chance(2) }))
		s.sleep(s.upTo(10*time.Millisecond, 2*time.Second))
	}
	n.stop(false)
	s.bringBack(n)
}

// bringBack has a stopped nsqd return as it was, without its data, under another IP address, announced address or host
// name, or never.
func (s *script) bringBack(n *nsqd) {
	switch s.rng.IntN(10) {
	case 0:
		return
	case 1:
		n.disk = nil
	case 2:
		s.replace(n, false)
	case 3:
		s.replace(n, true)
	case 4:
		n = n.move()
	case 5:
		n = s.swap(n)
	case 6:
		n.ip = s.newIP()
	}
	s.later(pick(s, s.upTo(2*time.Second), s.duration()), n.start)
}

// startEagerly restarts an nsqd without its data while a publisher waits for it, so that the topic gets no channels.
// A repair takes only milliseconds, so random faults would rarely hit one. This aims one at any of its steps.
func (s *script) startEagerly() {
	n, topic := pick(s, s.nsqds...), pick(s, s.topics...)
	n.stop(false)
	n.disk = nil
	s.sleep(max(s.upTo(time.Second, 5*time.Second), n.notBefore-s.now()))
	n.start()
	p := n.process
	p.add(registry.Name{Topic: topic}, byClient)
	p.publish(topic)
	if s.chance(5) {
		s.setPaused(p, topic, true)
	}
	if s.chance(3) {
		return
	}
	// The commit of the intent follows the second step, and takes longest.
	if !s.awaitRepairTraffic(pick(s, 2, 1+s.rng.IntN(12), 1+s.rng.IntN(12))) {
		return
	}
	leader, channel := s.leader.peer, registry.Name{Topic: topic, Channel: pick(s, "a", "b")}
	pick(s,
		func() { s.restart(leader) },
		func() { s.isolate(leader) },
		func() { s.fault("the leader cannot reach "+n.address, n.links[leader].disconnect) },
		func() { n.stop(s.chance(2)); s.later(s.duration(), n.start) },
		func() { n.stop(s.chance(2)); s.later(s.duration(), n.move().start) },
		func() { n.stop(s.chance(2)); s.later(s.duration(), s.swap(n).start) },
		func() { n.stop(s.chance(2)); s.replace(n, !s.chance(3)); s.later(s.duration(), n.start) },
		func() { s.clone(n) },
		func() { s.setPaused(p, topic, true) },
		func() { p.create(channel) },
		s.createInLookupd,
		func() { s.admin(registry.DeleteChannel(channel), channel, s.lookup(topic)) },
		s.disturbCluster,
	)()
}

// awaitRepairTraffic waits for some steps of a repair, each of which is a request or a response. It reports whether
// they have happened, and there is still a leader.
func (s *script) awaitRepairTraffic(steps int) bool {
	s.repairTraffic = newSignal()
	for range steps {
		sent, traffic := false, s.repairTraffic
		s.outside(func() {
			select {
			case <-traffic:
				sent = true
			case <-time.After(time.Second):
			}
		})
		if !sent || s.leader == nil {
			return false
		}
	}
	return true
}

// publishFirst creates a topic without its channels, on an nsqd that is starting or only looks so to a peer. Random
// actions would rarely tell the conditions of the default repair apart.
func (s *script) publishFirst() {
	n, topic := pick(s, s.nsqds...), registry.Name{Topic: pick(s, "jobs", "mail", s.topics[0])}
	if s.chance(2) {
		for _, channel := range []string{"a", "b"} {
			name := registry.Name{Topic: topic.Topic, Channel: channel}
			s.admin(pick[registry.Command](s, registry.CreateChannel(name), registry.RequireChannel(name)), name, nil)
		}
	}
	restart := func() {
		n.stop(s.chance(4))
		s.sleep(max(time.Second+s.upTo(5*time.Second), n.notBefore-s.now()))
		n.start()
	}
	publish := func() {
		if p := n.process; p != nil {
			p.add(topic, byClient)
			for range s.rng.IntN(4) {
				p.publish(topic.Topic)
			}
		}
	}
	age := func() { s.sleep(s.upTo(5*time.Second, 2*startupPeriod)) }
	reconnect := func() { s.resetConnections(n); s.sleep(2 * pingInterval) }
	forget := func() { n.stop(false); n.disk = nil; restart() }
	step := func() { s.stepClock(n) }
	// Messages wait beside a channel only under a pause, and the registry must not know that channel yet.
	serve := func() {
		if p := n.process; s.awaitRepairTraffic(1) && p != nil && p.has(topic) {
			s.setPaused(p, topic.Topic, true)
			p.add(registry.Name{Topic: topic.Topic, Channel: "only-" + p.host}, byClient)
		}
	}
	for _, action := range pick(s,
		[]func(){forget, publish},
		[]func(){forget, publish, serve},
		[]func(){forget, age, publish},
		[]func(){forget, age, step, publish},
		[]func(){age, reconnect, publish},
		[]func(){forget, publish, age, reconnect, publish},
		[]func(){forget, publish, restart, publish},
		[]func(){forget, publish, age, restart, publish},
	) {
		action()
	}
}

// resetConnections ends the connections of an nsqd, which notices that at its next command and dials at the one after.
func (s *script) resetConnections(n *nsqd) {
	s.notef("the connections of %s are reset", n.address)
	for _, p := range s.peers {
		for _, c := range n.links[p].conns {
			c.reset()
		}
		n.links[p].changedAt = s.now()
	}
}

// stepClock is NTP, which sets the clock of an nsqd's host forward.
func (s *script) stepClock(n *nsqd) {
	s.notef("the clock of %s is stepped", n.address)
	n.clockOffset += time.Hour
	if p := n.process; p != nil {
		p.steppedAt = cmp.Or(p.steppedAt, s.now())
	}
}

// togglePause is an operator who pauses or unpauses a topic on an nsqd.
func (s *script) togglePause() {
	if p, topic := pick(s, s.nsqds...).process, pick(s, s.topics...); p != nil {
		s.setPaused(p, topic, p.pauses[topic] == nil)
	}
}

func (s *script) setPaused(p *process, topic string, paused bool) {
	if p.exiting || p.names[registry.Name{Topic: topic}] == nil {
		return
	}
	s.notef("an operator sets %s on %s to paused: %t", topic, p.address, paused)
	if paused {
		p.pauses[topic] = s.oracle.operatorPause(p.nsqd, topic)
	} else {
		delete(p.pauses, topic)
		delete(p.expected, topic) // The operator may have interrupted a repair.
		p.topics[topic].unpausedAt = s.now()
		s.oracle.unpaused(p.nsqd, topic)
		p.pump(topic, byClient)
	}
}

func (s *script) restartPeer() { s.restart(pick(s, s.peers...)) }

func (s *script) restart(p *peer) {
	p.kill()
	s.later(pick(s, s.upTo(2*time.Second), s.duration()), p.start)
}

func (s *script) isolatePeer() { s.isolate(pick(s, s.peers...)) }

// isolate cuts a peer off from the other peers, and perhaps from the nsqds as well.
func (s *script) isolate(p *peer) {
	how := pick(s, "is cut off from the peers", "is cut off from everything", "is frozen")
	nsqds := slices.Clone(s.nsqds) // A host that is added meanwhile has links of its own.
	s.fault(string(p.id)+" "+how, func(delta int) {
		p.partitions += delta
		for _, n := range nsqds {
			switch how {
			case "is cut off from everything":
				n.links[p].disconnect(delta)
			case "is frozen":
				n.links[p].freeze(delta)
			}
		}
		s.clusterChanged()
	})
}

func (s *script) disturbLink() {
	n, p := pick(s, s.nsqds...), pick(s, s.peers...)
	if what := fmt.Sprintf("the link from %s to %s is ", n.address, p.id); s.chance(2) {
		s.fault(what+"frozen", n.links[p].freeze)
	} else {
		s.fault(what+"broken", n.links[p].disconnect)
	}
}

// reconnectNSQD cuts an nsqd off from all peers, while a consumer creates a channel for another host alone. The
// topic is often a new one, because most others have channels.
func (s *script) reconnectNSQD() {
	n, other, topic := pick(s, s.nsqds...), pick(s, s.nsqds...), pick(s, "logs", "logs", s.topics[0])
	if p := n.process; p != nil {
		s.spawn(func() { p.create(registry.Name{Topic: topic}) })
	}
	s.sleep(s.upTo(5 * time.Second))
	s.fault("all links from "+n.address+" are broken", func(delta int) {
		for _, p := range s.peers {
			n.links[p].disconnect(delta)
		}
	})
	if s.oneIn(2, "reset") {
		s.resetConnections(n)
	}
	s.later(s.upTo(time.Second, 15*time.Second), func() {
		if p := other.process; p != nil {
			s.spawn(func() { p.create(registry.Name{Topic: topic, Channel: "only-" + p.host}) })
		}
	})
}

func (s *script) blockHTTP() {
	n := pick(s, s.nsqds...)
	s.fault("the HTTP port of "+n.address+" is blocked", func(delta int) {
		n.httpBlocks, n.httpChangedAt = n.httpBlocks+delta, s.now()
	})
}

func (s *script) disturbCluster() {
	i := s.rng.IntN(3)
	faults := []*int{&s.outages, &s.stalls, &s.slowdowns}[i]
	s.fault([]string{"there is no leader", "the leader's disk stalls", "the cluster is slow"}[i], func(delta int) {
		*faults += delta
		s.clusterChanged()
	})
}
