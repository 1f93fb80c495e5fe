package push

import (
	"context"
	"fmt"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/test/lab"
)

// consumers are the ways to look for nsqds that are measured.
var consumers = []struct {
	name      string
	pollEvery time.Duration
	connect   func(c *nsq.Consumer, topic string, peers []string) error
}{
	{"go-nsq as it is, ?wait=800ms", time.Second, func(c *nsq.Consumer, _ string, peers []string) error {
		return c.ConnectToNSQLookupds(waitingAddresses(peers))
	}},
	{"package discovery", time.Minute, func(c *nsq.Consumer, topic string, peers []string) error { // it hears sooner
		return discovery.Connect(c, topic, peers...)
	}},
}

// waitingAddresses returns the addresses with which an unmodified go-nsq long-polls.
func waitingAddresses(peers []string) (urls []string) {
	for _, peer := range peers {
		urls = append(urls, "http://"+peer+"/?wait=800ms")
	}
	return urls
}

// receiver is a consumer of a topic.
type receiver struct {
	*nsq.Consumer
	name, topic string
	arrived     chan time.Time // of messages
}

// newReceivers starts a consumer of each kind, of the topic that topicOf says.
func (w *world) newReceivers(topicOf func(i int) string) ([]*receiver, error) {
	var all []*receiver
	for i, kind := range consumers {
		r := &receiver{name: kind.name, topic: topicOf(i), arrived: make(chan time.Time, 1)}
		c, err := lab.NewConsumer(lab.ConsumerConfig{
			Topic: r.topic, Channel: "c", PollInterval: kind.pollEvery,
			Configure: func(c *nsq.Config) { c.LookupdPollTimeout = 1500 * time.Millisecond },
			Handle: func(*nsq.Message) error {
				select {
				case r.arrived <- time.Now():
				default: // The message is a duplicate.
				}
				return nil
			},
		})
		if err != nil {
			return all, err
		}
		r.Consumer = c.Consumer
		if err := kind.connect(r.Consumer, r.topic, w.peers.HTTPAddresses()); err != nil {
			return all, err
		}
		all = append(all, r)
	}
	return all, nil
}

// connected waits until the consumer has so many connections.
func (r *receiver) connected(ctx context.Context, connections int) error {
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	for r.Stats().Connections != connections {
		if !sleep(ctx, 5*time.Millisecond) {
			return fmt.Errorf("%s: the consumer has %d connections instead of %d",
				r.name, r.Stats().Connections, connections)
		}
	}
	return nil
}

// next returns when a message arrived.
func (r *receiver) next() (time.Time, error) {
	select {
	case at := <-r.arrived:
		return at, nil
	case <-time.After(2 * patience):
		return time.Time{}, fmt.Errorf("%s: the consumer does not find the nsqd", r.name)
	}
}
