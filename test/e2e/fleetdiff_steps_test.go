package e2e_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/lab"
)

// diffOp is what a step does. Steps delete a name in the lookup servers only together with the nsqds, because lookupd
// may otherwise register it again (docs/differences.md, 6).
type diffOp string

const (
	opCreateTopicOnNSQD   diffOp = "create the topic on the nsqd"
	opCreateChannelOnNSQD diffOp = "create the channel on the nsqd"
	opDeleteTopicOnNSQD   diffOp = "delete the topic on the nsqd"
	opDeleteChannelOnNSQD diffOp = "delete the channel on the nsqd"
	opSubscribe           diffOp = "subscribe"
	opUnsubscribe         diffOp = "unsubscribe"
	opCreateTopic         diffOp = "create the topic in the lookup servers"
	opCreateChannel       diffOp = "create the channel everywhere"
	opDeleteTopic         diffOp = "delete the topic everywhere"
	opDeleteChannel       diffOp = "delete the channel everywhere"
	opTombstone           diffOp = "tombstone the nsqd"
)

// diffStep is one step in the history of a topic. An operation ignores the fields that it does not need.
type diffStep struct {
	op      diffOp
	nsqd    int // nsqd is an index into diffTopic.nsqds.
	channel string
	// reader is the peer that is asked before a write, and writers are the peers that get the write.
	reader  int
	writers []int
}

// diffTopic is a topic with its history. Topics are independent of each other, and one goroutine at a time uses each.
type diffTopic struct {
	fleet *diffFleet
	seed  uint64
	name  string
	steps []diffStep
	nsqds []*diffPlacement

	// The keys of these sets are channels, and "" for the topic itself.
	wanted    map[string]bool // wanted has what a step has created, and none has deleted everywhere since.
	requested map[string]bool // requested is the part of wanted that was created in the lookup servers.
	withdrawn map[string]bool // withdrawn has what an nsqd has deleted at any time.
	committed map[string]bool // committed is the part of wanted that a peer has shown in /lookup.
	// awaitsNSQD is set if no nsqd has registered the topic since it was created in the lookup servers.
	awaitsNSQD bool

	trace       []string
	failures    []diffMismatch // failures were noticed during the steps.
	differences []diffMismatch // differences are the result of the latest comparison.
}

// diffPlacement is the state of a topic on one nsqd.
type diffPlacement struct {
	*diffNSQD
	has       map[string]bool // has contains the channels, and "" for the topic itself.
	consumers map[string]*lab.Consumer
	// due counts the names that the nsqd has created or deleted, each of which makes it send one command.
	due  int
	sent []relayedCommand // sent has the commands that all servers are known to have answered.
	// recreated is set once the topic has been deleted, so that a lookup may show an earlier registration.
	recreated bool
	// tombstoneIsFirm is set if a tombstone was set while the nsqd's current registration was known to be committed.
	tombstoneIsFirm bool
}

// drawDiffTopics returns the topics of a seed. There are several with short histories, because the settled registry
// shows little but the last steps of each.
func drawDiffTopics(f *diffFleet, seed uint64) (topics []*diffTopic) {
	const topicsPerSeed, nsqdsPerTopic = 6, 2
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range topicsPerSeed {
		d := &diffTopic{
			fleet: f, seed: seed, name: fmt.Sprintf("s%d-%d%s", seed, i, []string{"", "#ephemeral"}[i%2]),
			wanted: map[string]bool{}, requested: map[string]bool{}, withdrawn: map[string]bool{},
			committed: map[string]bool{},
		}
		for _, n := range random.Perm(len(f.nsqds))[:nsqdsPerTopic] {
			d.nsqds = append(d.nsqds, &diffPlacement{diffNSQD: f.nsqds[n], consumers: map[string]*lab.Consumer{}})
		}
		d.drawSteps(random)
		topics = append(topics, d)
	}
	return topics
}

