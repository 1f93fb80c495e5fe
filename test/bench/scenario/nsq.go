package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/bench/target"
)

// batchSize is how many messages nsqd.publish publishes.
const batchSize = 100

// nsqd is a real nsqd that is configured with all servers.
type nsqd struct {
	*supervisor.Process
	w    *world
	port int // The HTTP port.
}

// launchNSQD starts an nsqd that has the given channels by topic. It returns as soon as the nsqd accepts messages.
func (w *world) launchNSQD(topics map[string][]string, args ...string) *nsqd {
	ports, err := testutil.FreePorts(2)
	w.must(err)
	dir, err := os.MkdirTemp(w.dir, "nsqd-")
	w.must(err)
	p, err := w.group.NewNSQD(supervisor.NSQDConfig{
		Name: "nsqd", Path: w.job.Binaries.NSQD, Dir: dir, Ports: supervisor.NSQPorts{TCP: ports[0], HTTP: ports[1]},
		Lookupds: w.servers.V1(), Args: append(args, "-mem-queue-size=200"),
	})
	w.must(err)
	w.must(target.WriteNSQDMetadata(filepath.Join(dir, "nsqd"), topics))
	w.must(p.Start())
	w.must(p.WaitReady(w.ctx))
	return &nsqd{Process: p, w: w, port: ports[1]}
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

func (d *nsqd) post(path, body string) {
	if status := d.w.post(supervisor.Address(d.port), path, body); status != http.StatusOK {
		d.w.must(fmt.Errorf("nsqd: POST %s: status %d", path, status))
	}
}

// publish publishes a batch of messages that all have the given body.
func (d *nsqd) publish(topic, body string) {
	d.post("/mpub?topic="+topic, strings.Repeat(body+"\n", batchSize))
}

// hasChannel reports whether the nsqd has created a channel.
func (d *nsqd) hasChannel(topic, channel string) bool {
	url := fmt.Sprintf("http://%s/stats?format=json&include_mem=false&topic=%s", supervisor.Address(d.port), topic)
	_, body, err := supervisor.Get(d.w.ctx, url)
	d.w.must(err)
	type channelStats struct {
		Name string `json:"channel_name"`
	}
	var stats struct {
		Topics []struct{ Channels []channelStats }
	}
	d.w.must(json.Unmarshal(body, &stats))
	return len(stats.Topics) > 0 && slices.Contains(stats.Topics[0].Channels, channelStats{channel})
}

// listed reports whether a lookup on the survivor returns the nsqd. ok is false if the lookup fails.
func (d *nsqd) listed(topic string) (listed, ok bool) {
	status, body, err := supervisor.Get(d.w.ctx, "http://"+d.w.survivor.HTTP+"/lookup?topic="+topic)
	if err != nil || status != http.StatusOK {
		return false, status == http.StatusNotFound
	}
	type producer struct {
		Port int `json:"http_port"`
	}
	var lookup struct{ Producers []producer }
	d.w.must(json.Unmarshal(body, &lookup))
	return slices.Contains(lookup.Producers, producer{d.port}), true
}

// unlisted reports whether a lookup of topic t succeeds and does not return the nsqd.
func (d *nsqd) unlisted() bool {
	listed, ok := d.listed("t")
	return ok && !listed
}

// consumer is a go-nsq consumer that polls the servers every second.
type consumer struct {
	mu     sync.Mutex
	counts map[string]int // Received messages by body.
}

// startConsumer starts a consumer that queries the given servers, or all of them if there are none.
func (w *world) startConsumer(topic, channel string, servers ...string) *consumer {
	cfg := nsq.NewConfig()
	cfg.LookupdPollInterval = time.Second
	cfg.MaxInFlight = 20_000 // With less, go-nsq may leave a new connection without messages for 5 s.
	client, err := nsq.NewConsumer(topic, channel, cfg)
	w.must(err)
	client.SetLogger(nil, nsq.LogLevelError)
	c := &consumer{counts: map[string]int{}}
	client.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.counts[string(m.Body)]++
		return nil
	}))
	if len(servers) == 0 {
		servers = w.servers.HTTP()
	}
	// Connecting includes the first lookup, whose duration belongs to what the caller measures.
	connected := make(chan error, 1)
	go func() { connected <- client.ConnectToNSQLookupds(servers) }()
	w.cleanups = append(w.cleanups, func() error {
		defer client.Stop()
		return <-connected
	})
	return c
}

// connectConsumer returns a consumer of topic t that has received messages from the nsqd.
func (w *world) connectConsumer(d *nsqd, channel string) *consumer {
	c := w.startConsumer("t", channel)
	body := fmt.Sprint("hello ", channel, d.port)
	w.await("a consumer of channel "+channel+" receives messages", func() bool {
		d.post("/pub?topic=t", body)
		return c.count(body) > 0
	})
	return c
}

func (c *consumer) count(body string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[body]
}

// received returns a condition that holds once a whole batch has arrived.
func (c *consumer) received(body string) func() bool {
	return func() bool { return c.count(body) >= batchSize }
}
