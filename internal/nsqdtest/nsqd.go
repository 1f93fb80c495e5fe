// Package nsqdtest is an nsqd that a test scripts, on a network in memory. The shipped programs must not import it.
//
// Towards lookupd it behaves like NSQ 1.3.0: it registers its names over the V1 protocol, fetches the channels of a new
// topic, and serves the HTTP routes by which peers verify, repair and drain an nsqd. It has no port for clients. A test
// publishes and consumes through methods, and messages are only counted.
package nsqdtest

import (
	"context"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/registry"
)

// These are nsqd's default ports.
const (
	tcpPort  = 4150
	httpPort = 4151
)

// NSQD is a host that runs nsqd. Call its methods from the test's goroutine.
type NSQD struct {
	// Host is its place in the network.
	Host *memnet.Host
	// Info is what it announces at its next start.
	Info registry.ProducerInfo
	// WrapHTTP, if set, puts a handler in front of the HTTP API from the next start.
	WrapHTTP func(http.Handler) http.Handler
	// FailsToFetch makes new topics get no channels from the lookupds, as if those refused HTTP connections.
	FailsToFetch bool

	t testing.TB

	mu       sync.Mutex
	lookupds []string
	topics   map[string]*topic
	process  *process // process is nil while nsqd is down.
}

type topic struct {
	paused           bool
	depth, published int
	onDisk           int // onDisk is the part of depth that an earlier process has left.
	channels         map[string]*channel
}

type channel struct {
	depth, received int
	hasConsumer     bool
}

// process is one run of nsqd.
type process struct {
	info    registry.ProducerInfo
	started time.Time
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	server  *http.Server
	wake    chan struct{}

	// NSQD.mu guards these.
	commands    []string          // These are yet to be sent to all lookupds.
	httpAddress map[string]string // This has the HTTP address of each lookupd that has responded to IDENTIFY.
	thawed      chan struct{}     // This is nil unless the process is frozen.
}

// New returns an nsqd with an empty disk on the host with a name, which it also announces. It does not run before
// Start, and stops at the end of the test.
func New(t testing.TB, network *memnet.Network, name string, lookupds ...string) *NSQD {
	n := &NSQD{
		Host: network.Host(name), t: t, lookupds: lookupds, topics: map[string]*topic{},
		Info: registry.ProducerInfo{
			Hostname: name, BroadcastAddress: name, TCPPort: tcpPort, HTTPPort: httpPort, Version: "1.3.0",
		},
	}
	t.Cleanup(n.Stop)
	return n
}

// ID returns the ID under which lookupd knows the nsqd.
func (n *NSQD) ID() registry.ProducerID { return n.Info.ID() }

