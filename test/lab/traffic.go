package lab

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
)

// Traffic is the account of the messages that were published to a topic. Every message has a body of its own, so that
// a duplicate cannot make up for a loss. The zero value is ready to use.
type Traffic struct {
	mu           sync.Mutex
	acknowledged []string
	errs         []error
}

// Publish calls send with the bodies of n new messages. They count as acknowledged if it returns nil.
func (t *Traffic) Publish(n int, send func(bodies []string) error) {
	bodies := make([]string, n)
	for i := range bodies {
		bodies[i] = fmt.Sprintf("%016x", rand.Uint64())
	}
	err := send(bodies)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil {
		t.errs = append(t.errs, err)
		return
	}
	t.acknowledged = append(t.acknowledged, bodies...)
}

// Acknowledged returns the bodies of the messages that every channel must receive.
func (t *Traffic) Acknowledged() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.acknowledged)
}

// Errors returns the errors of the failed publishes, whose messages may or may not arrive.
func (t *Traffic) Errors() []error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.errs)
}

// Delivery counts what has become of the acknowledged messages on one channel.
type Delivery struct{ Received, Missing, Duplicates int }

// DeliveryTo compares the acknowledged messages with those that the only consumer of a channel has received so far.
func (t *Traffic) DeliveryTo(c *Consumer) (d Delivery) {
	for _, body := range t.Acknowledged() {
		if n := c.Count(body); n == 0 {
			d.Missing++
		} else {
			d.Received++
			d.Duplicates += n - 1
		}
	}
	return d
}
