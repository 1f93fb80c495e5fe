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
	{"discovery.Connect", followWithConnect},
	{"discovery.Producer", followWithProducer},
	{"go-nsq, ?wait=800ms", followWithGoNSQ},
}

// Cost measures what clients cost that follow the nsqds of one topic: idle, and while those are replaced one by one.
// It returns a table whose first row is the header.
func Cost(ctx context.Context, cfg Config) (rows [][]string, err error) {
	w, err := newWorld(ctx, cfg)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	c := &costRun{world: w, clients: 500, phase: 10 * time.Second}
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
			return nil, err
		}
	}
	sleep(ctx, c.phase/2) // The peers check each new nsqd.
	rows = [][]string{{"client", "nsqds", "B/s of each client", "new connections a second", "peers, % of a core"}}
	row, err := c.measure(ctx, "none", false)
	if err != nil {
		return rows, err
	}
	rows = append(rows, row)
	for _, f := range followers {
		more, err := c.measureClients(ctx, f.name, f.start)
		if err != nil {
			return rows, fmt.Errorf("%s: %w", f.name, err)
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

// costRun is the state of Cost.
type costRun struct {
	*world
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

func (c *costRun) measureClients(ctx context.Context, name string, start follower) (rows [][]string, _ error) {
	for i := range c.clients {
		client := c.newClient(i)
		defer client.CloseIdleConnections()
		stop, err := start(client, c.peers.HTTPAddresses())
		if err != nil {
			return nil, err
		}
		defer stop()
	}
	sleep(ctx, c.phase/2) // go-nsq must have polled each peer once.
	for _, replace := range []bool{false, true} {
		row, err := c.measure(ctx, name, replace)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// measure returns the row for one phase.
func (c *costRun) measure(ctx context.Context, name string, replace bool) ([]string, error) {
	c.bytes.Store(0)
	c.dials.Store(0)
	start, cpuBefore, condition := time.Now(), c.peersCPUTime(), "idle"
	if replace {
		condition = "4 are replaced each second"
	}
	for step := time.Duration(0); step < c.phase; step += replaceInterval {
		if replace {
			c.fleet[0].Close()
			c.fleet = c.fleet[1:]
			if err := c.addNSQD(ctx); err != nil {
				return nil, err
			}
		}
		sleep(ctx, step+replaceInterval-time.Since(start))
	}
	perSecond := func(amount float64) string { return fmt.Sprintf("%.0f", amount/time.Since(start).Seconds()) }
	return []string{
		name, condition, perSecond(float64(c.bytes.Load()) / float64(c.clients)), perSecond(float64(c.dials.Load())),
		perSecond(100 * (c.peersCPUTime() - cpuBefore).Seconds()),
	}, ctx.Err()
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
