package nsqapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// NSQD identifies an nsqd and says where this host reaches it. Each method that takes an NSQD first
// checks that it responds there.
type NSQD struct {
	ID       registry.ProducerID // the broadcast address and TCP port that it announces
	Hostname string
	Address  string // its HTTP address in this host's network
}

// Listed returns the NSQD for an entry of /v1/nsqds, which lookupd has translated for the caller's network.
func Listed(n registry.NSQD) NSQD {
	return NSQD{ID: n.ID(), Hostname: n.Hostname, Address: n.HTTPAddress()}
}

// Resolver holds the HTTP addresses of nsqds in this host's network.
type Resolver map[registry.ProducerID]string

// Resolve returns where to call an nsqd. One that r does not know is called at the address that it announces.
func (r Resolver) Resolve(announced registry.ProducerInfo) NSQD {
	id := announced.ID()
	return NSQD{ID: id, Hostname: announced.Hostname, Address: cmp.Or(r[id], announced.HTTPAddress())}
}

// Info returns the identity of the nsqd at an address.
func (c *Client) Info(ctx context.Context, address string) (registry.ProducerInfo, error) {
	info, err := c.info(ctx, address)
	return info.ProducerInfo, err
}

// infoResponse is nsqd's response to /info.
type infoResponse struct {
	registry.ProducerInfo
	StartTime int64 `json:"start_time"`
}

func (r infoResponse) identity() Identity {
	return Identity{ID: r.ID(), Hostname: r.Hostname, StartTime: r.StartTime}
}

func (c *Client) info(ctx context.Context, address string) (infoResponse, error) {
	return get[infoResponse](ctx, c, address, "/info", "broadcast_address", "hostname", "tcp_port")
}

// IdentityError means that another nsqd than the expected one responds at an address.
type IdentityError struct {
	Want NSQD
	Got  registry.ProducerInfo
}

func (e IdentityError) Error() string {
	return fmt.Sprintf("%s leads to nsqd %.300q on host %.300q, not to %q on host %q",
		e.Want.Address, e.Got.ID(), e.Got.Hostname, e.Want.ID, e.Want.Hostname)
}

// CheckIdentity returns an error unless the nsqd at n.Address is n. It can be another one if a port mapping
// is wrong, or if private address ranges overlap.
func (c *Client) CheckIdentity(ctx context.Context, n NSQD) error {
	_, err := c.identify(ctx, n)
	return err
}

func (c *Client) identify(ctx context.Context, n NSQD) (Identity, error) {
	info, err := c.info(ctx, n.Address)
	if err != nil {
		return Identity{}, err
	}
	// /info has the port on which nsqd listens. Since version 1.2.1 it can announce another one, and earlier
	// versions reject the request for that setting.
	port, err := get[int](ctx, c, n.Address, "/config/broadcast_tcp_port")
	info.TCPPort = cmp.Or(port, info.TCPPort)
	isPortKnown := err == nil || HasStatus(err, http.StatusBadRequest) || HasStatus(err, http.StatusNotFound)
	switch want := (Identity{ID: n.ID, Hostname: n.Hostname}); {
	case ctx.Err() != nil: // A request that was cut off does not show that the port is the default.
		return Identity{}, ctx.Err()
	case want.Match(info.identity()) >= SameHost:
		return info.identity(), nil
	case info.Hostname == n.Hostname && !isPortKnown:
		return Identity{}, fmt.Errorf("cannot read the TCP port that the nsqd announces: %w", err)
	}
	return Identity{}, IdentityError{Want: n, Got: info.ProducerInfo}
}

// Target is CheckIdentity for a change. It checks several times at once, so that a load balancer shows itself.
func (c *Client) Target(ctx context.Context, n NSQD) (Target, error) {
	found, errs := Map(make([]struct{}, confirmations), func(struct{}) (Identity, error) { return c.identify(ctx, n) })
	if err := cmp.Or(errs...); err != nil {
		return Target{}, err
	}
	if len(slices.Compact(found)) > 1 {
		return Target{}, fmt.Errorf("%s: %w", n.Address, errAlternates)
	}
	return Target{Identity: found[0], URL: n.Address}, nil
}

