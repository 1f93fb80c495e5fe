package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
)

// Consumer is a consumer that is connected to an nsqd, but that lookupd has not been seen to serve.
type Consumer struct {
	Topic, Channel    string
	Address, Hostname string            // Address is the source IP address that the nsqd sees.
	Refusal           api.RefusalReason // Refusal is set if the consumer polls lookupd and is refused.
}

// hostTopic is all that a consumer's connection to an nsqd has in common with its lookups.
type hostTopic struct{ address, topic string }

// UnmovedConsumers returns the consumers that would lose discovery if s disconnected the nsqds from the nsqlookupds. An
// error means that there may be others. A gap in the records of the peers can only add consumers to the result, so it
// goes to Warn.
func (m *Migration) UnmovedConsumers(ctx context.Context, s *Switch) ([]Consumer, error) {
	connected, unread := m.connectedConsumers(ctx, s)
	if len(connected) == 0 {
		return nil, errors.Join(unread...)
	}
	lookups := map[hostTopic]api.RefusalReason{} // The value is empty if lookupd serves the host.
	read := func(topic string) (truncated bool, _ error) {
		list, err := m.clients(ctx, topic)
		for _, c := range list.Clients {
			if c.LastMS > maxSilence.Milliseconds() { // It may have moved back to the nsqlookupds.
				continue
			}
			key := hostTopic{c.Address, c.Topic}
			if _, seen := lookups[key]; !seen || c.Result != api.ResultRefused {
				lookups[key] = c.Reason
			}
		}
		gaps := health.ClientGaps(list)
		if list.Truncated && topic != "" {
			gaps = append(gaps, "topic "+topic+" has more consumers than one response can list.")
		}
		for _, gap := range gaps {
			m.Warn(fmt.Errorf("some lookups may not have been seen: %s", gap))
		}
		return list.Truncated, err
	}
	truncated, err := read("")
	for i, c := range connected {
		if truncated && err == nil && (i == 0 || c.Topic != connected[i-1].Topic) {
			_, err = read(c.Topic)
		}
	}
	if err != nil {
		return nil, errors.Join(append(unread, err)...)
	}
	var unmoved []Consumer
	for _, c := range connected {
		if refusal, seen := lookups[hostTopic{c.Address, c.Topic}]; !seen || refusal != "" {
			c.Refusal = refusal
			unmoved = append(unmoved, c)
		}
	}
	return unmoved, errors.Join(unread...)
}

// connectedConsumers returns the consumers of the nsqds of s, sorted by topic. Each is listed once. unread has an error
// for each nsqd whose consumers are unknown.
func (m *Migration) connectedConsumers(ctx context.Context, s *Switch) (_ []Consumer, unread []error) {
	old := directory{}
	m.addOldNSQDs(ctx, old)
	var nsqds []nsqapi.NSQD
	for _, t := range s.Targets {
		// An nsqd that nobody lists and that does not respond has stopped, as far as anybody can tell.
		if n := cmp.Or(t.nsqd, old[t.announced]); n.ID != "" {
			nsqds = append(nsqds, n)
		} else if t.losesLookupd() {
			unread = append(unread, fmt.Errorf("the consumers of nsqd %s are unknown: no lookupd lists it", t.Address))
		}
	}
	stats, errs := nsqapi.Map(nsqds, func(n nsqapi.NSQD) (nsqstats.Stats, error) { return m.NSQ.Stats(ctx, n, "") })
	found := map[Consumer]bool{}
	for i, nsqd := range stats {
		if errs[i] != nil {
			unread = append(unread, fmt.Errorf("the consumers of nsqd %s are unknown: %w", nsqds[i].ID, errs[i]))
		}
		for _, topic := range nsqd.Topics {
			for _, channel := range topic.Channels {
				for _, c := range channel.Clients {
					key := Consumer{Topic: topic.Name, Channel: channel.Name, Address: c.IP(), Hostname: c.Hostname}
					found[key] = true
				}
			}
		}
	}
	key := func(c Consumer) string { return strings.Join([]string{c.Topic, c.Channel, c.Address, c.Hostname}, " ") }
	byKey := func(a, b Consumer) int { return strings.Compare(key(a), key(b)) }
	return slices.SortedFunc(maps.Keys(found), byKey), unread
}

// clients returns the clients of lookupd, or only the consumers of a topic.
func (m *Migration) clients(ctx context.Context, topic string) (list api.Clients, err error) {
	err = m.AsAdmin(func(lookupd *client.Client) error {
		list, err = lookupd.Clients(ctx, client.Filter{Topic: topic})
		return err
	})
	return list, err
}
