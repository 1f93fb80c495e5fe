package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/test/bench/target"
)

// maxGreetingWait is the limit for nsqdLog.greetingWait. Without commits a greeting takes some milliseconds.
const maxGreetingWait = 750 * time.Millisecond

// finding is something that the oracle counts.
type finding struct {
	effect    string
	violation bool // lookupd must never cause it.
}

var (
	startedNSQDs   = finding{"nsqds that started", false}
	responses      = finding{"/channels responses", false}
	deletions      = finding{"acknowledged deletes", false}
	delivered      = finding{"messages that a channel got", false}
	lostInRace     = finding{"messages lost: published before nsqd had greeted its servers", false}
	lostUntold     = finding{"messages lost: no running server had been told of the channel", false}
	lostByServer   = finding{"messages lost: a running server had been told of the channel", true}
	lostUnrepaired = finding{"messages lost: published before the greeting, despite " + repairFlag, true}
	slowGreetings  = finding{"nsqds that the servers kept waiting", true}
	omissions      = finding{"responses without a channel that the server had been told of", true}
	regressions    = finding{"current responses without a channel that an earlier one had", true}
	revivals       = finding{"deleted channels that came back", true}

	findings = []finding{
		startedNSQDs, responses, deletions, delivered, lostInRace, lostUntold,
		lostByServer, lostUnrepaired, slowGreetings, omissions, regressions, revivals,
	}
)

// channel is a channel of a topic.
type channel struct{ topic, name string }

func (c channel) String() string { return c.topic + "/" + c.name }

func (c channel) query() string { return url.Values{"topic": {c.topic}, "channel": {c.name}}.Encode() }

// oracle knows which channels users have created and deleted, and judges the servers by that. It takes what a server
// has been told from the logs of the nsqds, so that a slow machine cannot change a verdict.
type oracle struct {
	w       *world
	episode string
	counts  map[finding]int
	printed map[string]bool
	// repairing is set if the servers run with repairFlag.
	repairing bool

	channels  []channel                  // The channels that must get every message, oldest first.
	committed map[channel]bool           // The channels that a linearizable read has returned.
	deleted   map[channel][]*target.Node // The servers that are known to have applied each deletion.

	logs    map[*nsqdLog]*nsqd         // The log of every nsqd process so far.
	started map[*target.Node]time.Time // When a server was last restarted.
	frozen  *target.Node
}

func newOracle(w *world) *oracle {
	return &oracle{
		w: w, episode: "setup", counts: map[finding]int{}, printed: map[string]bool{},
		committed: map[channel]bool{}, deleted: map[channel][]*target.Node{},
		logs: map[*nsqdLog]*nsqd{}, started: map[*target.Node]time.Time{},
	}
}

// add counts a finding. It prints the evidence for lookupd's violations at once, because a later step may abort.
func (o *oracle) add(f finding, n int, format string, args ...any) {
	o.counts[f] += n
	line := fmt.Sprintf("VIOLATION: %s: %s: %s", o.episode, f.effect, fmt.Sprintf(format, args...))
	if f.violation && o.w.job.System != NSQLookupd && !o.printed[line] {
		o.printed[line] = true
		fmt.Fprintln(os.Stderr, line)
	}
}

func (o *oracle) report() {
	for _, f := range findings {
		n := o.counts[f]
		o.w.observations = append(o.w.observations,
			Observation{Effect: f.effect, Text: fmt.Sprint(n), Count: n, Violation: f.violation})
	}
}

func (o *oracle) channelsOf(topic string) []channel {
	return slices.DeleteFunc(slices.Clone(o.channels), func(c channel) bool { return c.topic != topic })
}

// responsive returns the servers that are neither down nor frozen.
func (o *oracle) responsive() []*target.Node {
	return slices.DeleteFunc(slices.Clone(o.w.servers.Nodes), func(n *target.Node) bool {
		return !n.Running() || n == o.frozen
	})
}

// noteDeletion records a delete. If no server has acknowledged it, the channel may or may not exist from now on.
func (o *oracle) noteDeletion(c channel, acknowledged []*target.Node) {
	o.channels = slices.DeleteFunc(o.channels, func(other channel) bool { return other == c })
	if len(acknowledged) > 0 {
		o.deleted[c] = acknowledged
		o.counts[deletions]++
	}
}

// told reports whether a server has responded to a REGISTER for the channel since its last start. An nsqlookupd in its
// place would then have the channel.
func (o *oracle) told(n *target.Node, c channel) bool {
	for log := range o.logs {
		if log.acknowledged(n.V1, c, o.started[n]) {
			return true
		}
	}
	return false
}

func (o *oracle) readLogs() {
	for _, d := range o.logs {
		d.log()
	}
}

