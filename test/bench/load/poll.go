package load

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"
)

// These are the settings of go-nsq v1.2.0.
const (
	pollAttempts = 3
	pollTimeout  = time.Minute
	pollHeaders  = "User-Agent: Go-http-client/1.1\r\nAccept: application/vnd.nsq; version=1.0\r\n" +
		"Accept-Encoding: gzip\r\n"
)

func (p *Poll) run(ctx context.Context) Result {
	start, duration := time.Now(), cmp.Or(p.For, math.MaxInt64)
	ctx, cancel := context.WithTimeout(ctx, duration)
	var notifier sync.WaitGroup
	defer notifier.Wait()
	defer cancel()

	pollers, byTopic := make([]*poller, p.Consumers), map[string][]*poller{}
	for i := range pollers {
		c := newPoller(p.Addresses, p.First+i, Topic((p.First+i)%p.Topics))
		pollers[i], byTopic[c.topic] = c, append(byTopic[c.topic], c)
	}
	if p.Rollout != nil {
		notifier.Go(func() { p.Rollout.notifyStops(ctx, byTopic) })
	}
	tallies := each(p.Consumers, func(i int, t *tally) { pollers[i].run(ctx, p.Every, t) })
	return sum(tallies, min(time.Since(start), duration))
}

// notifyStops notifies the consumers of each nsqd's topics when that nsqd stops. Following the schedule saves the
// connection that a real consumer has to each nsqd.
func (r *Rollout) notifyStops(ctx context.Context, byTopic map[string][]*poller) {
	for i := range cmp.Or(r.Restart.Limit, r.Fleet.NSQDs) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Until(r.Restart.stopTime(i, r.Fleet.NSQDs))):
		}
		for n := range r.Fleet.Topics {
			for _, c := range byTopic[r.Fleet.topic(i, n)] {
				c.onConnClose()
			}
		}
	}
}

// poller is the lookup loop of one go-nsq consumer.
type poller struct {
	conns   []lookupConn // One for each address.
	topic   string
	next    int           // The number of the next request, which selects its address.
	recheck chan struct{} // Holds at most one pending poll, as go-nsq's lookupdRecheckChan does.
}

// newPoller returns consumer number id, which has its own IP address.
func newPoller(addresses []string, id int, topic string) *poller {
	c := &poller{topic: topic, next: id, recheck: make(chan struct{}, 1)}
	from := ownAddress(id)
	for _, address := range addresses {
		c.conns = append(c.conns, lookupConn{from: from, address: address, headers: pollHeaders, timeout: pollTimeout})
	}
	return c
}

// onConnClose requests a poll. All requests that arrive during a poll result in one more.
func (c *poller) onConnClose() {
	select {
	case c.recheck <- struct{}{}:
	default:
	}
}

// run polls at each interval and on request until ctx ends. The consumer stands for one that started long ago, so its
// ticker has a random phase, and go-nsq's initial jitter is over.
func (c *poller) run(ctx context.Context, interval time.Duration, t *tally) {
	defer c.close()
	ticker := time.NewTicker(1 + rand.N(interval))
	defer ticker.Stop()
	// A reset at every tick would add the timer's delay to each interval.
	setInterval := sync.OnceFunc(func() { ticker.Reset(interval) })
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			setInterval()
		case <-c.recheck:
		}
		start := time.Now()
		err := c.poll(t)
		t.add(time.Since(start), err)
	}
}

// poll tries the next addresses until one responds, and counts each failed attempt.
func (c *poller) poll(t *tally) (err error) {
	for range pollAttempts {
		conn, start := &c.conns[c.next%len(c.conns)], time.Now()
		c.next++
		_, err = conn.lookup("topic=" + c.topic)
		if err == nil {
			return nil
		}
		err = fmt.Errorf("%w, after %v", err, time.Since(start).Round(time.Millisecond))
		t.again(err)
	}
	return err
}

func (c *poller) close() {
	for i := range c.conns {
		c.conns[i].close()
	}
}
