package nsqapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// Locate returns the HTTP address at which an nsqd has been verified just now. That is on the host that it has
// connected from. If it has connected over loopback, which may have been on another peer's host, it may also be the
// address that it announces: a client on a peer's host could reach that by itself.
func (c *Client) Locate(ctx context.Context, nsqd registry.ProducerInfo) (address string, err error) {
	source, err := SourceHTTPAddress(nsqd)
	if err != nil {
		return "", err
	}
	_, err = c.Verify(ctx, nsqd)
	if err != nil && source.Addr().IsLoopback() && source.String() != nsqd.HTTPAddress() {
		announced := Resolver(nil).Resolve(nsqd)
		return announced.Address, c.CheckIdentity(ctx, announced)
	}
	return source.String(), err
}

// Topic returns the statistics of a topic on the nsqd at an address, without its clients.
func (c *Client) Topic(ctx context.Context, address, topic string) (_ nsqstats.Topic, found bool, _ error) {
	path := "/stats?format=json&include_clients=false&include_mem=false&topic=" + url.QueryEscape(topic)
	body, err := c.do(ctx, http.MethodGet, address, path, nil)
	if err != nil {
		return nsqstats.Topic{}, false, err
	}
	stats, err := nsqstats.Parse(body, topic)
	t, found := stats.ByName()[topic]
	return t, found, err
}

// SetPaused pauses or unpauses a topic on the nsqd at an address.
func (c *Client) SetPaused(ctx context.Context, address, topic string, paused bool) error {
	if paused {
		return c.change(ctx, address, "pause", registry.Name{Topic: topic})
	}
	return c.change(ctx, address, "unpause", registry.Name{Topic: topic})
}

// CreateChannel creates a channel of an existing topic on the nsqd at an address.
func (c *Client) CreateChannel(ctx context.Context, address string, name registry.Name) error {
	return c.change(ctx, address, "create", name)
}
