package nsqapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

const (
	// deliveryTime is how long nsqd gets to send a message once its statistics show the subscription as ready. It has
	// read the first message from disk by then, so it only has to pass that on.
	deliveryTime = 20 * time.Millisecond
	// diskRequeueDelay defers a requeued message on an nsqd without a memory queue. Such an nsqd writes it back to
	// disk, which takes the depth from -1 to 0 again. The delay lets the leader's probes see the negative depth.
	diskRequeueDelay = 30 * time.Second
)

// ErrNeedsCredentials means that an nsqd refuses plain consumers, so that another peek would fail too.
var ErrNeedsCredentials = errors.New("the nsqd requires TLS or AUTH of its consumers")

// errChannelChanged means that a channel is no longer as the caller's sample has shown it.
var errChannelChanged = errors.New("the channel keeps changing")

// Process is one run of an nsqd.
type Process struct {
	NSQD
	TCPAddress string // TCPAddress is in this host's network.
	StartTime  int64  // StartTime is that of a [Sample].
}

// Peek asks each of the channels for one message, and requeues it. That is the only way to find messages that nsqd has
// not counted since a crash, and its statistics show them from then on. The message's attempts rise by one.
//
// Peek returns for each channel whether it has a message, or else why that is unknown. It has at most maxConcurrency
// connections to each port of the nsqd at a time.
func (c *Client) Peek(ctx context.Context, p Process, channels []registry.Name) (found []bool, _ []error) {
	var failure atomic.Pointer[error] // After a failure that concerns the whole nsqd, no further channel is tried.
	var requeueDelay time.Duration
	if err := c.checkTCPAddress(ctx, p); err != nil {
		failure.Store(&err)
	} else if size, _ := get[int64](ctx, c, p.Address, "/config/mem_queue_size"); size == 0 {
		requeueDelay = diskRequeueDelay // This includes a size that is unknown.
	}
	return Map(channels, func(name registry.Name) (bool, error) {
		if err := failure.Load(); err != nil {
			return false, *err
		}
		conn, err := dialConsumer(ctx, p.TCPAddress)
		if err == nil {
			defer conn.close(requeueDelay)
			if err = withoutAddresses(c.peekChannel(ctx, p, conn, name)); conn.messageID != "" {
				return true, nil
			}
		}
		refusal, _ := errors.AsType[errorFrame](err)
		if strings.HasPrefix(string(refusal), "E_AUTH") || strings.Contains(string(refusal), "TLS required") {
			err = ErrNeedsCredentials
		} else if err == nil || refusal != "" || errors.Is(err, errChannelChanged) {
			return false, err
		}
		failure.CompareAndSwap(nil, &err)
		return false, err
	})
}

// checkTCPAddress returns an error unless the TCP address leads to the same nsqd as the HTTP address, because a SUB
// would create the channel on any other. The protocol does not say who responds, so this opens connections and looks
// whether the nsqd has that many more. It opens several, so that a load balancer shows itself.
func (c *Client) checkTCPAddress(ctx context.Context, p Process) error {
	before, err := c.countConnections(ctx, p.NSQD)
	if err != nil {
		return err
	}
	conns, errs := Map(make([]struct{}, confirmations), func(struct{}) (*consumerConn, error) {
		return dialConsumer(ctx, p.TCPAddress)
	})
	defer Map(conns, func(conn *consumerConn) (any, error) {
		if conn != nil {
			conn.close(0)
		}
		return nil, nil
	})
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	after, err := c.countConnections(ctx, p.NSQD)
	if err == nil && after < before+confirmations {
		return errOtherNSQDAt(p.TCPAddress)
	}
	return err
}

func errOtherNSQDAt(address string) error {
	return fmt.Errorf("%s seems to lead to another nsqd", address)
}

// peekChannel subscribes to a channel until nsqd has had the chance to send a message, which conn then has.
func (c *Client) peekChannel(ctx context.Context, p Process, conn *consumerConn, name registry.Name) error {
	// A SUB would bring back a channel that was deleted since the sample, and take a message that has just arrived.
	switch channel, err := c.channelStats(ctx, p, name); {
	case err != nil:
		return err
	case !channel.MayHideMessages():
		return errChannelChanged
	}
	if err := conn.call(fmt.Sprintf("SUB %s %s\nRDY 1\n", name.Topic, name.Channel), "OK"); err != nil {
		return err
	}
	err := c.awaitDelivery(ctx, p, conn, name)
	return cmp.Or(conn.call("CLS\n", "CLOSE_WAIT"), err) // Even after an error, a message must be requeued.
}

// awaitDelivery returns once nsqd would have sent a waiting message. nsqd does not confirm a RDY, so a fixed wait alone
// would take a busy nsqd for an empty one.
func (c *Client) awaitDelivery(ctx context.Context, p Process, conn *consumerConn, name registry.Name) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		channel, err := c.channelStats(ctx, p, name)
		i := slices.IndexFunc(channel.Clients, func(client nsqstats.Client) bool { return client.ID == conn.clientID })
		switch {
		case err != nil:
			return err
		case channel.Paused:
			return errChannelChanged
		case i < 0:
			return errOtherNSQDAt(p.TCPAddress)
		}
		time.Sleep(deliveryTime)
		if channel.Clients[i].Ready > 0 {
			return nil
		}
	}
}

// channelStats returns the statistics of one channel. The start time stands in for a check of the identity.
func (c *Client) channelStats(ctx context.Context, p Process, name registry.Name) (nsqstats.Channel, error) {
	query := url.Values{"topic": {name.Topic}, "channel": {name.Channel}}
	body, err := c.do(ctx, http.MethodGet, p.Address, "/stats?format=json&include_mem=false&"+query.Encode(), nil)
	if err != nil {
		return nsqstats.Channel{}, err
	}
	stats, err := nsqstats.Parse(body, name.Topic)
	switch channels := stats.Channels(name.Channel); {
	case err != nil:
		return nsqstats.Channel{}, fmt.Errorf("GET %s/stats: %w", p.Address, err)
	case stats.StartTime != p.StartTime:
		return nsqstats.Channel{}, errOtherProcess
	case len(channels) == 0:
		return nsqstats.Channel{}, errChannelChanged
	default:
		return channels[0], nil
	}
}
