package client

import (
	"context"

	"github.com/lookupd/lookupd/internal/api"
)

// Filter holds the optional filters of /v1/clients.
type Filter struct{ Topic, Result, Part string }

// Clients returns as many matching clients of the cluster as one response can hold. It needs admin access.
func (c *Client) Clients(ctx context.Context, f Filter) (api.Clients, error) {
	list, _, err := Get[api.Clients](ctx, c, api.PathClients,
		"limit", pageSize, "topic", f.Topic, "result", f.Result, "part", f.Part)
	return list, err
}
