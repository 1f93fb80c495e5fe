package nsqapi

import (
	"context"
	"errors"
	"net/http"
	"net/url"

	"github.com/lookupd/lookupd/registry"
)

// Topics returns the topics of an nsqlookupd.
func (c *Client) Topics(ctx context.Context, address string) ([]string, error) {
	response, err := get[struct{ Topics []string }](ctx, c, address, "/topics", "topics")
	return response.Topics, err
}

// Lookup returns a topic as an nsqlookupd knows it. An unknown topic is not an error: found is false.
func (c *Client) Lookup(ctx context.Context, address, name string) (topic registry.Topic, found bool, err error) {
	topic, err = get[registry.Topic](ctx, c, address, "/lookup?topic="+url.QueryEscape(name), "channels", "producers")
	if errors.Is(err, StatusError{Status: http.StatusNotFound, Message: "TOPIC_NOT_FOUND"}) {
		return topic, false, nil
	}
	return topic, err == nil, err
}

// Nodes returns the nsqds that are connected to an nsqlookupd.
func (c *Client) Nodes(ctx context.Context, address string) ([]registry.Node, error) {
	response, err := get[struct{ Producers []registry.Node }](ctx, c, address, "/nodes", "producers")
	return response.Producers, err
}

// Register creates a topic or channel in an nsqlookupd.
func (c *Client) Register(ctx context.Context, address string, name registry.Name) error {
	return c.change(ctx, address, "create", name)
}
