package discovery

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

const (
	// firstPollTimeout is how long Connect waits for go-nsq's first poll, which then goes on in the background.
	firstPollTimeout = time.Second
	// firstDialTimeout is how long Connect then waits for the package's own dials, which also go on.
	firstDialTimeout = 250 * time.Millisecond
)

// Connect replaces consumer.ConnectToNSQLookupds. The consumer then connects to a new nsqd within milliseconds, instead
// of at go-nsq's next poll, up to a minute later. Call it after AddHandler, with the consumer's topic. Consumer.Stop
// ends it.
//
// Connect cannot read the consumer's settings. If that has a DiscoveryFilter, or an AuthSecret that lookupd requires,
// pass them to ConnectWith, and likewise its Logger. As with any consumer, MaxInFlight must be at least the number of
// nsqds.
//
// Connect returns within a few seconds. Like go-nsq, it does not fail if no lookupd responds, but keeps trying.
//
// go-nsq goes on polling, which also finds the nsqds of any nsqlookupd among the addresses. Its polls get the package's
// HTTP client and Options.AuthSecret if Options.Client is set, or if during Connect an address accepts the default
// client. Otherwise go-nsq keeps the client that it has, and a hung peer can delay Consumer.Stop by up to three times
// the config's LookupdPollTimeout.
//
// If the program has given a client to Consumer.SetLookupdHttpClient, pass that to ConnectWith too. Otherwise Connect
// waits up to 2.5 s for all addresses, and replaces that client if one accepts the default client and none refuses it.
// An address that is down during Connect cannot refuse. The same wait applies if the program has wrapped
// http.DefaultTransport, or has set its RootCAs.
func Connect(consumer *nsq.Consumer, topic string, lookupds ...string) error {
	return ConnectWith(consumer, topic, Options{}, lookupds...)
}

// ConnectWith is Connect with options.
func ConnectWith(consumer *nsq.Consumer, topic string, options Options, lookupds ...string) error {
	addresses, err := parseAddresses(lookupds, options)
	if err != nil {
		return err
	}
	for _, a := range addresses {
		if a.byName.url.Port() == "" { // go-nsq requires one, but may only say so after Connect has returned.
			return fmt.Errorf("discovery: the address %q has no port: give host:port", a.byName.name)
		}
	}
	if options.Filter != nil {
		consumer.SetBehaviorDelegate(options.Filter)
	}

	untilStop, stopped := context.WithCancel(context.Background())
	go func() {
		defer stopped()
		<-consumer.StopChan
		// A message on a connection that is just being made would have no handler, and go-nsq would panic.
		consumer.ChangeMaxInFlight(0)
	}()
	ctx, cancel := context.WithCancel(untilStop)
	watcher := &Watcher{topic: topic, addresses: addresses, filter: options.Filter, logger: options.Logger}
	connector := newConnector(consumer, watcher)
	go func() {
		defer cancel()
		if !nsq.IsValidTopicName(topic) { // This is no error, because go-nsq polls for the consumer's own topic.
			if options.Logger != nil {
				options.Logger.Warn("cannot watch an invalid topic, so only go-nsq polls", "topic", topic)
			}
			return
		}
		connector.run(ctx)
	}()

	pollCtx, cancelPolls := context.WithCancel(untilStop)
	if options.Client != nil || canReplacePollClient(consumer, addresses, topic) {
		transport := &pollTransport{ctx: pollCtx, addresses: addresses}
		consumer.SetLookupdHttpClient(&http.Client{Transport: transport})
	}
	polling, lookupds := make(chan error, 1), slices.Clone(lookupds)
	go func() {
		defer cancelPolls()
		polling <- consumer.ConnectToNSQLookupds(lookupds)
		// StopChan is closed only when go-nsq's current poll has ended, so the polls must be cancelled before that.
		for pollCtx.Err() == nil && !isStopping(consumer) {
			sleep(pollCtx, checkInterval)
		}
	}()
	select {
	case err = <-polling:
	case <-time.After(firstPollTimeout):
	}
	if err != nil {
		cancel()
		return err
	}
	// The poll skips an nsqd that the connector is dialing, and go-nsq can panic if it is stopped during a dial.
	connector.dials.wait(firstDialTimeout)
	return nil
}

// isStopping reports whether Consumer.Stop has been called. go-nsq reveals that only in the error with which it refuses
// a new address, and has no sentinel for it. The empty address is invalid, so the call never has an effect.
func isStopping(consumer *nsq.Consumer) bool {
	err := consumer.ConnectToNSQLookupd("")
	return err != nil && err.Error() == "consumer stopped"
}
