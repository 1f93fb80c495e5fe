// Package nsqstats describes the response of nsqd's /stats. It does no I/O, so diagnosis can depend on it.
//
// After a crash, nsqd delivers the messages that it had written to disk since its last sync, but does not count them.
// A queue's depth is then too low until the queue has been read to its end: it can be 0 with messages on disk, and it
// becomes negative while they are read. Decoding replaces a negative depth with the number of messages that wait at
// least, and sets Miscounted. A depth of 0 proves nothing unless the channel [Topic.IsProvenEmpty].
package nsqstats

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// Healthy is the value of Stats.Health while nsqd can write to its disk.
const Healthy = "OK"

type (
	// Stats lists the topics of one nsqd and the clients that have published to it.
	Stats struct {
		StartTime int64    `json:"start_time"`
		Health    string   `json:"health"` // Healthy, or the error of nsqd's last write to disk
		Topics    []Topic  `json:"topics"`
		Producers []Client `json:"producers"`
	}
	// Topic is a topic on one nsqd.
	Topic struct {
		Name     string    `json:"topic_name"`
		Paused   bool      `json:"paused"`
		Depth    int64     `json:"depth"`         // messages not yet copied to the channels
		OnDisk   int64     `json:"backend_depth"` // the part of Depth that is not in memory
		Messages uint64    `json:"message_count"` // messages published since nsqd started
		Channels []Channel `json:"channels"`

		// Miscounted is true if nsqd has reported a negative depth. Depth is then a lower bound, and at least 1.
		Miscounted bool `json:"-"`
	}
	// Channel is a channel on one nsqd.
	Channel struct {
		Name     string   `json:"channel_name"`
		Paused   bool     `json:"paused"`
		Depth    int64    `json:"depth"`
		InFlight int64    `json:"in_flight_count"`
		Deferred int64    `json:"deferred_count"`
		OnDisk   int64    `json:"backend_depth"` // the part of Depth that is not in memory
		Messages int64    `json:"message_count"` // messages received from the topic since nsqd started
		Requeued int64    `json:"requeue_count"`
		TimedOut int64    `json:"timeout_count"`
		Clients  []Client `json:"clients"`

		// Miscounted is true if nsqd has reported a negative depth. Depth is then a lower bound, and at least 1.
		Miscounted bool `json:"-"`
	}
	// Client is a TCP connection of a consumer or publisher.
	Client struct {
		RemoteAddress string      `json:"remote_address"`
		UserAgent     string      `json:"user_agent"`
		Published     []Published `json:"pub_counts"`
		Hostname      string      `json:"hostname"`
		ID            string      `json:"client_id"`
		ConnectedAt   int64       `json:"connect_ts"`
		Ready         int64       `json:"ready_count"` // the maximum number of messages in flight (RDY)
		InFlight      int64       `json:"in_flight_count"`
		Delivered     int64       `json:"message_count"`
		Finished      int64       `json:"finish_count"`
		Requeued      int64       `json:"requeue_count"`
		SampleRate    int         `json:"sample_rate"` // if not 0, nsqd discards all but this percentage
	}
	// Published names a topic to which a client has published.
	Published struct {
		Topic string `json:"topic"`
	}
)

// Host returns the host name that the client has reported, or else its address. A client can report any text.
func (c Client) Host() string { return text.OneLine(cmp.Or(c.Hostname, c.RemoteAddress)) }

// IP returns the client's source address without the port, or "" for a Unix socket.
func (c Client) IP() string {
	address, err := netip.ParseAddrPort(c.RemoteAddress)
	if err != nil {
		return ""
	}
	return address.Addr().String()
}

// String describes the client on one line, whatever host name and user agent it has chosen.
func (c Client) String() string {
	description := c.RemoteAddress + " (" + text.OneLine(c.UserAgent) + ")"
	if c.Hostname == "" || strings.HasPrefix(c.RemoteAddress, c.Hostname+":") { // nsqd's default is the IP address.
		return description
	}
	return c.Host() + " at " + description
}

// Channel returns the topic's channel with this name.
func (t Topic) Channel(name string) (Channel, bool) {
	if i := slices.IndexFunc(t.Channels, func(c Channel) bool { return c.Name == name }); i >= 0 {
		return t.Channels[i], true
	}
	return Channel{}, false
}

// ByName indexes the topics.
func (s Stats) ByName() map[string]Topic {
	topics := make(map[string]Topic, len(s.Topics))
	for _, t := range s.Topics {
		topics[t.Name] = t
	}
	return topics
}

// Unread returns the number of messages that are known to be queued, in flight or deferred.
func (c Channel) Unread() int64 { return c.Depth + c.InFlight + c.Deferred }

// Unread returns the number of messages that are known to be unfinished in all topics and channels.
func (s Stats) Unread() int64 { return s.Backlog("").N }

// Backlog counts the messages that are queued, in flight or deferred.
func (c Channel) Backlog() Count { return Count{N: c.Unread(), IsLowerBound: c.Miscounted} }

// Queued counts the messages that the topic has not copied to its channels yet.
func (t Topic) Queued() Count { return Count{N: t.Depth, IsLowerBound: t.Miscounted} }

// Backlog counts the unfinished messages of one channel, or of all if the name is empty.
func (s Stats) Backlog(channel string) (sum Count) {
	for _, t := range s.Topics {
		sum = sum.Plus(t.Queued())
	}
	for _, c := range s.Channels(channel) {
		sum = sum.Plus(c.Backlog())
	}
	return sum
}

// IsProvenEmpty reports whether one of the topic's channels has no message, not even one that nsqd does not count.
// nsqd would have sent such a message to a consumer that is ready. An ephemeral channel has no queue on disk.
func (t Topic) IsProvenEmpty(c Channel) bool {
	isReady := func(consumer Client) bool { return consumer.Ready > 0 }
	isDelivering := !t.Paused && !c.Paused && slices.ContainsFunc(c.Clients, isReady)
	return t.Depth == 0 && c.Unread() == 0 && (isDelivering || registry.IsEphemeral(c.Name))
}

// MayHideMessages reports whether the channel has a queue on disk, and has had no message since nsqd started. Its depth
// of 0 may then date from before a crash.
func (c Channel) MayHideMessages() bool {
	return !registry.IsEphemeral(c.Name) && c.Messages == 0 && c.Unread() == 0
}

// MayHideMessages is [Channel.MayHideMessages] for the topic's own queue.
func (t Topic) MayHideMessages() bool {
	return !registry.IsEphemeral(t.Name) && t.Messages == 0 && t.Depth == 0
}

// Messages returns the number of messages published since nsqd started.
func (s Stats) Messages() (n uint64) {
	for _, t := range s.Topics {
		n += t.Messages
	}
	return n
}

// Channels returns the channels with this name, or all channels if name is empty.
func (s Stats) Channels(name string) (channels []Channel) {
	for _, t := range s.Topics {
		channels = append(channels, t.Channels...)
	}
	return slices.DeleteFunc(channels, func(c Channel) bool { return name != "" && c.Name != name })
}

// HasDurableChannel reports whether the topic has a channel that is not ephemeral.
func (t Topic) HasDurableChannel() bool {
	return slices.ContainsFunc(t.Channels, func(c Channel) bool { return !registry.IsEphemeral(c.Name) })
}