// drawSteps draws a history from short sequences that operators and programs commonly perform. The steps of a sequence
// have the same nsqd and channel, so that each meets the commands of the one before while they are still queued.
func (d *diffTopic) drawSteps(random *rand.Rand) {
	sequences := [][]diffOp{
		{opCreateTopicOnNSQD},
		{opCreateChannelOnNSQD},
		{opDeleteTopicOnNSQD},
		{opDeleteChannelOnNSQD},
		{opSubscribe},
		{opUnsubscribe},
		{opCreateTopic},
		{opCreateChannel},
		{opDeleteTopic},
		{opDeleteChannel},
		{opTombstone},
		{opSubscribe, opUnsubscribe},
		{opSubscribe, opUnsubscribe, opSubscribe},
		{opSubscribe, opDeleteChannel},
		{opCreateChannelOnNSQD, opDeleteChannel},
		{opCreateChannelOnNSQD, opDeleteChannel, opCreateChannelOnNSQD},
		{opCreateChannelOnNSQD, opDeleteChannelOnNSQD},
		{opCreateChannelOnNSQD, opDeleteTopicOnNSQD},
		{opCreateChannelOnNSQD, opDeleteTopic},
		{opDeleteTopic, opCreateTopicOnNSQD},
		{opCreateTopicOnNSQD, opTombstone},
		{opTombstone, opDeleteTopicOnNSQD},
		{opTombstone, opDeleteTopicOnNSQD, opCreateTopicOnNSQD},
	}
	first := []diffOp{[]diffOp{opCreateChannelOnNSQD, opSubscribe}[random.IntN(2)]}
	var step diffStep
	for i := range 2 + random.IntN(5) {
		sequence := sequences[random.IntN(len(sequences))]
		if i == 0 && random.IntN(2) == 0 {
			sequence = first
		}
		if i == 0 || random.IntN(3) == 0 {
			step.nsqd = random.IntN(len(d.nsqds))
		}
		step.channel = []string{"x", "y"}[random.IntN(2)]
		if (sequence[0] == opSubscribe || sequence[0] == opUnsubscribe) && random.IntN(4) > 0 {
			step.channel += "#ephemeral"
		}
		for _, step.op = range sequence {
			// nsqadmin sends a write to all addresses that it has, which may be those of one peer or of all.
			step.reader, step.writers = random.IntN(diffPeers), random.Perm(diffPeers)
			if random.IntN(3) > 0 {
				step.writers = step.writers[:1]
			}
			d.steps = append(d.steps, step)
		}
	}
}

// run applies the steps. The consumers that remain stay connected until ctx is done.
func (d *diffTopic) run(ctx context.Context) {
	context.AfterFunc(ctx, func() {
		for _, p := range d.nsqds {
			for _, c := range p.consumers {
				c.Stop()
			}
		}
	})
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var err error
	for _, s := range d.steps {
		d.tracef("%s (%s, channel %s)", s.op, d.nsqds[s.nsqd].Name(), s.channel)
		if err = d.apply(ctx, s); err != nil {
			break
		}
	}
	if err == nil {
		err = d.awaitDelivery(ctx)
	}
	if err != nil {
		d.failures = append(d.failures, diffMismatch{kind: "a step failed", detail: err.Error()})
	}
}

