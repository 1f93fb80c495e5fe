package load

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lookupd/lookupd/internal/supervisor"
	v1 "github.com/lookupd/lookupd/internal/v1"
)

const (
	// probeTimeout is how long nsqd waits for a response.
	probeTimeout = time.Second
	// etcdProbeTimeout is short because etcd drops a request that it has forwarded to a dead leader. A longer timeout
	// would be counted as part of etcd's failover.
	etcdProbeTimeout = 100 * time.Millisecond
	// recoveryTimeout limits how long Probes.Wait waits.
	recoveryTimeout = time.Minute
)

// Probes are clients that each repeat one request, to find out what an outage looks like to them.
type Probes struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu     sync.Mutex
	latest []time.Time // For each probe, when its latest successful request was sent.
	outage Outage
}

// Outage is what the probes saw after their first successful request.
type Outage struct {
	Gap        time.Duration // The longest time from sending a request until that probe's next success.
	Requests   int
	Refused    int // Requests that failed or timed out.
	FirstError error
}

// NewProbes returns an empty set of probes. The caller must call Stop.
func NewProbes(ctx context.Context) *Probes {
	p := &Probes{}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

// Lookup adds a consumer that looks up the topic that the Register probes register.
func (p *Probes) Lookup(address string, interval time.Duration) {
	client := &http.Client{Timeout: probeTimeout, Transport: &http.Transport{}}
	p.add(interval, client.CloseIdleConnections, func() error {
		response, err := client.Get("http://" + address + "/lookup?topic=probe")
		if err != nil {
			return err
		}
		body, err := io.ReadAll(response.Body)
		if response.StatusCode != http.StatusOK {
			err = fmt.Errorf("lookup: status %d: %.100s", response.StatusCode, body)
		}
		return errors.Join(err, response.Body.Close())
	})
}

// Register adds an nsqd that registers and unregisters a channel in turn, so that each request needs a commit.
func (p *Probes) Register(address string, interval time.Duration) {
	nsqd := &probeNSQD{address: address}
	p.add(interval, nsqd.close, func() error {
		err := nsqd.toggle()
		if err != nil && !errors.Is(err, ErrNotOK) {
			nsqd.close()
		}
		return err
	})
}

// Etcd adds a client that writes a key and a client that reads it linearizably.
func (p *Probes) Etcd(endpoint string, interval time.Duration) error {
	for _, op := range []clientv3.Op{clientv3.OpPut("probe", "value"), clientv3.OpGet("probe")} {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
		if err != nil {
			return err
		}
		p.add(interval, func() { _ = client.Close() }, func() error {
			ctx, cancel := context.WithTimeout(context.Background(), etcdProbeTimeout)
			defer cancel()
			_, err := client.Do(ctx, op)
			return err
		})
	}
	return nil
}

func (p *Probes) add(interval time.Duration, cleanup func(), request func() error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := len(p.latest)
	p.latest = append(p.latest, time.Time{})
	p.wg.Go(func() {
		defer cleanup()
		var waitingSince time.Time
		var err error
		for p.ctx.Err() == nil {
			sent := time.Now()
			if err == nil {
				waitingSince = sent
			}
			err = request()
			p.record(id, sent, time.Since(waitingSince), err)
			select {
			case <-p.ctx.Done():
			case <-time.After(interval/2 + rand.N(interval)):
			}
		}
	})
}

func (p *Probes) record(id int, sent time.Time, waited time.Duration, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.latest[id].IsZero() {
		p.outage.Requests++
		p.outage.Gap = max(p.outage.Gap, waited)
		if err != nil {
			if p.outage.Refused++; p.outage.FirstError == nil {
				p.outage.FirstError = err
			}
		}
	}
	if err == nil {
		p.latest[id] = sent
	}
}

// Wait returns once every probe has succeeded with a request that it sent after the given time.
func (p *Probes) Wait(after time.Time) error {
	ctx, cancel := context.WithTimeout(p.ctx, recoveryTimeout)
	defer cancel()
	return supervisor.Poll(ctx, func(context.Context) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		for id, sent := range p.latest {
			if !sent.After(after) {
				return errors.Join(fmt.Errorf("probe %d gets no successful response", id), p.outage.FirstError)
			}
		}
		return nil
	})
}

// Stop waits for the requests in flight and returns what the probes saw. It is idempotent.
func (p *Probes) Stop() Outage {
	p.cancel()
	p.wg.Wait()
	return p.outage
}

// probeNSQD is the connection of a Register probe.
type probeNSQD struct {
	address    string
	conn       *v1.Conn
	registered bool
}

func (n *probeNSQD) toggle() (err error) {
	if n.conn == nil {
		if n.conn, err = v1.Dial(context.Background(), n.address, probeTimeout); err != nil {
			return err
		}
		// The local address is a unique identity on which nothing listens.
		local := n.conn.LocalAddr().(*net.TCPAddr)
		if err := n.conn.Identify(local.IP.String(), "probe", "1.3.0", local.Port, local.Port); err != nil {
			return err
		}
	}
	command := "REGISTER"
	if n.registered {
		command = "UNREGISTER"
	}
	n.registered = !n.registered
	response, err := n.conn.Call(command + " probe c\n")
	if err == nil && response != "OK" {
		err = fmt.Errorf("%w: %s: %.100s", ErrNotOK, command, response)
	}
	return err
}

func (n *probeNSQD) close() {
	if n.conn != nil {
		_ = n.conn.Close()
	}
	n.conn, n.registered = nil, false
}
