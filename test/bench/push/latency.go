package push

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
)

// Latency measures the time from a new nsqd's first message to its arrival at a consumer.
// It returns a table whose first row is the header.
func Latency(ctx context.Context, cfg Config) (rows [][]string, err error) {
	w, err := newWorld(ctx, cfg)
	if err != nil {
		return rows, err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	rows = [][]string{{"consumer", "peers", "p50", "p99", "max", "above 150 ms", "above 1 s", "Stop, max"}}
	for _, condition := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"well", func(context.Context) error { return nil }},
		{"killed in turn", w.killInTurn},
		{"lead in turn, 1 s each", w.transferEachSecond},
	} {
		during, end := context.WithCancel(ctx)
		ended := make(chan error, 1)
		go func() { ended <- condition.run(during) }()
		found, stopped := make([][]time.Duration, len(consumers)), make([][]time.Duration, len(consumers))
		results := make(chan result)
		for first := 0; first < cfg.Trials && err == nil; first += atOnce {
			for i := first; i < min(first+atOnce, cfg.Trials); i++ {
				go func() { results <- w.trial(ctx, fmt.Sprintf("%s-%d", strings.Fields(condition.name)[0], i)) }()
			}
			for range min(atOnce, cfg.Trials-first) {
				r := <-results
				err = errors.Join(err, r.err)
				for i := range consumers {
					found[i], stopped[i] = append(found[i], r.found[i]), append(stopped[i], r.stopped[i])
				}
			}
		}
		end()
		if err := errors.Join(err, <-ended); err != nil {
			return rows, err
		}
		for i, c := range consumers {
			slices.Sort(found[i])
			above := func(limit time.Duration) int {
				n, _ := slices.BinarySearch(found[i], limit+1)
				return len(found[i]) - n
			}
			at := func(percent int) string { return milliseconds(found[i][(len(found[i])-1)*percent/100]) }
			rows = append(rows, []string{
				c.name, condition.name, at(50), at(99), at(100), fmt.Sprint(above(150 * time.Millisecond)),
				fmt.Sprint(above(time.Second)), milliseconds(slices.Max(stopped[i])),
			})
		}
	}
	return rows, nil
}

// atOnce is how many trials run side by side, since most of each is waiting.
const atOnce = 10

// result has a time for each kind of consumer.
type result struct {
	found, stopped []time.Duration
	err            error
}

// trial starts an nsqd and publishes to a topic for each kind of consumer, which waits for it.
func (w *world) trial(ctx context.Context, name string) (r result) {
	r.found, r.stopped = make([]time.Duration, len(consumers)), make([]time.Duration, len(consumers))
	r.err = w.measure(ctx, name, r)
	return r
}

func (w *world) measure(ctx context.Context, name string, r result) error {
	running, err := w.newReceivers(func(i int) string { return fmt.Sprintf("%s-%d", name, i) })
	if err != nil {
		return err
	}
	n, err := w.startNSQD(ctx, name)
	if err != nil {
		return err
	}
	// go-nsq asks one peer after another, each on a connection of its own: it must have asked
	// all of them. Then at any moment between two polls.
	sleep(ctx, 5*time.Second+rand.N(3*time.Second))
	var all sync.WaitGroup
	errs := make([]error, len(consumers))
	for i, consumer := range running {
		all.Add(1)
		go func() {
			defer all.Done()
			began := time.Now()
			if errs[i] = n.publish(ctx, consumer.topic); errs[i] != nil {
				return
			}
			at, err := consumer.next()
			r.found[i], errs[i] = at.Sub(began), err
			began = time.Now()
			consumer.Stop()
			<-consumer.StopChan
			r.stopped[i] = time.Since(began)
		}()
	}
	all.Wait()
	return errors.Join(append(errs, n.Stop(patience))...)
}
