package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
)

// batchSize is how many messages nsqd.publish publishes.
const batchSize = 100

// nsqd is a real nsqd that is configured with all servers.
type nsqd struct {
	*lab.NSQD
	w      *world
	parsed *nsqdLog // The log since the last start.
}

// launchNSQD starts an nsqd that has the given channels by topic. It returns as soon as the nsqd accepts messages.
func (w *world) launchNSQD(topics map[string][]string, args ...string) *nsqd {
	d := w.newNSQD(topics, args...)
	d.start()
	w.must(d.WaitReady(w.ctx))
	return d
}

// newNSQD is launchNSQD without the start.
func (w *world) newNSQD(topics map[string][]string, args ...string) *nsqd {
	dir, err := os.MkdirTemp(w.dir, "nsqd-")
	w.must(err)
	d, err := lab.NewNSQD(w.group, supervisor.NSQDConfig{
		Name: "nsqd", Path: w.job.Binaries.NSQD, Dir: dir,
		Lookupds: w.servers.V1(), Args: append([]string{"-mem-queue-size=200"}, args...),
	})
	w.must(err)
	w.must(target.WriteNSQDMetadata(d.Data, topics))
	return &nsqd{w: w, NSQD: d}
}

// start starts the process. Its output is appended to that of earlier runs, which log skips.
func (d *nsqd) start() {
	var offset int64
	if d.parsed != nil {
		offset = d.log().offset
	}
	d.parsed = &nsqdLog{offset: offset}
	d.w.must(d.Start())
}

// log returns what the nsqd has logged since its last start.
func (d *nsqd) log() *nsqdLog {
	d.w.must(d.parsed.update(d.LogPath()))
	return d.parsed
}

// awaitGreeting waits until an nsqd that has a topic has greeted all servers, and returns how long that took it.
// In that window it creates topics without their channels.
func (d *nsqd) awaitGreeting() time.Duration {
	d.w.await("the nsqd has greeted all servers", func() bool { return d.log().greeting() != nil })
	events := d.parsed.greeting()
	return events[len(events)-1].at.Sub(events[0].at)
}

// startNSQD starts an empty nsqd and gives it a second to connect to the servers.
func (w *world) startNSQD() *nsqd {
	d := w.launchNSQD(nil)
	w.sleep(time.Second)
	return d
}

// startInstallation starts the servers and an nsqd that has topic t with the channels a and b.
func (w *world) startInstallation(cfg target.LookupdConfig) *nsqd {
	w.startServers(cfg)
	d := w.launchNSQD(map[string][]string{"t": {"a", "b"}})
	d.awaitRegistration()
	return d
}

// awaitRegistration waits until the nsqd has registered its names with every server. nsqd registers a new topic only
// after that.
func (d *nsqd) awaitRegistration() {
	d.post("/topic/create?topic=marker", "")
	d.w.await("the nsqd is registered", func() bool {
		listed, _ := d.listed("marker")
		return listed
	})
	d.w.sleep(time.Second)
}

func (d *nsqd) post(path, body string) { d.w.must(d.Post(d.w.ctx, path, body)) }

// publish publishes a batch of messages that all have the given body, as soon as the nsqd accepts connections.
func (d *nsqd) publish(topic, body string) {
	d.w.must(d.Publish(d.w.ctx, topic, slices.Repeat([]string{body}, batchSize)...))
}

func (d *nsqd) topics() map[string]nsqstats.Topic {
	topics, err := d.Topics(d.w.ctx)
	d.w.must(err)
	return topics
}

// hasChannel reports whether the nsqd has created a channel.
func (d *nsqd) hasChannel(topic, channel string) bool {
	_, ok := d.topics()[topic].Channel(channel)
	return ok
}

// listed reports whether a lookup on the survivor returns the nsqd. ok is false if the lookup fails.
func (d *nsqd) listed(topic string) (listed, ok bool) { return d.listedOn(d.w.survivor, topic) }

// listedAnywhere reports whether a lookup on any server returns the nsqd.
func (d *nsqd) listedAnywhere(topic string) bool {
	return slices.ContainsFunc(d.w.servers.Nodes, func(n *target.Node) bool {
		listed, _ := d.listedOn(n, topic)
		return listed
	})
}

func (d *nsqd) listedOn(server *target.Node, topic string) (listed, ok bool) {
	status, body, err := supervisor.Get(d.w.ctx, "http://"+server.HTTP+"/lookup?topic="+topic)
	if err != nil || status != http.StatusOK {
		return false, status == http.StatusNotFound
	}
	type producer struct {
		Host string `json:"broadcast_address"`
		Port int    `json:"http_port"`
	}
	var lookup struct{ Producers []producer }
	d.w.must(json.Unmarshal(body, &lookup))
	return slices.Contains(lookup.Producers, producer{d.Host, d.Ports.HTTP}), true
}

// unlisted reports whether a lookup of topic t succeeds and does not return the nsqd.
func (d *nsqd) unlisted() bool {
	listed, ok := d.listed("t")
	return ok && !listed
}

// startConsumer starts a consumer that queries the given servers, or all of them if there are none.
func (w *world) startConsumer(topic, channel string, servers ...string) *lab.Consumer {
	c, err := lab.NewConsumer(lab.ConsumerConfig{Topic: topic, Channel: channel, PollInterval: time.Second})
	w.must(err)
	if len(servers) == 0 {
		servers = w.servers.HTTP()
	}
	// Connecting includes the first lookup, whose duration belongs to what the caller measures.
	connected := make(chan error, 1)
	go func() { connected <- c.ConnectToNSQLookupds(servers) }()
	w.cleanups = append(w.cleanups, func() error {
		defer c.Stop()
		return <-connected
	})
	return c
}

// connectConsumer returns a consumer of topic t that has received messages from the nsqd.
func (w *world) connectConsumer(d *nsqd, channel string) *lab.Consumer {
	c := w.startConsumer("t", channel)
	body := fmt.Sprint("hello ", channel, d.Ports.HTTP)
	w.await("a consumer of channel "+channel+" receives messages", func() bool {
		d.post("/pub?topic=t", body)
		return c.Count(body) > 0
	})
	return c
}

// flushQuickly makes nsqd send messages after its shortest delay instead of 250 ms.
func flushQuickly(cfg *nsq.Config) { cfg.OutputBufferTimeout = 25 * time.Millisecond }

// drain subscribes to a channel, which creates it if necessary, and returns how many of its messages have the body.
// The consumer takes a moment to disconnect, and then closes stopped.
func (d *nsqd) drain(ch channel, body string) (count int, stopped <-chan int) {
	c, err := lab.NewConsumer(lab.ConsumerConfig{Topic: ch.topic, Channel: ch.name, Configure: flushQuickly})
	d.w.must(err)
	d.w.must(c.ConnectToNSQD(d.TCPAddress()))
	topic, end := url.QueryEscape(ch.topic), fmt.Sprint("end ", time.Now().UnixNano())
	d.w.await("the consumer has subscribed", func() bool { return d.hasChannel(ch.topic, ch.name) })
	d.post("/pub?topic="+topic, end)
	d.w.await("the consumer has drained "+ch.String(), func() bool { return c.Count(end) > 0 })
	c.Stop()
	return c.Count(body), c.StopChan
}

// received returns a condition that holds once a whole batch has arrived.
func received(c *lab.Consumer, body string) func() bool {
	return func() bool { return c.Count(body) >= batchSize }
}
