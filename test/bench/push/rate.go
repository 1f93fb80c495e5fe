package push

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/discovery/discoverytest"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
)

const (
	// nsqd drops the messages of an ephemeral topic that exceed its memory queue, so no disk limits the rate.
	rateTopic       = "rate#ephemeral"
	rateMessageSize = 200

	minShareOfPlain   = 0.9
	minShareOfHealthy = 0.8
)

// publishFunc publishes one message and waits for the response.
type publishFunc func(topic string, body []byte) error

// rateRun is the state of Rate.
type rateRun struct {
	*world
	rounds int
	phase  time.Duration // phase is the duration of one sample.
	judge  bool          // judge is false if the samples are too short to compare.

	rows       [][]string
	violations error
}

// Rate compares discovery.Producer with go-nsq's Producer, and with itself while nsqds are frozen.
// It returns a table whose first row is the header.
func Rate(ctx context.Context, cfg Config) (_ [][]string, err error) {
	w, err := newWorld(ctx, cfg)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	r := &rateRun{world: w, rounds: 9, phase: 500 * time.Millisecond, judge: true}
	fleetSizes, frozenFor := []int{1, 3, 200, 2000}, 20*time.Second
	if cfg.Quick {
		r.rounds, r.phase, r.judge = 1, 100*time.Millisecond, false
		fleetSizes, frozenFor = []int{3}, time.Second
	}
	r.rows = [][]string{{
		"nsqds", "callers", "compared with", "its messages a second", "discovery.Producer's", "ratio",
		"its CPU time for each", "discovery.Producer's",
	}}
	port, err := r.startNSQDOnAllAddresses(ctx)
	if err != nil {
		return nil, err
	}
	for _, size := range fleetSizes {
		if err := r.compareWithPlain(ctx, port, size); err != nil {
			return r.rows, err
		}
	}
	for _, callers := range []int{1, 64} {
		if err := r.compareWithHealthy(ctx, callers, frozenFor); err != nil {
			return r.rows, err
		}
	}
	return r.rows, r.violations
}

// startNSQDOnAllAddresses starts an nsqd that stands in for a fleet, with one loopback address for each member.
func (r *rateRun) startNSQDOnAllAddresses(ctx context.Context) (port int, _ error) {
	ports, err := testutil.FreePorts(2)
	if err != nil {
		return 0, err
	}
	d, err := lab.NewNSQD(r.Group, supervisor.NSQDConfig{
		Name: "fleet", Path: r.nsqd, Dir: r.dir, Ports: supervisor.NSQPorts{TCP: ports[0], HTTP: ports[1]},
		Args: []string{fmt.Sprint("-tcp-address=0.0.0.0:", ports[0]), "-log-level=warn"},
	})
	if err != nil {
		return 0, err
	}
	return ports[0], lab.Start(ctx, d)
}

// compareWithPlain alternates between discovery.Producer and one nsq.Producer for each nsqd, which take turns.
func (r *rateRun) compareWithPlain(ctx context.Context, port, size int) error {
	addresses, plain := make([]string, size), make([]*nsq.Producer, size)
	for i := range size {
		addresses[i] = fmt.Sprintf("127.0.%d.%d:%d", i/250, 1+i%250, port)
		p, err := nsq.NewProducer(addresses[i], lab.QuietConfig())
		if err != nil {
			return err
		}
		defer p.Stop()
		if err := p.Ping(); err != nil {
			return err
		}
		plain[i] = p
	}
	var turn atomic.Int64
	publishPlain := func(topic string, body []byte) error { return plain[int(turn.Add(1))%size].Publish(topic, body) }

	lookupd := discoverytest.NewServer()
	defer lookupd.Close()
	lookupd.Set(rateTopic, addresses...)
	producer, err := discovery.NewProducer(nsq.NewConfig(), lookupd.URL)
	if err != nil {
		return err
	}
	defer producer.Stop()
	if err := connectToAll(ctx, producer, size); err != nil {
		return err
	}

	for _, callers := range []int{1, 64} {
		var reference, measured samples
		for range r.rounds {
			if err := reference.take(publishPlain, callers, r.phase); err != nil {
				return err
			}
			if err := measured.take(producer.Publish, callers, r.phase); err != nil {
				return err
			}
		}
		r.addRow(fmt.Sprint(size), callers, "nsq.Producer", reference, measured, minShareOfPlain)
	}
	return ctx.Err()
}

