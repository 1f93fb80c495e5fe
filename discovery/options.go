package discovery

import (
	"log/slog"
	"net/http"

	nsq "github.com/nsqio/go-nsq"
)

// Options configures ConnectWith, NewProducerWith and NewWatcher. The zero value selects the defaults.
type Options struct {
	// Client sends the requests to lookupd, for example with a private CA. Its Timeout is not used, because a watch
	// never ends: each request fails after a few seconds without a response. The addresses of a DNS name are tried
	// separately only if its Transport is nil or an *http.Transport. The default client uses no proxy.
	Client *http.Client

	// AuthSecret is the token for peers that require one for lookups. For a Producer, it defaults to the AuthSecret of
	// the go-nsq config.
	AuthSecret string

	// Filter selects the nsqds that a consumer connects to, or that a Watcher reports. It must be safe for concurrent
	// use. A Producer ignores it. The default is all nsqds, even if the consumer has a filter from SetBehaviorDelegate.
	Filter nsq.DiscoveryFilter

	// Logger receives the reason when no lookupd can be watched, for example because all are down or require a token,
	// and a message when that has ended. By default, nothing is logged.
	Logger *slog.Logger

	// Zone makes a Producer prefer the nsqds with this -topology-zone.
	Zone string
	// MaxMessageSize and MaxBodySize, in bytes, are nsqd's -max-msg-size and -max-body-size.
	// 0 means nsqd's default. nsqd closes the connection when it gets more.
	MaxMessageSize, MaxBodySize int
	// MaxPending is how many messages PublishAsync holds in memory before it blocks. 0 means 1,024.
	MaxPending int
}