// getChannels requests /channels with nsqd's timeout. ok is false unless the status is 200.
func (w *world) getChannels(n *target.Node, topic, parameters string) (names []string, stale, ok bool) {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + n.HTTP + "/channels?topic=" + url.QueryEscape(topic) + parameters)
	if err != nil {
		return nil, false, false
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, false, false
	}
	var body struct{ Channels []string }
	w.must(json.NewDecoder(response.Body).Decode(&body))
	return body.Channels, response.Header.Get(api.HeaderStale) != "", true
}

// checkServers requests the channels of every topic from every responsive server, as an nsqd would.
func (o *oracle) checkServers() {
	o.readLogs()
	for _, n := range o.responsive() {
		for _, topic := range gateTopics {
			// An error is no finding. If it costs a channel messages, checkDelivery reports that.
			if names, stale, ok := o.w.getChannels(n, topic, ""); ok {
				o.checkResponse(n, topic, names, stale)
			}
		}
	}
}

func (o *oracle) checkResponse(n *target.Node, topic string, names []string, stale bool) {
	o.counts[responses]++
	for _, c := range o.channelsOf(topic) {
		switch {
		case slices.Contains(names, c.name):
		case o.told(n, c):
			o.add(omissions, 1, "server %s omits %s", n.Name(), c)
		case o.committed[c] && !stale:
			o.add(regressions, 1, "server %s omits %s", n.Name(), c)
		}
	}
	for c, applied := range o.deleted {
		if c.topic == topic && slices.Contains(names, c.name) && (!stale || slices.Contains(applied, n)) {
			o.add(revivals, 1, "server %s returns %s", n.Name(), c)
			delete(o.deleted, c)
		}
	}
}

// catchUp reports whether every server serves linearizable reads, and records what these reads prove.
func (o *oracle) catchUp() bool {
	for _, n := range o.w.servers.Nodes {
		for _, topic := range gateTopics {
			names, _, ok := o.w.getChannels(n, topic, "&consistency=linearizable")
			if !ok {
				return false
			}
			for _, name := range names {
				o.committed[channel{topic, name}] = true
			}
		}
	}
	for c := range o.deleted {
		o.deleted[c] = slices.Clone(o.w.servers.Nodes)
	}
	return true
}

// checkGreeting checks that the servers have not prolonged the window in which a new nsqd loses messages.
func (o *oracle) checkGreeting(d *nsqd) {
	o.logs[d.log()] = d
	o.counts[startedNSQDs]++
	var servers []string
	for _, n := range o.responsive() {
		servers = append(servers, n.V1)
	}
	if wait := d.log().greetingWait(servers); wait > maxGreetingWait {
		o.add(slowGreetings, 1, "it waited for %v, not counting the longest response", wait.Round(time.Millisecond))
	}
}

// explainLosses returns for each channel of a topic what the cause is if it lacks the batch that was just published to
// an nsqd. No log of another nsqd may have been read since the publish, or it could credit a server with later news.
func (o *oracle) explainLosses(d *nsqd, topic string) map[channel]finding {
	causes := map[channel]finding{}
	greeting := nsqdLog{events: d.log().greeting()}
	for _, c := range o.channelsOf(topic) {
		known := slices.ContainsFunc(o.responsive(), func(n *target.Node) bool {
			_, queried := greeting.identified(n.V1)
			return queried && o.told(n, c)
		})
		switch blind := slices.Contains(d.log().blindTopics, c.topic); {
		case blind && o.repairing && o.committed[c]:
			causes[c] = lostUnrepaired
		case blind:
			causes[c] = lostInRace
		case known:
			causes[c] = lostByServer
		default:
			causes[c] = lostUntold
		}
	}
	return causes
}

// checkDeletions checks that an nsqd has not created a deleted channel, which would fill up without a consumer.
func (o *oracle) checkDeletions(d *nsqd) {
	for c, applied := range o.deleted {
		if !d.hasChannel(c.topic, c.name) {
			continue
		}
		// A server that has missed the delete may have returned the channel. The nsqd then really has it again.
		if !slices.ContainsFunc(o.responsive(), func(n *target.Node) bool { return !slices.Contains(applied, n) }) {
			o.add(revivals, 1, "a new nsqd has created %s", c)
		}
		delete(o.deleted, c)
	}
}

// checkDelivery drains the channels of an nsqd in turn. Each should have one batch.
func (o *oracle) checkDelivery(d *nsqd, causes map[channel]finding) {
	var consumers []<-chan int
	for _, c := range o.channels {
		got, stopped := d.drain(c, "m")
		consumers = append(consumers, stopped)
		o.counts[delivered] += got
		if got < batchSize {
			o.add(causes[c], batchSize-got, "%s got %d of %d", c, got, batchSize)
		}
	}
	for _, stopped := range consumers {
		<-stopped
	}
}
