package load

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"time"
)

// These are the settings of go-nsq v1.1.0.
const (
	pollAttempts = 3
	pollTimeout  = time.Minute
)

func (p *Poll) run(ctx context.Context) Result {
	ctx, cancel := context.WithTimeout(ctx, p.For)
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
	return sum(each(p.Consumers, func(i int, t *tally) { pollers[i].run(ctx, p.Every, t) }), p.For)
}

// notifyStops notifies the consumers of each nsqd's topics when that nsqd stops. Following the schedule saves the
// connection that a real consumer has to each nsqd.
func (r *Rollout) notifyStops(ctx context.Context, byTopic map[string][]*poller) {
	for i := range r.Fleet.NSQDs {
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
	client    *http.Client
	addresses []string
	topic     string
	next      int           // The number of the next request, which selects its address.
	recheck   chan struct{} // Holds at most one pending poll, as go-nsq's lookupdRecheckChan does.
}

// newPoller returns consumer number id, which has its own IP address.
func newPoller(addresses []string, id int, topic string) *poller {
	dialer := &net.Dialer{Timeout: pollTimeout, KeepAlive: 30 * time.Second, LocalAddr: ownAddress(id)}
	transport := &http.Transport{
		DialContext: dialer.DialContext, ResponseHeaderTimeout: pollTimeout,
		MaxIdleConns: 100, IdleConnTimeout: 90 * time.Second,
	}
	return &poller{
		client:    &http.Client{Timeout: pollTimeout, Transport: transport},
		addresses: addresses, topic: topic, next: id, recheck: make(chan struct{}, 1),
	}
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
	defer c.client.CloseIdleConnections()
	ticker := time.NewTicker(1 + rand.N(interval))
	defer ticker.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			ticker.Reset(interval)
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
		address, start := c.addresses[c.next%len(c.addresses)], time.Now()
		c.next++
		err = c.lookup(address)
		if err == nil {
			return nil
		}
		err = fmt.Errorf("%w, after %v", err, time.Since(start).Round(time.Millisecond))
		t.again(err)
	}
	return err
}

func (c *poller) lookup(address string) error {
	request, err := http.NewRequest(http.MethodGet, "http://"+address+"/lookup?topic="+c.topic, nil)
	if err != nil {
		return err
	}
	request.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	// The transport adds this header for go-nsq. If the caller sets it, the transport does not decompress the body.
	request.Header.Set("Accept-Encoding", "gzip")
	response, err := c.client.Do(request)
	if err != nil {
		return err
	}
	return discardLookup(response, c.topic)
}

// bodyBuffers has larger buffers than io.Discard, which would take 40 system calls for a response of 300 KB.
var bodyBuffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}

// discardLookup reads and closes the body of a response. It returns an error unless that is a complete 200.
func discardLookup(response *http.Response, query string) error {
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(response.Body)
		return fmt.Errorf("lookup of %s: status %d: %.100s", query, response.StatusCode, body)
	}
	buffer := bodyBuffers.Get().(*[64 << 10]byte)
	defer bodyBuffers.Put(buffer)
	// The wrapper hides the ReadFrom method of io.Discard, which would ignore the buffer.
	_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, response.Body, buffer[:])
	return err
}