func (d *diffTopic) tracef(format string, args ...any) {
	d.trace = append(d.trace, time.Now().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

func (d *diffTopic) apply(ctx context.Context, s diffStep) error {
	p := d.nsqds[s.nsqd]
	switch s.op {
	case opCreateTopicOnNSQD:
		return d.createOnNSQD(ctx, p, "")
	case opCreateChannelOnNSQD:
		return d.createOnNSQD(ctx, p, s.channel)
	case opDeleteTopicOnNSQD:
		return d.deleteOnNSQD(ctx, p, "")
	case opDeleteChannelOnNSQD:
		return d.deleteOnNSQD(ctx, p, s.channel)
	case opSubscribe:
		return d.subscribe(ctx, p, s.channel)
	case opUnsubscribe:
		p.stopConsumer(s.channel)
		return d.observe(ctx, p)
	}
	// A write that overlaps a command of an nsqd could precede it at one server and follow it at another, even with
	// two nsqlookupds. So the commands must have arrived, although lookupd may only have queued them.
	if err := d.awaitDelivery(ctx); err != nil {
		return err
	}
	switch s.op {
	case opCreateTopic:
		return d.createEverywhere(ctx, s, "")
	case opCreateChannel:
		return d.createEverywhere(ctx, s, s.channel)
	case opDeleteTopic:
		return d.deleteEverywhere(ctx, s, "")
	case opDeleteChannel:
		return d.deleteEverywhere(ctx, s, s.channel)
	default:
		return d.tombstone(ctx, s, p)
	}
}

// path returns the request that creates or deletes a channel, or the topic if channel is "".
func (d *diffTopic) path(verb, channel string) string {
	if channel == "" {
		return "/topic/" + verb + d.query()
	}
	return "/channel/" + verb + d.query() + "&channel=" + url.QueryEscape(channel)
}

func (d *diffTopic) query() string { return "?topic=" + url.QueryEscape(d.name) }

// createOnNSQD creates the topic, and the channel unless it is "".
func (d *diffTopic) createOnNSQD(ctx context.Context, p *diffPlacement, channel string) error {
	for _, name := range []string{"", channel} {
		if d.wanted[name] = true; p.has[name] {
			continue
		}
		if err := d.postToNSQD(ctx, p, d.path("create", name)); err != nil {
			return err
		}
	}
	return nil
}

// deleteOnNSQD deletes a channel, or the topic if channel is "".
func (d *diffTopic) deleteOnNSQD(ctx context.Context, p *diffPlacement, channel string) error {
	if !p.has[channel] {
		return nil
	}
	// nsqd disconnects the consumers. If they left first, an ephemeral name would be gone before the request arrives.
	for name, c := range p.consumers {
		if channel == "" || name == channel {
			delete(p.consumers, name)
			defer c.Stop()
		}
	}
	return d.postToNSQD(ctx, p, d.path("delete", channel))
}

func (d *diffTopic) postToNSQD(ctx context.Context, p *diffPlacement, path string) error {
	r, err := d.fleet.request(ctx, http.MethodPost, p.URL()+path)
	if err != nil {
		return err
	}
	if !r.found {
		return fmt.Errorf("%s: POST %s: %s", p.Name(), path, r.body)
	}
	return d.observe(ctx, p)
}

func (d *diffTopic) subscribe(ctx context.Context, p *diffPlacement, channel string) error {
	if p.consumers[channel] != nil {
		return nil
	}
	c, err := lab.NewConsumer(lab.ConsumerConfig{Topic: d.name, Channel: channel})
	if err != nil {
		return err
	}
	p.consumers[channel], d.wanted[""], d.wanted[channel] = c, true, true
	if err := c.ConnectToNSQD(p.TCPAddress()); err != nil {
		return err
	}
	return d.observe(ctx, p)
}

func (p *diffPlacement) stopConsumer(channel string) {
	if c := p.consumers[channel]; c != nil {
		c.Stop()
		delete(p.consumers, channel)
	}
}

// observe waits until an nsqd has finished a step, and records which names it has created and deleted.
func (d *diffTopic) observe(ctx context.Context, p *diffPlacement) error {
	var has map[string]bool
	err := supervisor.Poll(ctx, func(ctx context.Context) (err error) {
		has, err = d.readNSQD(ctx, p)
		return err
	})
	if err != nil {
		return err
	}
	for name := range p.has {
		if !has[name] {
			p.due++
			d.withdrawn[name] = true
		}
	}
	for name := range has {
		if p.has[name] {
			continue
		}
		// nsqd creates the channels that any server lists, and registers them with all, which would hide the mismatch.
		if p.due++; !d.wanted[name] {
			d.failures = append(d.failures, diffMismatch{
				kind: "an nsqd got a deleted channel from /channels", detail: p.Name() + " created " + name,
			})
		}
	}
	if p.has[""] && !has[""] {
		p.recreated, p.tombstoneIsFirm = true, false
	}
	p.has = has
	return nil
}

// readNSQD returns the names that an nsqd has. It returns an error while the nsqd has yet to notice that a consumer has
// come or gone, or to delete an ephemeral name that is no longer used.
func (d *diffTopic) readNSQD(ctx context.Context, p *diffPlacement) (map[string]bool, error) {
	r, err := d.fleet.request(ctx, http.MethodGet, p.URL()+"/stats"+d.query()+"&format=json&include_mem=false")
	if err != nil {
		return nil, err
	}
	stats, err := nsqstats.Parse(r.body, d.name)
	if err != nil {
		return nil, err
	}
	has, consumers := map[string]bool{}, 0
	for _, topic := range stats.Topics {
		has[""] = true
		if registry.IsEphemeral(d.name) && len(topic.Channels) == 0 && len(p.has) > 1 {
			return nil, fmt.Errorf("%s still has the topic", p.Name())
		}
		for _, c := range topic.Channels {
			has[c.Name], consumers = true, consumers+len(c.Clients)
			if registry.IsEphemeral(c.Name) && p.consumers[c.Name] == nil {
				return nil, fmt.Errorf("%s still has the channel %s", p.Name(), c.Name)
			}
		}
	}
	if consumers != len(p.consumers) {
		return nil, fmt.Errorf("%s has %d consumers, want %d", p.Name(), consumers, len(p.consumers))
	}
	return has, nil
}

// awaitDelivery waits until all servers have answered the commands that the steps so far have made the nsqds send.
func (d *diffTopic) awaitDelivery(ctx context.Context) error {
	for _, p := range d.nsqds {
		commands := p.relay.await(ctx, d.name, p.due)
		if len(commands) != p.due {
			return fmt.Errorf("%s has sent %v, want %d commands", p.Name(), commands, p.due)
		}
		var texts []string
		for _, c := range commands[len(p.sent):] {
			texts = append(texts, strings.TrimSpace(c.verb+" "+c.Channel))
			d.awaitsNSQD = d.awaitsNSQD && c.verb != "REGISTER"
		}
		if p.sent = commands; len(texts) > 0 {
			d.tracef("  %s has sent %s", p.Name(), strings.Join(texts, ", "))
		}
	}
	return nil
}

// write sends a request to the step's peers and to nsqlookupd. It reports whether the first peer responded with 404
// although nsqlookupd did not. The opposite is allowed (docs/differences.md, 9).
func (d *diffTopic) write(ctx context.Context, s diffStep, path string) (missed bool, _ error) {
	for i, writer := range s.writers {
		peer := d.fleet.cluster.Peers[writer]
		r, err := d.fleet.request(ctx, http.MethodPost, peer.URL(path))
		if err != nil {
			return false, err
		}
		d.tracef("  peer %s: %s", peer.Name(), map[bool]string{true: "200", false: "404"}[r.found])
		missed = missed || i == 0 && !r.found && !r.retried
	}
	r, err := d.fleet.request(ctx, http.MethodPost, d.fleet.nsqlookupd+path)
	return missed && r.found, err
}

// createEverywhere creates a name as nsqadmin does: in the lookup servers, and a channel also on the topic's nsqds.
func (d *diffTopic) createEverywhere(ctx context.Context, s diffStep, channel string) error {
	d.wanted[""], d.wanted[channel], d.requested[""], d.requested[channel] = true, true, true, true
	d.awaitsNSQD = true
	if _, err := d.write(ctx, s, d.path("create", channel)); err != nil {
		return err
	}
	for _, p := range d.nsqds {
		if !p.has[""] {
			continue
		}
		if err := d.createOnNSQD(ctx, p, channel); err != nil {
			return err
		}
	}
	return nil
}

// deleteEverywhere deletes a name as nsqadmin does: in the lookup servers, and then on the nsqds. It first looks for a
// channel at one peer, because every peer must be able to delete what a client has seen.
func (d *diffTopic) deleteEverywhere(ctx context.Context, s diffStep, channel string) error {
	reader := d.fleet.cluster.Peers[s.reader]
	var listed struct{ Channels []string }
	if channel != "" {
		if _, err := d.fleet.get(ctx, reader.URL("/channels"+d.query()), &listed); err != nil {
			return err
		}
		d.tracef("  peer %s lists the channels %v", reader.Name(), listed.Channels)
	}
	missed, err := d.write(ctx, s, d.path("delete", channel))
	if err != nil {
		return err
	}
	// A queued UNREGISTER can remove an ephemeral name between the two requests (docs/differences.md, 3).
	mayBeGone := registry.IsEphemeral(d.name) && d.withdrawn[""] ||
		registry.IsEphemeral(channel) && d.withdrawn[channel]
	if missed && slices.Contains(listed.Channels, channel) && !mayBeGone {
		d.failures = append(d.failures, diffMismatch{kind: "a listed channel could not be deleted", detail: channel})
	}
	isDeleted := func(name string, _ bool) bool { return channel == "" || name == channel }
	maps.DeleteFunc(d.wanted, isDeleted)
	maps.DeleteFunc(d.requested, isDeleted)
	maps.DeleteFunc(d.committed, isDeleted)
	for _, p := range d.nsqds {
		if err := d.deleteOnNSQD(ctx, p, channel); err != nil {
			return err
		}
	}
	return nil
}

// tombstone hides an nsqd in all servers, after it has looked whether one peer lists the nsqd.
func (d *diffTopic) tombstone(ctx context.Context, s diffStep, p *diffPlacement) error {
	reader := d.fleet.cluster.Peers[s.reader]
	var listed diffLookup
	found, err := d.fleet.get(ctx, reader.URL("/lookup"+d.query()), &listed)
	if err != nil {
		return err
	}
	for _, name := range append(listed.Channels, "") {
		d.committed[name] = d.committed[name] || found
	}
	isListed := slices.ContainsFunc(listed.Producers, func(e diffProducer) bool { return e.node() == p.node() })
	d.tracef("  peer %s lists the nsqd: %t", reader.Name(), isListed)
	p.tombstoneIsFirm = p.tombstoneIsFirm || isListed && !p.recreated
	_, err = d.write(ctx, s, "/topic/tombstone"+d.query()+"&node="+url.QueryEscape(p.node()))
	return err
}
