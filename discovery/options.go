package discovery

import (
	"log/slog"
	"net/http"

	nsq "github.com/nsqio/go-nsq"
)

// Options are for ConnectWith and NewProducerWith. The zero value is good.
type Options struct {
	// Client sends the requests to lookupd, for instance with a token or a certificate. It
	// must not have a Timeout, since requests wait for a change. nil means a plain one, which
	// uses no proxy.
	Client *http.Client

	// AuthSecret is sent to lookupd, as go-nsq sends its own, if lookupd wants a token for lookups.
	// A Producer takes that of its config.
	AuthSecret string

	// Filter chooses the nsqds that a consumer connects to, as go-nsq's does for addresses
	// that it finds by itself. nil means all.
	Filter nsq.DiscoveryFilter

	// Logger hears why no lookupd tells of new nsqds: it is down, wants a token, or is a plain nsqlookupd.
	// nil means nobody.
	Logger *slog.Logger

	// Zone is the publisher's: nsqds with this -topology-zone are preferred.
	Zone string
	// MaxMessageSize and MaxBodySize, in bytes, are nsqd's -max-msg-size and -max-body-size.
	// 0 means nsqd's default. nsqd closes the connection when it gets more.
	MaxMessageSize, MaxBodySize int
	// MaxPending is how many messages PublishAsync holds in memory before it blocks. 0 means 1,024.
	MaxPending int
}
