package discovery

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// Connect waits this long for the first response of any peer, and then for go-nsq's first poll. Both go on in the
// background if they take longer.
const (
	firstSearchTimeout = 3 * time.Second
	firstPollTimeout   = time.Second
)

// Connect replaces consumer.ConnectToNSQLookupds. The consumer then connects to a new nsqd within milliseconds, instead
// of at go-nsq's next poll, up to a minute later. Call it after AddHandler, with the consumer's topic. Consumer.Stop
// ends it.
//
// Connect cannot read the consumer's settings. If that has a DiscoveryFilter, or an AuthSecret that lookupd requires,
// pass them to ConnectWith. As with any consumer, MaxInFlight must be at least the number of nsqds.
//
// Connect returns within a few seconds. Like go-nsq, it does not fail if no lookupd responds, but keeps trying.
//
// go-nsq goes on polling, which also finds the nsqds of any nsqlookupd among the addresses. Its polls get the package's
// HTTP client and Options.AuthSecret if Options.Client is set, or if a peer accepts the default client during Connect.
// Otherwise go-nsq keeps the client that it has, and a hung peer can delay Consumer.Stop by up to three times the
// config's LookupdPollTimeout.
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
	firstSearch := make(chan search, 1)
	go func() {
		defer cancel()
		if !nsq.IsValidTopicName(topic) { // This is no error, because go-nsq polls for the consumer's own topic.
			if options.Logger != nil {
				options.Logger.Warn("cannot watch an invalid topic, so only go-nsq polls", "topic", topic)
			}
			firstSearch <- search{}
			return
		}
		watcher := &Watcher{topic: topic, addresses: addresses, filter: options.Filter, logger: options.Logger}
		newConnector(consumer, watcher).run(ctx, firstSearch)
	}()

	if options.Client != nil || canReplacePollClient(addresses, firstSearch) {
		transport := &pollTransport{ctx: untilStop, addresses: addresses}
		consumer.SetLookupdHttpClient(&http.Client{Transport: transport})
	}
	polling, lookupds := make(chan error, 1), slices.Clone(lookupds)
	go func() { polling <- consumer.ConnectToNSQLookupds(lookupds) }()
	select {
	case err = <-polling:
	case <-time.After(firstPollTimeout):
	}
	if err != nil {
		cancel()
	}
	return err
}

// canReplacePollClient reports whether the default client is known to work for go-nsq's polls. The program may have
// given go-nsq a client with a CA, a token or a proxy, and go-nsq offers no way to find out.
func canReplacePollClient(addresses []*address, firstSearch <-chan search) bool {
	for _, a := range addresses {
		if a.byName.url.Scheme != addresses[0].byName.url.Scheme {
			return false // A response over HTTP says nothing about the certificates of the others.
		}
	}
	select {
	case found := <-firstSearch:
		return found.clientWasAccepted()
	case <-time.After(firstSearchTimeout):
		return false
	}
}
