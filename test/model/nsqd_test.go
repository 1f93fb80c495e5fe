package model_test

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
)

// These are fixed in nsqd.
const (
	nsqdTimeout  = time.Second
	pingInterval = 15 * time.Second
)

// nsqd is a host that runs nsqd, with what outlasts a restart.
type nsqd struct {
	w                 *world
	host, address, ip string
	links             map[*peer]*link
	// servers has one element for each -lookupd-tcp-address. An element with several peers is a load balancer.
	servers         [][]*peer
	httpBlocks      int // The number of faults that keep the peers from reaching its HTTP port.
	httpChangedAt   time.Duration
	channelsBlocked bool // It cannot reach the HTTP ports of the peers.
	legacy          bool // Up to 1.0.0-compat, nsqd sends the command that made it reconnect before its names.
	balanced        bool // It connects through the load balancer, which also forwards requests to its HTTP port.

	isRecognized     bool          // Its IDENTIFY shows that it is an nsqd. Otherwise only a verification does.
	hasNoMemoryQueue bool          // It runs with -mem-queue-size=0.
	clockOffset      time.Duration // How far its clock is ahead of the peers' clocks.

	clone          *nsqd // A running copy of this host. It is in no list of the world, and stops with the original.
	cloneStoppedAt time.Duration
	isClone        bool
	notBefore      time.Duration // The host is not up before this time.

	process  *process // It is nil while nsqd is down.
	disk     []registry.Name
	topics   map[string]*topic
	pauses   map[string]*pause // The paused topics. A pause is on the disk if its topic is.
	hardware int               // It is 0 at first, and unique for each replacement, which has a new host name.
	dials    int
	drain

	readAt      map[string]time.Duration // When a leader last read each topic.
	hasNamesake bool                     // At the last read, the registry still had an earlier address of this host.
	deletedFrom map[string]bool          // The topics that were ever deleted here, or had a channel deleted.
}

func (n *nsqd) id() registry.ProducerID {
	return registry.ProducerID(n.address + ":4150")
}

func (n *nsqd) clock() time.Time { return time.Now().Add(n.clockOffset) }

func (w *world) nsqd(id registry.ProducerID) *nsqd {
	all := w.allNSQDs()
	return all[slices.IndexFunc(all, func(n *nsqd) bool { return n.id() == id })]
}

func (w *world) allNSQDs() []*nsqd { return slices.Concat(w.nsqds, w.moved) }

func (n *nsqd) has(name registry.Name) bool { return n.process != nil && n.process.names[name] != nil }

// move gives a stopped nsqd a new address, and returns its successor. That has the same host name and disk.
func (n *nsqd) move() *nsqd {
	w, next := n.w, n.successor()
	w.nsqds[slices.Index(w.nsqds, n)], w.moved = next, append(w.moved, n)
	n.topics, n.pauses = nil, nil
	w.oracle.moved(next)
	return next
}

// successor returns a copy of a stopped nsqd at a new address.
func (n *nsqd) successor() *nsqd {
	next := *n
	next.ip = n.w.newIP()
	next.address, next.httpBlocks, next.drain = fmt.Sprint(n.host, "-", n.w.ips), 0, drain{}
	n.w.notef("%s moves to %s", n.address, next.address)
	return &next
}

// process is one run of nsqd. It follows nsqd/lookup.go, nsqd/lookup_peer.go and GetTopic of NSQ 1.3.0.
type process struct {
	*nsqd
	info      registry.ProducerInfo
	startTime int64
	startedAt time.Duration
	exiting   bool // It has closed its ports.
	exited    bool
	clonedAt  time.Duration // When its first clone started, or 0.
	changedAt time.Duration // When it last connected, or created or deleted a name.
	steppedAt time.Duration // When its clock was first stepped, or 0.
	// supersededAt is when a peer may last have taken a clone for its successor, because a fault had hidden this
	// process. That can be long after the clone has stopped.
	supersededAt time.Duration
	// mistakenFor is the name of an earlier host at its address, if a peer has committed its start time for that host.
	// A peer does so if it reads that host's IDENTIFY late, because it then seems to have been renamed.
	mistakenFor string
	// lateHost is the name of an earlier host at its address, if a half-open connection of that host has opened a
	// session since this process started.
	lateHost string

	names    map[registry.Name]*object
	expected map[string]time.Duration // When it created the topics that must be repaired before they are listed.
	clients  []*lookupClient
	seenBy   map[*node]bool // The peers that have got a response from it before its clock was stepped.
	greeted  bool           // It has tried each server once. Until then, it fetches no channels for a new topic.

	notifications []*object
	unsynced      []*lookupClient // A legacy nsqd has yet to send its names to these.
	wake          signal
}

