package push

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
)

const (
	costTopic = "orders"
	// replaceInterval is the time between two replacements of an nsqd.
	replaceInterval = 250 * time.Millisecond
)

// follower starts a client that follows the nsqds without connecting to them, and returns a function that stops it.
type follower func(client *http.Client, peers []string) (stop func(), err error)

var followers = []struct {
	name  string
	start follower
}{
	{report.Connect, followWithConnect},
	{report.Producer, followWithProducer},
	{report.LongPoller, followWithGoNSQ},
}

// Cost measures what clients cost that follow the nsqds of one topic: idle, and while those are replaced one by one.
// It adds the measurements to the run.
func Cost(ctx context.Context, cfg Config, run *report.Run) (err error) {
	w, err := newWorld(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	c := &costRun{world: w, run: run, clients: 500, phase: 10 * time.Second}
	nsqds := 200
	if cfg.Quick {
		c.clients, c.phase, nsqds = 5, time.Second, 5
	}
	defer func() {
		for _, s := range c.fleet {
			s.Close()
		}
	}()
	for range nsqds {
		if err := c.addNSQD(ctx); err != nil {
			return err
		}
	}
	sleep(ctx, c.phase/2) // The peers check each new nsqd.
	if err := c.measure(ctx, report.NoClients, report.DiscoveryIdle); err != nil {
		return err
	}
	for _, f := range followers {
		if err := c.measureClients(ctx, f.name, f.start); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
	return nil
}

// costRun is the state of Cost.
type costRun struct {
	*world
	run     *report.Run
	clients int
	phase   time.Duration

	fleet        []*load.Session // fleet has the simulated nsqds, oldest first.
	started      int             // started counts all nsqds, including those that were replaced.
	bytes, dials atomic.Int64
}

func (c *costRun) addNSQD(ctx context.Context) error {
	peers := c.peers.TCPAddresses()
	s, err := load.OpenSession(ctx, peers[c.started%len(peers)], load.ProducerHost("nsqd", c.started))
	c.fleet, c.started = append(c.fleet, s), c.started+1
	if err != nil {
		return err
	}
	return s.Register(costTopic, "c")
}

func (c *costRun) measureClients(ctx context.Context, name string, start follower) error {
	for i := range c.clients {
		client := c.newClient(i)
		defer client.CloseIdleConnections()
		stop, err := start(client, c.peers.HTTPAddresses())
		if err != nil {
			return err
		}
		defer stop()
	}
	sleep(ctx, c.phase/2) // go-nsq must have polled each peer once.
	if err := c.measure(ctx, name, report.DiscoveryIdle); err != nil {
		return err
	}
	return c.measure(ctx, name, report.DiscoveryChurn)
}

// measure runs one phase of a workload with the clients that are running.
func (c *costRun) measure(ctx context.Context, client, workload string) error {
	c.bytes.Store(0)
	c.dials.Store(0)
	start, cpuBefore := time.Now(), c.peersCPUTime()
	for step := time.Duration(0); step < c.phase; step += replaceInterval {
		if workload == report.DiscoveryChurn {
			c.fleet[0].Close()
			c.fleet = c.fleet[1:]
			if err := c.addNSQD(ctx); err != nil {
				return err
			}
		}
		sleep(ctx, step+replaceInterval-time.Since(start))
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	addPerSecond := func(metric string, amount float64) {
		c.run.Add(report.Key{Workload: workload, System: client, Metric: metric}, amount/time.Since(start).Seconds())
	}
	addPerSecond(report.Traffic, float64(c.bytes.Load())/float64(c.clients))
	addPerSecond(report.NewConnections, float64(c.dials.Load()))
	addPerSecond(report.Percent, 100*(c.peersCPUTime()-cpuBefore).Seconds())
	return nil
}

func (c *costRun) peersCPUTime() (sum time.Duration) {
	for _, p := range c.peers.Peers {
		sum += target.CPUTime(p.PID())
	}
	return sum
}

// newClient returns an HTTP client that has a loopback address of its own, and whose traffic is counted.
func (c *costRun) newClient(i int) *http.Client {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 2, byte(i/250), byte(1+i%250))}}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		c.dials.Add(1)
		conn, err := dialer.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return countingConn{conn, &c.bytes}, nil
	}
	return &http.Client{Transport: &http.Transport{DialContext: dial}}
}

// countingConn adds up the bytes in both directions.
type countingConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

func (c countingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.bytes.Add(int64(n))
	return n, err
}

// noNSQDs is a filter that keeps a consumer from dialing the simulated nsqds.
type noNSQDs struct{}

func (noNSQDs) Filter([]string) []string { return nil }

func followWithConnect(client *http.Client, peers []string) (func(), error) {
	c, err := lab.NewConsumer(lab.ConsumerConfig{Topic: costTopic, Channel: "c", PollInterval: time.Minute})
	if err != nil {
		return nil, err
	}
	options := discovery.Options{Client: client, Filter: noNSQDs{}}
	return c.Stop, discovery.ConnectWith(c.Consumer, costTopic, options, peers...)
}

func followWithProducer(client *http.Client, peers []string) (func(), error) {
	p, err := discovery.NewProducerWith(nsq.NewConfig(), discovery.Options{Client: client}, peers...)
	if err != nil {
		return nil, err
	}
	return p.Stop, nil
}

func followWithGoNSQ(client *http.Client, peers []string) (func(), error) {
	c, err := lab.NewConsumer(lab.ConsumerConfig{Topic: costTopic, Channel: "c", PollInterval: time.Second})
	if err != nil {
		return nil, err
	}
	c.SetBehaviorDelegate(noNSQDs{})
	c.SetLookupdHttpClient(client)
	return c.Stop, c.ConnectToNSQLookupds(waitingAddresses(peers))
}