// Start starts the process, which connects to its lookupds in the background. A topic that is created before the clock
// has advanced therefore gets no channels from them.
func (n *NSQD) Start() {
	n.t.Helper()
	listener, err := n.Host.Listen(n.t.Context(), net.ListenConfig{}, n.Host.Addr(httpPort))
	if err != nil {
		n.t.Fatal(err)
	}
	p := &process{info: n.Info, started: time.Now(), wake: make(chan struct{}, 1), httpAddress: map[string]string{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.server = &http.Server{Handler: n.routes(p)}
	if n.WrapHTTP != nil {
		p.server.Handler = n.WrapHTTP(p.server.Handler)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.process = p
	p.running.Go(func() { _ = p.server.Serve(listener) }) // It ends with ErrServerClosed.
	p.running.Go(func() { n.lookupLoop(p) })
}

// Stop ends the process, if it runs. Durable names and their messages stay on the disk. To lose a host without a word,
// cut it off first.
func (n *NSQD) Stop() {
	n.mu.Lock()
	p := n.process
	n.process = nil
	maps.DeleteFunc(n.topics, func(name string, _ *topic) bool { return registry.IsEphemeral(name) })
	for _, t := range n.topics {
		maps.DeleteFunc(t.channels, func(name string, _ *channel) bool { return registry.IsEphemeral(name) })
		t.published, t.onDisk = 0, t.depth
		for _, c := range t.channels {
			*c = channel{depth: c.depth}
		}
	}
	n.mu.Unlock()
	if p != nil {
		p.cancel()
		n.Host.CloseSockets()
		_ = p.server.Close() // Its sockets are closed already.
		p.running.Wait()
	}
}

// LoseDisk makes a stopped nsqd forget its topics and channels.
func (n *NSQD) LoseDisk() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.topics)
}

// CloseHTTP makes the process refuse HTTP connections, as behind a firewall.
func (n *NSQD) CloseHTTP() {
	_ = n.process.server.Close() // A listener in memory closes without an error.
}

// Freeze pauses the process until thaw is called, as SIGSTOP does. Its connections stay open.
func (n *NSQD) Freeze() (thaw func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	thawed := make(chan struct{})
	n.process.thawed = thawed
	return func() { close(thawed) }
}

// awaitThaw blocks while the process is frozen, and reports whether it still runs.
func (n *NSQD) awaitThaw(p *process) bool {
	n.mu.Lock()
	thawed := p.thawed
	n.mu.Unlock()
	if thawed != nil {
		select {
		case <-thawed:
		case <-p.ctx.Done():
		}
	}
	return p.ctx.Err() == nil
}

// Create creates a topic, and its channel unless that is "". Like every new topic, it first gets the durable channels
// that the lookupds list. On a stopped nsqd, Create puts the names on the disk.
func (n *NSQD) Create(topic, channel string) {
	n.mu.Lock()
	isNew, p := n.topics[topic] == nil, n.process
	var lookupds []string
	if p != nil && isNew && !n.FailsToFetch {
		lookupds = slices.Sorted(maps.Values(p.httpAddress))
	}
	n.addLocked(topic, "")
	n.mu.Unlock()

	fetched := n.fetchChannels(lookupds, topic)
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range append(fetched, channel) {
		n.addLocked(topic, name)
	}
	n.topics[topic].pump()
}

func (n *NSQD) addLocked(topicName, channelName string) {
	t := n.topics[topicName]
	if t == nil {
		t = &topic{channels: map[string]*channel{}}
		n.topics[topicName] = t
		n.notifyLocked("REGISTER", topicName, "")
	}
	if channelName != "" && t.channels[channelName] == nil {
		t.channels[channelName] = &channel{}
		n.notifyLocked("REGISTER", topicName, channelName)
	}
}

// Delete deletes a channel, or the topic with its channels if channel is "".
func (n *NSQD) Delete(topic, channel string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	t := n.topics[topic]
	for _, name := range slices.Sorted(maps.Keys(t.channels)) {
		if channel == "" || channel == name {
			delete(t.channels, name)
			n.notifyLocked("UNREGISTER", topic, name)
		}
	}
	goesWithLastChannel := registry.IsEphemeral(topic) && len(t.channels) == 0
	if channel == "" || goesWithLastChannel {
		delete(n.topics, topic)
		n.notifyLocked("UNREGISTER", topic, "")
	}
}

// Publish adds a message to a topic, which it creates if necessary.
func (n *NSQD) Publish(topic string) {
	n.Create(topic, "")
	n.mu.Lock()
	defer n.mu.Unlock()
	t := n.topics[topic]
	t.depth++
	t.published++
	t.pump()
}

// Subscribe connects a consumer that finishes every message of a channel at once, until the nsqd stops.
func (n *NSQD) Subscribe(topic, channel string) {
	n.Create(topic, channel)
	n.mu.Lock()
	defer n.mu.Unlock()
	t := n.topics[topic]
	t.channels[channel].hasConsumer = true
	t.pump()
}

// SetPaused pauses or unpauses an existing topic, as an operator does.
func (n *NSQD) SetPaused(topic string, paused bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.topics[topic].paused = paused
	n.topics[topic].pump()
}

// pump copies the topic's messages to the channels that it has at this moment.
func (t *topic) pump() {
	if t.paused || len(t.channels) == 0 {
		return
	}
	for _, c := range t.channels {
		c.received += t.depth
		c.depth += t.depth
		if c.hasConsumer {
			c.depth = 0
		}
	}
	t.depth, t.onDisk = 0, 0
}

// Received returns how many messages each channel of a topic has got since the start of the process.
func (n *NSQD) Received(topic string) map[string]int {
	n.mu.Lock()
	defer n.mu.Unlock()
	received := map[string]int{}
	if t := n.topics[topic]; t != nil {
		for name, c := range t.channels {
			received[name] = c.received
		}
	}
	return received
}

// TopicState is what an nsqd holds of a topic.
type TopicState struct {
	Paused   bool
	Depth    int            // Depth counts the messages that no channel has got yet.
	Channels map[string]int // Channels has the number of waiting messages in each channel.
}

// Equal reports whether two states are the same.
func (s TopicState) Equal(other TopicState) bool {
	return s.Paused == other.Paused && s.Depth == other.Depth && maps.Equal(s.Channels, other.Channels)
}

// Topic returns the state of a topic, which is empty if the nsqd lacks it.
func (n *NSQD) Topic(name string) TopicState {
	n.mu.Lock()
	defer n.mu.Unlock()
	t := n.topics[name]
	if t == nil {
		return TopicState{}
	}
	state := TopicState{Paused: t.paused, Depth: t.depth, Channels: map[string]int{}}
	for name, c := range t.channels {
		state.Channels[name] = c.depth
	}
	return state
}