// object is a topic or channel. A name that is deleted and created again is a new object.
type object struct {
	name      registry.Name
	createdAt time.Duration
	deleted   bool
}

// lookupClient is nsqd's client for one server.
type lookupClient struct {
	peers []*peer
	conn  *conn
	http  *peer // The peer that responded to the latest IDENTIFY.
}

// start starts nsqd with the names on its disk, unless it is running or has moved.
func (n *nsqd) start() {
	if n.process != nil || slices.Contains(n.w.moved, n) {
		return
	}
	if wait := n.notBefore - n.w.now(); wait > 0 {
		n.w.after(wait, n.start)
		return
	}
	p := &process{nsqd: n, startTime: n.clock().Unix(), names: map[registry.Name]*object{}, wake: newSignal()}
	p.info = registry.ProducerInfo{
		Hostname: n.hostname(), BroadcastAddress: n.address, TCPPort: 4150, HTTPPort: 4151,
		Version: "1.3.0",
	}
	if n.legacy {
		p.info.Version = "1.0.0-compat"
	}
	for _, peers := range n.servers {
		p.clients = append(p.clients, &lookupClient{peers: peers})
	}
	p.startedAt, p.seenBy = n.w.now(), map[*node]bool{}
	n.process, p.expected = p, map[string]time.Duration{}
	n.w.notef("%s starts as %s", n.address, p.info.Hostname)
	maps.DeleteFunc(n.topics, func(topic string, _ *topic) bool {
		return !slices.Contains(n.disk, registry.Name{Topic: topic})
	})
	by := byDisk
	if len(n.topics) == 0 {
		by = byClient // These names are from before the history.
	}
	for _, name := range n.disk {
		p.add(registry.Name{Topic: name.Topic}, by)
		p.add(name, by)
		if name.Channel != "" {
			delete(p.expected, name.Topic) // Only a topic without any channel is repaired.
		}
	}
	maps.DeleteFunc(n.pauses, func(topic string, _ *pause) bool { return p.names[registry.Name{Topic: topic}] == nil })
	n.w.spawn(p.lookupLoop)
}

// stop ends nsqd, unless it is down. A host that crashes does not close its connections.
func (n *nsqd) stop(crash bool) {
	p := n.process
	if p == nil {
		return
	}
	n.stopClone()
	n.w.notef("%s stops at %s", n.address, n.ip)
	n.process, p.exiting, p.exited = nil, true, true
	n.disk = slices.DeleteFunc(p.sortedNames(), func(name registry.Name) bool {
		return registry.IsEphemeral(name.Topic) || registry.IsEphemeral(name.Channel)
	})
	for _, t := range n.topics {
		t.close(crash)
	}
	for _, client := range p.clients {
		if client.conn != nil {
			client.conn.close(crash)
		}
	}
	p.wake.notify()
}

// beginExit closes the ports. nsqd then sends UNREGISTER for the names whose notifications are still pending.
func (p *process) beginExit(pending []registry.Name) {
	p.w.notef("%s shuts down, and unregisters %v", p.address, pending)
	p.exiting, p.changedAt = true, p.w.now()
	for _, name := range pending {
		p.notifications = append(p.notifications, &object{name: name, deleted: true})
		p.w.oracle.unregisteredAtExit[nameOnNSQD{name, p.id()}] = true
	}
	p.wake.notify()
}

// sortedNames returns the names, with channels before their topic.
func (p *process) sortedNames() []registry.Name {
	return slices.SortedFunc(maps.Keys(p.names), reference.CompareNames)
}

func (p *process) hasChannels(topic string) bool {
	for name := range p.names {
		if name.Topic == topic && name.Channel != "" {
			return true
		}
	}
	return false
}

// create creates a name as PUB or SUB does. A new topic gets the durable channels that any server names.
func (p *process) create(name registry.Name) {
	topic := registry.Name{Topic: name.Topic}
	if p.add(topic, byClient) && p.greeted && !p.channelsBlocked {
		created, queue := p.names[topic], p.topics[name.Topic]
		queue.fetching = true
		for _, client := range p.clients {
			p.w.sleep(p.w.between(100*time.Microsecond, time.Millisecond, "channels"))
			if client.http == nil || client.http.node == nil || !p.links[client.http].up() {
				continue
			}
			for _, channel := range client.http.node.channels(name.Topic) {
				if !registry.IsEphemeral(channel) && !created.deleted {
					p.add(registry.Name{Topic: name.Topic, Channel: channel}, byClient)
				}
			}
		}
		queue.fetching = false
	}
	if p.publish(name.Topic); p.names[topic] == nil || !p.add(name, byClient) {
		return
	}
	if pause := p.pauses[name.Topic]; pause == nil || pause.isLeftAlone() {
		delete(p.expected, name.Topic) // The consumer has come before a repair.
	}
}