// Stats returns an nsqd's statistics for one topic, or for all if topic is empty.
func (c *Client) Stats(ctx context.Context, n NSQD, topic string) (stats nsqstats.Stats, _ error) {
	if err := c.CheckIdentity(ctx, n); err != nil {
		return stats, err
	}
	path := "/stats?format=json&include_mem=false&topic=" + url.QueryEscape(topic)
	body, err := c.do(ctx, http.MethodGet, n.Address, path, nil)
	if err != nil {
		return stats, err
	}
	if stats, err = nsqstats.Parse(body, topic); err != nil {
		return stats, fmt.Errorf("GET %s/stats: %w", n.Address, err)
	}
	return stats, nil
}

// Names is what an nsqd has, without the details of Stats.
type Names struct {
	Topics []string
	// Unread has the durable channels that have messages and no consumer.
	Unread []registry.Name
}

// Names lists an nsqd's topics and unread channels. It is much cheaper than Stats, and does not check the identity.
func (c *Client) Names(ctx context.Context, address string) (names Names, _ error) {
	stats, err := get[struct {
		Topics []struct {
			Name     string `json:"topic_name"`
			Channels []struct {
				Name  string `json:"channel_name"`
				Depth int64  `json:"depth"` // It can be negative after a crash, while messages wait.
				// Old releases lack the count, but list the clients although the request says not to.
				ClientCount int        `json:"client_count"`
				Clients     []struct{} `json:"clients"`
			} `json:"channels"`
		} `json:"topics"`
	}](ctx, c, address, "/stats?format=json&include_clients=false&include_mem=false", "topics")
	for _, t := range stats.Topics {
		names.Topics = append(names.Topics, t.Name)
		for _, channel := range t.Channels {
			hasConsumer := channel.ClientCount > 0 || len(channel.Clients) > 0
			isDurable := !registry.IsEphemeral(t.Name) && !registry.IsEphemeral(channel.Name)
			if isDurable && channel.Depth != 0 && !hasConsumer {
				names.Unread = append(names.Unread, registry.Name{Topic: t.Name, Channel: channel.Name})
			}
		}
	}
	return names, err
}

// Create creates a topic or channel on an nsqd.
func (c *Client) Create(ctx context.Context, n NSQD, name registry.Name) error {
	if _, err := c.Target(ctx, n); err != nil {
		return err
	}
	// Unlike nsqlookupd, nsqd does not create a channel's topic along with it.
	if err := c.change(ctx, n.Address, "create", registry.Name{Topic: name.Topic}); err != nil || name.Channel == "" {
		return err
	}
	return c.change(ctx, n.Address, "create", name)
}

// Delete deletes a topic or channel on an nsqd, with its messages. It is idempotent.
func (c *Client) Delete(ctx context.Context, n NSQD, name registry.Name) error {
	if _, err := c.Target(ctx, n); err != nil {
		return err
	}
	if err := c.change(ctx, n.Address, "delete", name); !HasStatus(err, http.StatusNotFound) {
		return err
	}
	return nil
}

func (c *Client) change(ctx context.Context, address, verb string, name registry.Name) error {
	path := api.ChangePath(verb, name)
	_, err := c.send(ctx, request{method: http.MethodPost, address: address, path: path, limit: maxChangeSize})
	return err
}

// These settings hold the lookupd addresses of nsqd and nsqadmin.
const (
	NSQDLookupds     = "nsqlookupd_tcp_addresses"
	NSQAdminLookupds = "nsqlookupd_http_addresses"
)

// Lookupds returns the lookupd addresses in a setting of an nsqd or nsqadmin.
func (c *Client) Lookupds(ctx context.Context, address, setting string) ([]string, error) {
	return get[[]string](ctx, c, address, "/config/"+setting)
}

// SetLookupds changes a setting of an nsqd or nsqadmin until it restarts. nsqd keeps its connections
// to addresses that stay in the list. An empty list is refused, because no consumer would find the nsqd.
func (c *Client) SetLookupds(ctx context.Context, address, setting string, list []string) error {
	if len(list) == 0 {
		return errors.New("the new list is empty")
	}
	body, _ := json.Marshal(list) // Strings always encode.
	_, err := c.do(ctx, http.MethodPut, address, "/config/"+setting, body)
	return err
}
