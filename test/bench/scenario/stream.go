package scenario

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/test/lab"
)

// backlogSize is how many messages a waiting publisher has for each topic.
const backlogSize = 20

var streamChannels = []string{"audit", "billing"}

// stream is a topic with its publisher, and a consumer for each of streamChannels.
type stream struct {
	topic        string
	traffic      lab.Traffic
	consumers    []*lab.Consumer
	connected    chan error // It receives the result of the consumers' first lookups.
	firstReceipt atomic.Pointer[time.Time]
}

// newStreams returns streams whose channels the servers know from an nsqd that had them and has stopped.
func (w *world) newStreams(n int) []*stream {
	streams, topics := make([]*stream, n), map[string][]string{}
	for i := range streams {
		streams[i] = &stream{topic: w.newTopic()}
		topics[streams[i].topic] = streamChannels
	}
	d := w.newFleetNSQD(lab.Plain, topics)
	d.start()
	d.awaitGreeting()
	for _, s := range streams {
		w.await("the servers have the channels of "+s.topic, func() bool {
			names, _, _ := w.getChannels(w.survivor, s.topic, "&consistency=linearizable")
			return len(names) == len(streamChannels)
		})
	}
	w.must(d.Kill())
	// The long polls of subscribe must not return this nsqd.
	w.await("no server lists the stopped nsqd", func() bool { return !d.listedAnywhere(streams[0].topic) })
	return streams
}

// forEach calls f for all streams, several at a time.
func (w *world) forEach(streams []*stream, f func(*stream) error) {
	slots, errs := make(chan struct{}, 32), make([]error, len(streams))
	var wg sync.WaitGroup
	for i, s := range streams {
		slots <- struct{}{}
		wg.Go(func() { errs[i] = f(s); <-slots })
	}
	wg.Wait()
	w.must(errors.Join(errs...))
}

// subscribe starts the consumers. Where the servers have long polls, a topic's consumers make their first lookup as
// soon as one returns an nsqd, which is the worst moment for a repair.
func (w *world) subscribe(streams []*stream, pollInterval time.Duration) {
	for _, s := range streams {
		for _, name := range streamChannels {
			c, err := lab.NewConsumer(lab.ConsumerConfig{
				Topic: s.topic, Channel: name, PollInterval: pollInterval, Configure: flushQuickly,
				Handle: func(*nsq.Message) error { s.firstReceipt.CompareAndSwap(nil, new(time.Now())); return nil },
			})
			w.must(err)
			s.consumers = append(s.consumers, c)
		}
		server := w.servers.Nodes[rand.IntN(len(w.servers.Nodes))]
		s.connected = make(chan error, 1)
		go func() {
			var err error
			if server.Peer != nil {
				err = w.longPoll(server, s.topic, largeGreetingTimeout)
			}
			for _, c := range s.consumers {
				err = errors.Join(err, c.ConnectToNSQLookupds(w.servers.HTTP()))
			}
			s.connected <- err
		}()
		w.sleep(2 * time.Millisecond) // The servers accept these connections before the nsqd starts.
	}
}

// publishBacklogs publishes to each stream as soon as the nsqd accepts connections.
func (d *nsqd) publishBacklogs(streams []*stream) {
	d.w.forEach(streams, func(s *stream) error {
		s.traffic.Publish(backlogSize, func(bodies []string) error { return d.Publish(d.w.ctx, s.topic, bodies...) })
		return errors.Join(s.traffic.Errors()...)
	})
}

// finish waits until the consumers have received all that they will ever get from the nsqd, and stops them. It returns
// the streams in which a channel lacks a message. No timeout decides that, so a late message never counts as lost.
func (d *nsqd) finish(streams []*stream) (lossy []*stream) {
	d.w.forEach(streams, func(s *stream) error { return <-s.connected })
	d.awaitDrained(streams)
	// A message on its way from the topic to the channels is in no statistic. A last one pushes it through.
	d.w.forEach(streams, func(s *stream) error { return d.Publish(d.w.ctx, s.topic, "end") })
	for _, s := range streams {
		for _, c := range s.consumers {
			d.w.await("the last message of "+s.topic+" arrives", func() bool { return c.Count("end") > 0 })
		}
	}
	d.awaitDrained(streams)
	for _, s := range streams {
		missing := 0
		for _, c := range s.consumers {
			missing += s.traffic.DeliveryTo(c).Missing
			c.Stop()
		}
		if missing > 0 {
			lossy = append(lossy, s)
		}
	}
	return lossy
}

// awaitDrained waits until no topic is paused, and each channel has its consumer and no message.
func (d *nsqd) awaitDrained(streams []*stream) {
	busy := func(c nsqstats.Channel) bool { return len(c.Clients) == 0 || c.Unread() > 0 }
	topics := d.topics()
	for _, s := range streams {
		for deadline := time.Now().Add(setupTimeout); ; topics = d.topics() {
			t := topics[s.topic]
			drained := len(t.Channels) == len(streamChannels) && !slices.ContainsFunc(t.Channels, busy)
			if drained && !t.Paused && t.Depth == 0 {
				break
			}
			if time.Now().After(deadline) {
				d.w.must(fmt.Errorf("the consumers have not drained %s: %+v", s.topic, t))
			}
			// The statistics of many topics are expensive.
			d.w.sleep(time.Duration(50+2*len(streams)) * time.Millisecond)
		}
	}
}
