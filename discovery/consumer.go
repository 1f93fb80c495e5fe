package discovery

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/url"
	"slices"
	"sync"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// spreadOver is how long a consumer takes to connect to several new nsqds, so that not all
// consumers come to all of them at once.
const spreadOver = 250 * time.Millisecond

const (
	pollTimeout = time.Minute // as go-nsq's own client
	lookAgain   = time.Second // whether the connection to an nsqd is still there
)

// Connect takes the place of consumer.ConnectToNSQLookupds: the consumer hears of a new nsqd
// within milliseconds, where go-nsq alone polls once a minute. Call it after AddHandler.
// Consumer.Stop ends it. topic is the consumer's.
//
// go-nsq goes on to poll, as a safety net, and to decide when to leave an nsqd. Connect returns after its
// first poll. That takes minutes if the first lookupd hangs; the consumer gets messages meanwhile.
func Connect(consumer *nsq.Consumer, topic string, lookupds ...string) error {
	return ConnectWith(consumer, topic, Options{}, lookupds...)
}

// ConnectWith is Connect with options.
func ConnectWith(consumer *nsq.Consumer, topic string, options Options, lookupds ...string) error {
	l, err := newLookupds(options, options.AuthSecret, lookupds)
	if err != nil {
		return err
	}
	if options.Filter != nil {
		consumer.SetBehaviorDelegate(options.Filter)
	}
	if options.Client != nil {
		polls := *options.Client
		polls.Timeout = pollTimeout
		consumer.SetLookupdHttpClient(&polls)
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		select {
		case <-consumer.StopChan:
			consumer.ChangeMaxInFlight(0) // a message on a connection that is just being made would have no handler: go-nsq panics
		case <-ctx.Done():
		}
	}()
	known := map[string]context.CancelFunc{} // of the nsqds in the last answer
	var connecting sync.WaitGroup
	found := func(a answer) {
		var addresses []string
		for _, n := range a.Producers {
			addresses = append(addresses, n.address())
		}
		if options.Filter != nil {
			addresses = options.Filter.Filter(addresses)
		}
		for address, giveUp := range known {
			if !slices.Contains(addresses, address) {
				giveUp()
				delete(known, address)
			}
		}
		delay := time.Duration(0)
		for _, address := range addresses {
			if known[address] == nil {
				there, giveUp := context.WithCancel(ctx)
				known[address] = giveUp
				connecting.Add(1)
				go func(delay time.Duration) {
					defer connecting.Done()
					connect(there, consumer, address, delay)
				}(delay)
				delay = rand.N(spreadOver) // of the next one
			}
		}
	}
	go func() {
		l.follow(ctx, "/lookup", url.Values{"topic": {topic}}, found, func(error) bool { return true }) // go-nsq polls
		connecting.Wait()
		for address := range known { // go-nsq forgets a connection that it made while it was stopped
			_ = consumer.DisconnectFromNSQD(address)
		}
	}()
	if err := consumer.ConnectToNSQLookupds(lookupds); err != nil {
		cancel()
		return err
	}
	return nil
}

// connect keeps the consumer connected to an nsqd until ctx ends: when nsqd restarts, lookupd may return it
// all the time.
func connect(ctx context.Context, consumer *nsq.Consumer, address string, delay time.Duration) {
	for pause := firstPause; ; {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return
		}
		err := consumer.ConnectToNSQD(address)
		if err == nil {
			// Had the consumer been stopped meanwhile, it would have a connection and no handler.
			if err = consumer.ConnectToNSQD(address); err != nil && !errors.Is(err, nsq.ErrAlreadyConnected) {
				_ = consumer.DisconnectFromNSQD(address)
			}
		}
		if errors.Is(err, nsq.ErrAlreadyConnected) {
			pause, delay = firstPause, lookAgain
			continue
		}
		pause, delay = min(2*pause, longestPause), pause
	}
}
