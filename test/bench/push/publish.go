package push

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

const (
	publishTopic = "orders"
	publishers   = 64
	nsqds        = 5
)

// Publish sends messages while nsqds and peers fail, and counts what is lost.
// It returns a table whose first row is the header.
func Publish(ctx context.Context, cfg Config) (rows [][]string, err error) {
	w, err := newWorld(ctx, cfg)
	if err != nil {
		return rows, err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	var all []*nsqd
	for i := range nsqds {
		n, err := w.startNSQD(ctx, fmt.Sprint("nsqd-", i))
		if err != nil {
			return rows, err
		}
		all = append(all, n)
	}
	kill := func(ctx context.Context) error {
		sleep(ctx, time.Second)
		if err := all[0].Kill(); err != nil {
			return err
		}
		return lab.Start(context.WithoutCancel(ctx), all[0])
	}
	disturb := func(ctx context.Context) error { return w.disturb(ctx, all) }
	rows = [][]string{
		{"faults", "messages", "duration", "not acknowledged", "lost", "duplicates", "longest Publish"},
	}
	var violations error
	for _, phase := range []struct {
		name     string
		messages int
		disturb  func(context.Context) error
		mayLose  bool // A killed nsqd loses the messages that it has in memory.
	}{
		{"restarted, frozen and drained nsqds, killed peers", cfg.Messages, disturb, false},
		{"an nsqd killed by SIGKILL", cfg.Messages / 10, kill, true},
	} {
		r, err := w.traffic(ctx, phase.messages, phase.disturb)
		if err != nil {
			return rows, errors.Join(violations, err)
		}
		rows = append(rows, []string{
			phase.name, fmt.Sprint(phase.messages), milliseconds(r.took), fmt.Sprint(r.unacknowledged),
			fmt.Sprint(r.Missing), fmt.Sprint(r.Duplicates), milliseconds(r.longest),
		})
		if r.Missing > 0 && !phase.mayLose {
			violations = errors.Join(violations, fmt.Errorf("%d acknowledged messages are lost", r.Missing))
		}
		if r.longest > discovery.PublishTimeout+time.Second { // A busy machine may add a second.
			violations = errors.Join(violations, fmt.Errorf("a Publish took %v", r.longest))
		}
	}
	return rows, violations
}

// trafficResult is what became of the messages of one phase.
type trafficResult struct {
	lab.Delivery
	unacknowledged int
	took           time.Duration
	longest        time.Duration // The duration of the slowest Publish.
}

// traffic publishes and consumes messages while disturb runs, which is ended with the last one.
func (w *world) traffic(ctx context.Context, messages int, disturb func(context.Context) error) (trafficResult, error) {
	consumer, err := lab.NewConsumer(lab.ConsumerConfig{
		Topic: publishTopic, Channel: fmt.Sprint("c", messages), PollInterval: time.Minute,
		Configure: func(c *nsq.Config) { c.MaxInFlight = 1000 },
	})
	if err != nil {
		return trafficResult{}, err
	}
	if err := discovery.Connect(consumer.Consumer, publishTopic, w.peers.HTTPAddresses()...); err != nil {
		return trafficResult{}, err
	}
	defer consumer.Stop()
	producer, err := discovery.NewProducer(nsq.NewConfig(), w.peers.HTTPAddresses()...)
	if err != nil {
		return trafficResult{}, err
	}
	defer producer.Stop()
	during, end := context.WithCancel(ctx)
	defer end()
	disturbed := make(chan error, 1)
	go func() { disturbed <- disturb(during) }()
	began := time.Now()
	var running sync.WaitGroup
	var traffic lab.Traffic
	var started atomic.Int64
	var slowest [publishers]time.Duration
	for i := range publishers {
		running.Go(func() {
			for ctx.Err() == nil && started.Add(1) <= int64(messages) {
				start := time.Now()
				traffic.Publish(1, func(bodies []string) error {
					return producer.Publish(publishTopic, []byte(bodies[0]))
				})
				slowest[i] = max(slowest[i], time.Since(start))
			}
		})
	}
	running.Wait()
	took := time.Since(began)
	end()
	if err := <-disturbed; err != nil {
		return trafficResult{}, err
	}
	delivery := traffic.DeliveryTo(consumer)
	for before := (lab.Delivery{}); delivery.Missing > 0 && delivery != before && sleep(ctx, 15*time.Second); {
		before, delivery = delivery, traffic.DeliveryTo(consumer)
	}
	return trafficResult{
		Delivery: delivery, unacknowledged: len(traffic.Errors()), took: took, longest: slices.Max(slowest[:]),
	}, ctx.Err()
}

// disturb does one thing after another to the nsqds and peers until ctx ends, and heals it.
func (w *world) disturb(ctx context.Context, all []*nsqd) error {
	always := context.WithoutCancel(ctx)
	for i := 0; sleep(ctx, 500*time.Millisecond); i++ {
		n := all[rand.IntN(len(all))]
		var err error
		switch i % 4 {
		case 0:
			if err = n.Stop(patience); err == nil {
				err = lab.Start(always, n)
			}
		case 1:
			if err = n.Signal(syscall.SIGSTOP); err == nil {
				sleep(ctx, 5*time.Second)
				err = n.Signal(syscall.SIGCONT)
			}
		case 2:
			peer := w.peers.Peers[rand.IntN(len(w.peers.Peers))]
			if err = peer.Kill(); err == nil {
				err = lab.Start(always, peer)
			}
		case 3:
			if err = w.setDrain(always, n, true); err == nil {
				sleep(ctx, 2*time.Second)
				err = w.setDrain(always, n, false)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// setDrain marks an nsqd, which may have to connect first, or ends that.
func (w *world) setDrain(ctx context.Context, n *nsqd, on bool) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return supervisor.Poll(ctx, func(ctx context.Context) error {
		path := fmt.Sprintf("/v1/nsqds/%s?drain=%v", n.tcp, on)
		_, err := lab.AdminRequest(ctx, http.MethodPut, w.peers.Peers[0].URL(path))
		return err
	})
}