// compareWithHealthy measures a producer before 6 of 16 nsqds are frozen, and again from some time after that.
func (r *rateRun) compareWithHealthy(ctx context.Context, callers int, frozenFor time.Duration) (err error) {
	const size, frozen = 16, 6
	var fleet []*nsqd
	defer func() {
		for _, n := range fleet {
			err = errors.Join(err, n.Kill())
		}
	}()
	for i := range size {
		n, err := r.startNSQD(ctx, fmt.Sprintf("nsqd-%d-%d", callers, i))
		if err != nil {
			return err
		}
		fleet = append(fleet, n)
	}
	producer, err := discovery.NewProducer(nsq.NewConfig(), r.peers.HTTPAddresses()...)
	if err != nil {
		return err
	}
	defer producer.Stop()
	if err := connectToAll(ctx, producer, size); err != nil {
		return err
	}

	// One long sample includes every wait for a frozen nsqd, which a median of short ones would hide.
	duration := frozenFor * 3 / 4
	var healthy, degraded samples
	if err := healthy.take(producer.Publish, callers, duration); err != nil {
		return err
	}
	for _, n := range fleet[:frozen] {
		if err := n.Signal(syscall.SIGSTOP); err != nil {
			return err
		}
	}
	if err := new(samples).take(producer.Publish, callers, frozenFor); err != nil {
		return err
	}
	if err := degraded.take(producer.Publish, callers, duration); err != nil {
		return err
	}
	r.addRow(fmt.Sprintf("%d, of which %d frozen", size, frozen), callers, "none frozen", healthy, degraded,
		minShareOfHealthy)
	return ctx.Err()
}

// connectToAll publishes until the producer has exactly size nsqds, and all are ready.
func connectToAll(ctx context.Context, producer *discovery.Producer, size int) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	isNotReady := func(n discovery.NSQDStatus) bool { return n.State != discovery.StateReady }
	for {
		if err := producer.PublishContext(ctx, rateTopic, []byte("m")); err != nil {
			return fmt.Errorf("connect to %d nsqds: %w", size, err)
		}
		if nsqds := producer.NSQDs(); len(nsqds) == size && !slices.ContainsFunc(nsqds, isNotReady) {
			return nil
		}
	}
}

func (r *rateRun) addRow(fleet string, callers int, name string, reference, measured samples, minRatio float64) {
	ratios := make([]float64, len(measured.rates))
	for i := range ratios {
		ratios[i] = measured.rates[i] / reference.rates[i]
	}
	ratio := median(ratios)
	r.rows = append(r.rows, []string{
		fleet, fmt.Sprint(callers), name,
		fmt.Sprintf("%.0f", median(reference.rates)), fmt.Sprintf("%.0f", median(measured.rates)),
		fmt.Sprintf("%.2f", ratio),
		fmt.Sprintf("%.1f µs", median(reference.cpuMicros)), fmt.Sprintf("%.1f µs", median(measured.cpuMicros)),
	})
	if r.judge && ratio < minRatio {
		r.violations = errors.Join(r.violations, fmt.Errorf("%s nsqds, %d callers: the rate is %.2f of %s, want %.2f",
			fleet, callers, ratio, name, minRatio))
	}
}

// samples has the messages a second, and this process's CPU time for each message.
type samples struct{ rates, cpuMicros []float64 }

// take adds a sample in which each caller publishes in a loop.
func (s *samples) take(publish publishFunc, callers int, duration time.Duration) error {
	var running sync.WaitGroup
	var published atomic.Int64
	errs, body := make([]error, callers), make([]byte, rateMessageSize)
	started, cpuBefore := time.Now(), target.CPUTime(os.Getpid())
	for i := range callers {
		running.Go(func() {
			for errs[i] == nil && time.Since(started) < duration {
				errs[i] = publish(rateTopic, body)
				published.Add(1)
			}
		})
	}
	running.Wait()
	count := float64(published.Load())
	s.rates = append(s.rates, count/time.Since(started).Seconds())
	s.cpuMicros = append(s.cpuMicros, float64((target.CPUTime(os.Getpid())-cpuBefore).Microseconds())/count)
	return errors.Join(errs...)
}

func median(values []float64) float64 {
	return load.Quantile(slices.Sorted(slices.Values(values)), 0.5)
}
