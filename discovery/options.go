package discovery

import (
	"fmt"
	"log/slog"
	"net/http"

	nsq "github.com/nsqio/go-nsq"
)

// Options configures ConnectWith, NewProducerWith and NewWatcher. The zero value selects the defaults.
type Options struct {
	// Client sends the requests to lookupd, including go-nsq's own polls, for example with a private CA. Its Timeout is
	// not used, because a watch never ends: each request fails after at most 10 s without a response. The addresses of
	// a DNS name are tried separately only if its Transport is nil or an *http.Transport. The default client uses no
	// proxy.
	Client *http.Client

	// AuthSecret is the token for peers that require one for lookups. For a Producer, it defaults to the AuthSecret of
	// the go-nsq config. If an address has a user and password for a gateway, the token goes into the header
	// Lookupd-Token, which peers before 0.7.0 ignore.
	AuthSecret string

	// Filter selects the nsqds that a consumer connects to, or that a Watcher reports. It must be safe for concurrent
	// use. The default is all nsqds, even if the consumer has a filter from SetBehaviorDelegate. It does not affect a
	// Producer, which has PublishFilter.
	Filter nsq.DiscoveryFilter

	// Logger receives the reason when no lookupd can be watched, for example because all are down or require a token,
	// and a message when that has ended. A Producer also logs when it ejects an nsqd, when that has recovered, and when
	// a message of PublishAsync waits for long, or fails without a done channel. A logger that blocks delays messages.
	//
	// If Logger is nil, a consumer and a Watcher log none of this, and a Producer uses the Logger of its go-nsq config.
	// If that is nil too, only the lines about PublishAsync are logged, to slog.Default, because nothing else reports a
	// dropped message. A logger with slog.DiscardHandler silences those too.
	Logger *slog.Logger

	// Zone makes a Producer use the nsqds with this -topology-zone, and others only if those fail or fall behind.
	Zone string

	// MaxMessageSize and MaxBodySize are the smallest -max-msg-size and -max-body-size of a Producer's nsqds, in bytes.
	// A larger message or batch fails with ErrInvalid without being sent. 0 means nsqd's defaults, 1 MiB and 5 MiB.
	MaxMessageSize, MaxBodySize int

	// MaxPending is how many messages PublishAsync holds in memory before it blocks. 0 means 1,024.
	MaxPending int

	// PublishFilter selects the nsqds that a Producer publishes to. The default is every nsqd that lookupd lists,
	// whichever topics it has. The Producer applies the filter to all nsqds whenever the list changes. The filter must
	// not block.
	PublishFilter NSQDFilter
}

// NSQDFilter selects nsqds for [Options.PublishFilter].
type NSQDFilter interface {
	// Match reports whether the nsqd may be used.
	Match(NSQD) bool
}

// NSQDFilterFunc lets a function be an [NSQDFilter].
type NSQDFilterFunc func(NSQD) bool

// Match returns f(nsqd).
func (f NSQDFilterFunc) Match(nsqd NSQD) bool { return f(nsqd) }

func (o Options) validateLimits() error {
	for _, limit := range []struct {
		name  string
		value int
	}{{"MaxMessageSize", o.MaxMessageSize}, {"MaxBodySize", o.MaxBodySize}, {"MaxPending", o.MaxPending}} {
		if limit.value < 0 {
			return fmt.Errorf("discovery: %s is %d, want 0 or more", limit.name, limit.value)
		}
	}
	return nil
}
