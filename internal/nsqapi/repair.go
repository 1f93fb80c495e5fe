package nsqapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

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
