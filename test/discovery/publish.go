package main

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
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

// traffic is numbered messages, and what became of them.
type traffic struct {
	acknowledged []atomic.Bool
	arrived      []atomic.Uint32
	next         atomic.Int64
	failed       atomic.Int64
	longest      atomic.Int64 // Publish, in nanoseconds
	received     atomic.Int64
}

// publish sends numbered messages while nsqds and peers fail, and counts what is lost.
func publish(ctx context.Context, args []string) (err error) {
	fs := flag.NewFlagSet("publish", flag.ContinueOnError)
	messages := fs.Int("messages", 1_000_000, "`number` of messages")
	if err := fs.Parse(args); err != nil {
		return err
	}
	w, err := newWorld(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	var all []*nsqd
	for i := range nsqds {
		n, err := w.startNSQD(ctx, fmt.Sprint("nsqd-", i))
		if err != nil {
			return err
		}
		all = append(all, n)
	}
	lost, err := w.traffic(ctx, "restarted, frozen and drained nsqds, killed peers", *messages, func(ctx context.Context) error { return w.disturb(ctx, all) })
	if err != nil {
		return err
	}
	// What nsqd holds in memory goes with a kill.
	killed := func(ctx context.Context) error {
		sleep(ctx, time.Second)
		if err := all[0].Kill(); err != nil {
			return err
		}
		return lab.Start(context.WithoutCancel(ctx), all[0])
	}
	if _, err = w.traffic(ctx, "an nsqd killed by SIGKILL", *messages/10, killed); err == nil && lost > 0 {
		err = fmt.Errorf("%d acknowledged messages are lost", lost)
	}
	return err
}

// traffic publishes and consumes messages while disturb runs, which is ended with the last one.
func (w *world) traffic(ctx context.Context, what string, messages int, disturb func(context.Context) error) (lost int, err error) {
	t := &traffic{acknowledged: make([]atomic.Bool, messages), arrived: make([]atomic.Uint32, messages)}
	config := nsq.NewConfig()
	config.MaxInFlight = 1000
	consumer, err := nsq.NewConsumer(publishTopic, fmt.Sprint("c", messages), config)
	if err != nil {
		return 0, err
	}
	consumer.SetLogger(nil, nsq.LogLevelMax)
	consumer.AddConcurrentHandlers(nsq.HandlerFunc(func(m *nsq.Message) error {
		if n := binary.BigEndian.Uint64(m.Body); n < uint64(messages) {
			t.arrived[n].Add(1)
			t.received.Add(1)
		}
		return nil
	}), 8)
	if err := discovery.Connect(consumer, publishTopic, w.peers.HTTPAddresses()...); err != nil {
		return 0, err
	}
	defer consumer.Stop()
	producer, err := discovery.NewProducer(nsq.NewConfig(), w.peers.HTTPAddresses()...)
	if err != nil {
		return 0, err
	}
	defer producer.Stop()
	during, end := context.WithCancel(ctx)
	defer end()
	disturbed := make(chan error, 1)
	go func() { disturbed <- disturb(during) }()
	began := time.Now()
	var running sync.WaitGroup
	for range publishers {
		running.Add(1)
		go func() {
			defer running.Done()
			t.publish(ctx, producer)
		}()
	}
	running.Wait()
	took := time.Since(began)
	end()
	if err := <-disturbed; err != nil {
		return 0, err
	}
	duplicates := 0
	for before := int64(-1); ; { // until nothing more comes for 15 s
		if now := t.received.Load(); now == before || ctx.Err() != nil {
			break
		} else {
			before = now
		}
		if t.missing() == 0 {
			break
		}
		sleep(ctx, 15*time.Second)
	}
	for i := range t.arrived {
		duplicates += max(0, int(t.arrived[i].Load())-1)
	}
	lost = t.missing()
	fmt.Printf("%s: %d messages in %v, %d not acknowledged, %d acknowledged and lost, %d duplicates, longest Publish %v of at most %v\n",
		what, messages, took.Round(time.Second), t.failed.Load(), lost, duplicates, time.Duration(t.longest.Load()).Round(time.Millisecond), discovery.PublishTimeout)
	const machine = time.Second // what a busy one may add
	if longest := time.Duration(t.longest.Load()); longest > discovery.PublishTimeout+machine {
		return lost, fmt.Errorf("a Publish took %v", longest)
	}
	return lost, ctx.Err()
}

func (t *traffic) publish(ctx context.Context, producer *discovery.Producer) {
	for ctx.Err() == nil {
		n := t.next.Add(1) - 1
		if n >= int64(len(t.acknowledged)) {
			return
		}
		began := time.Now()
		err := producer.Publish(publishTopic, binary.BigEndian.AppendUint64(nil, uint64(n)))
		took := int64(time.Since(began))
		for old := t.longest.Load(); took > old && !t.longest.CompareAndSwap(old, took); old = t.longest.Load() {
		}
		if err == nil {
			t.acknowledged[n].Store(true)
		} else {
			t.failed.Add(1)
		}
	}
}

// missing counts acknowledged messages that have not arrived.
func (t *traffic) missing() (n int) {
	for i := range t.acknowledged {
		if t.acknowledged[i].Load() && t.arrived[i].Load() == 0 {
			n++
		}
	}
	return n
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
		return send(ctx, http.MethodPut, w.peers.Peers[0].URL(fmt.Sprintf("/v1/nsqds/%s?drain=%v", n.tcp, on)), "")
	})
}