// add reports whether the name is new.
func (p *process) add(name registry.Name, by actor) bool {
	if p.exiting || p.names[name] != nil {
		return false
	}
	p.w.notef("%s creates %v", p.address, name)
	p.names[name], p.changedAt = &object{name: name, createdAt: p.w.now()}, p.w.now()
	if p.topics[name.Topic] == nil {
		p.topics[name.Topic] = &topic{createdAt: p.w.now(), entitlement: p.w.oracle.entitle(p.nsqd, name.Topic)}
	}
	if name.Channel == "" {
		p.w.oracle.expectChannels(p, name)
	} else if isDurableChannel(name) {
		p.w.oracle.channelAdded(p, name, by)
	}
	p.pump(name.Topic, by)
	p.notifications = append(p.notifications, p.names[name])
	p.wake.notify()
	return true
}

// delete deletes a channel, or a topic with its channels. An ephemeral topic goes with its last channel.
func (p *process) delete(name registry.Name) {
	o := p.names[name]
	if p.exiting || o == nil {
		return
	}
	p.w.notef("%s deletes %v", p.address, name)
	o.deleted, p.changedAt = true, p.w.now()
	delete(p.names, name)
	delete(p.expected, name.Topic)
	p.deletedFrom[name.Topic], p.w.oracle.deletedOnNSQD[nameOnNSQD{name, p.id()}] = true, true
	p.notifications = append(p.notifications, o)
	p.wake.notify()
	if isDurableChannel(name) && p.topics[name.Topic] != nil {
		p.w.oracle.channelDeleted(p, name)
	}
	if name.Channel == "" {
		delete(p.pauses, name.Topic)
		delete(p.topics, name.Topic)
		for _, other := range p.sortedNames() {
			if other.Topic == name.Topic {
				p.delete(other)
			}
		}
	} else if registry.IsEphemeral(name.Topic) && !p.hasChannels(name.Topic) {
		p.delete(registry.Name{Topic: name.Topic})
	}
}

// lookupLoop is the only goroutine that talks to the servers, so each of them can delay the others.
func (p *process) lookupLoop() {
	w := p.w
	for _, client := range p.clients {
		p.connect(client)
	}
	p.greeted = true
	for nextPing := w.now() + pingInterval; !p.exited; {
		w.wait(p.wake, time.After(nextPing-w.now()), func() bool {
			return p.exited || len(p.notifications)+len(p.unsynced) > 0
		})
		// Like a select statement, this picks any of the cases that are ready.
		switch notified := len(p.notifications) > 0; {
		case w.now() >= nextPing && (!notified || w.oneIn(2, "ping")):
			nextPing += (w.now()-nextPing)/pingInterval*pingInterval + pingInterval
			p.broadcast(command{verb: ping})
		case len(p.unsynced) > 0 && (!notified || w.oneIn(2, "sync")):
			client := p.unsynced[0]
			p.unsynced = p.unsynced[1:]
			p.registerAll(client)
		case notified:
			o := p.notifications[0]
			p.notifications = p.notifications[1:]
			if o.deleted {
				p.broadcast(command{unregister, o.name})
			} else {
				p.broadcast(command{register, o.name})
			}
		}
	}
}

func (p *process) broadcast(cmd command) {
	for _, client := range p.clients {
		p.command(client, cmd)
	}
}

// command sends a command, and connects first if necessary. It closes the connection after an error.
func (p *process) command(client *lookupClient, cmd command) bool {
	if client.conn == nil && !p.connect(client) {
		return false
	}
	p.w.sleep(p.w.between(100*time.Microsecond, time.Millisecond, p.address))
	if p.exited || !client.conn.roundTrip(cmd) {
		client.conn.close(false)
		client.conn = nil
	}
	return client.conn != nil
}

func (p *process) connect(client *lookupClient) bool {
	if p.exited {
		return false
	}
	to := client.peers[p.w.draw(int64(len(client.peers)), "balance")]
	if client.conn = dial(p, to); client.conn == nil || !p.command(client, command{verb: identify}) {
		return false
	}
	client.http = to
	if p.legacy {
		p.unsynced = append(p.unsynced, client)
		return true
	}
	return p.registerAll(client)
}

// registerAll registers each channel, and each topic that has none.
func (p *process) registerAll(client *lookupClient) bool {
	names := slices.DeleteFunc(p.sortedNames(), func(name registry.Name) bool {
		return name.Channel == "" && p.hasChannels(name.Topic)
	})
	for _, name := range names {
		if !p.command(client, command{register, name}) {
			return false
		}
	}
	return true
}
