package drain

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// maxPeekFailures is how often the peek at a channel may fail before the drain goes on without it. Waiting for longer
// would never drain a healthy nsqd whose TCP port this host cannot use.
const maxPeekFailures = 3

// uncountedSearch looks for the messages that an nsqd process has on disk, but has not counted since a crash. The zero
// value is ready to use.
type uncountedSearch struct {
	startTime int64
	channels  map[registry.Name]channelSearch
	// due lists the channels of the latest sample that need a peek.
	due []registry.Name
	// unchecked has the topics and channels of the latest sample that may hide messages, by the reason why.
	unchecked map[string][]string
}

// channelSearch is what is known of one channel.
type channelSearch struct {
	isDone   bool // A peek has succeeded, or the channel has had a ready consumer.
	failures int
	err      error // err is the latest failure.
}

// observe decides from a sample which channels are due, and which are unchecked. A new process starts a new search.
func (u *uncountedSearch) observe(stats nsqstats.Stats) {
	if u.channels == nil || stats.StartTime != u.startTime {
		u.startTime, u.channels = stats.StartTime, map[registry.Name]channelSearch{}
	}
	u.due, u.unchecked = nil, map[string][]string{}
	skip := func(name, reason string) { u.unchecked[reason] = append(u.unchecked[reason], name) }
	for _, t := range stats.Topics {
		// A topic passes all that it has to its channels at once, unless one of these conditions holds.
		switch {
		case !t.MayHideMessages():
		case t.Paused:
			skip(t.Name, "paused")
		case len(t.Channels) == 0:
			skip(t.Name, "no channel")
		}
		for _, c := range t.Channels {
			name := registry.Name{Topic: t.Name, Channel: c.Name}
			switch known, label := u.channels[name], t.Name+"/"+c.Name; {
			case known.isDone || !c.MayHideMessages():
			case t.IsProvenEmpty(c):
				u.channels[name] = channelSearch{isDone: true}
			case c.Paused:
				skip(label, "paused")
			case known.failures >= maxPeekFailures || errors.Is(known.err, nsqapi.ErrNeedsCredentials):
				skip(label, known.err.Error())
			default:
				u.due = append(u.due, name)
				skip(label, "not asked before the nsqd stopped") // Only that ends a wait while a channel is due.
			}
		}
	}
}

// peek asks the channels that are due for a message, and returns those that have one.
func (u *uncountedSearch) peek(ctx context.Context, nsq *nsqapi.Client, n registry.NSQD) (found []registry.Name) {
	process := nsqapi.Process{NSQD: nsqapi.Listed(n), TCPAddress: string(n.ProducerInfo.ID()), StartTime: u.startTime}
	hasMessage, errs := nsq.Peek(ctx, process, u.due)
	for i, name := range u.due {
		if errs[i] != nil {
			u.channels[name] = channelSearch{failures: u.channels[name].failures + 1, err: errs[i]}
			continue
		}
		u.channels[name] = channelSearch{isDone: true}
		if hasMessage[i] {
			found = append(found, name)
		}
	}
	return found
}

// describeUnchecked names the topics and channels that may still hide messages, and says why. It returns "" for none.
func (u *uncountedSearch) describeUnchecked() string {
	var groups []string
	for _, reason := range slices.Sorted(maps.Keys(u.unchecked)) {
		groups = append(groups, fmt.Sprintf("%s (%s)", text.List(u.unchecked[reason]), reason))
	}
	return strings.Join(groups, "; ")
}
