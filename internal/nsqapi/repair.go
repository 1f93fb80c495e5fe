package nsqapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// Topic returns the statistics of a topic on an nsqd, without its clients. It fails if another process responds.
func (c *Client) Topic(ctx context.Context, nsqd Target, topic string) (_ nsqstats.Topic, found bool, _ error) {
	path := "/stats?format=json&include_clients=false&include_mem=false&topic=" + url.QueryEscape(topic)
	body, err := c.send(ctx, request{method: http.MethodGet, address: nsqd.URL, path: path, limit: maxTopicSize})
	if err != nil {
		return nsqstats.Topic{}, false, err
	}
	stats, err := nsqstats.Parse(body, topic)
	if err == nil {
		err = nsqd.checkStartTime(stats.StartTime)
	}
	if err != nil {
		return nsqstats.Topic{}, false, err
	}
	t, found := stats.ByName()[topic]
	return t, found, nil
}

// SetPaused pauses or unpauses a topic on an nsqd.
func (c *Client) SetPaused(ctx context.Context, nsqd Target, topic string, paused bool) error {
	if paused {
		return c.change(ctx, nsqd.URL, "pause", registry.Name{Topic: topic})
	}
	// nsqd renames its metadata file into place without syncing the directory, so a power cut could bring the pause
	// back. The fsync of the second request commits the file system's journal, and with it the first rename.
	if err := c.change(ctx, nsqd.URL, "unpause", registry.Name{Topic: topic}); err != nil {
		return err
	}
	return c.change(ctx, nsqd.URL, "unpause", registry.Name{Topic: topic})
}

// CreateTopic creates a topic on an nsqd.
func (c *Client) CreateTopic(ctx context.Context, nsqd Target, topic string) error {
	return c.change(ctx, nsqd.URL, "create", registry.Name{Topic: topic})
}

// CreateChannel creates a channel of an existing topic on an nsqd.
func (c *Client) CreateChannel(ctx context.Context, nsqd Target, name registry.Name) error {
	return c.change(ctx, nsqd.URL, "create", name)
}
