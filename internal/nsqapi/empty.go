package nsqapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"

	"github.com/lookupd/lookupd/internal/nsqstats"
)

// Sample is one observation of a draining nsqd. The zero value stands for no observation.
type Sample struct {
	nsqstats.Stats
	// Idle is true if the nsqd holds no message and lists no publisher.
	Idle bool
	// Doubt says why an idle nsqd may have a publisher that it does not list. It is nil if there is none.
	Doubt error
}

// IdleSince reports whether the nsqd was idle in both samples and received no message between them.
// It takes two samples to notice publishers that use HTTP, because nsqd does not list those.
func (s Sample) IdleSince(previous Sample) bool {
	return s.Idle && previous.Idle && s.StartTime == previous.StartTime && s.Messages() == previous.Messages()
}

// Sample observes an nsqd.
func (c *Client) Sample(ctx context.Context, n NSQD) (Sample, error) {
	stats, err := c.Stats(ctx, n, "")
	if err != nil {
		return Sample{}, err
	}
	s := Sample{Stats: stats, Idle: stats.Unread() == 0 && len(stats.Producers) == 0}
	if s.Idle {
		s.Doubt = c.checkConnections(ctx, n, stats)
	}
	return s, nil
}

// ErrNoSample means that a probe got no statistics from an nsqd, which may well be dead.
var ErrNoSample = errors.New("this peer must reach its HTTP port")

// EmptyProbe returns a function that locates and samples a draining nsqd. The function returns true once two
// consecutive calls have found the nsqd idle beyond doubt, and an error if it cannot tell.
func (l *Locator) EmptyProbe(query func() Query) func(context.Context) (bool, error) {
	var last Sample
	return func(ctx context.Context) (empty bool, _ error) {
		previous := last
		last = Sample{}
		sample, err := l.locateAndSample(ctx, query())
		last = sample
		if err != nil {
			return false, fmt.Errorf("%w: %w", ErrNoSample, err)
		}
		if last.Doubt != nil {
			return false, fmt.Errorf("a publisher may be connected (%w): once you have moved all, stop it", last.Doubt)
		}
		return previous.Doubt == nil && last.IdleSince(previous), nil
	}
}

// locateAndSample is as strict as a repair, because a sample of another nsqd would hide messages.
func (l *Locator) locateAndSample(ctx context.Context, q Query) (Sample, error) {
	target, err := l.locate(ctx, q, policy{byOperator: true})
	if err != nil {
		return Sample{}, err
	}
	sample, err := l.Sample(ctx, NSQD{ID: target.ID, Hostname: target.Hostname, Address: target.URL})
	if err == nil {
		err = target.checkStartTime(sample.StartTime)
	}
	if err != nil {
		return Sample{}, err
	}
	return sample, nil
}

// profileEntry matches an entry of a goroutine profile: a count, and the stack that these goroutines share.
var profileEntry = regexp.MustCompile(`(?m)^(\d+) @ .*\n((?:#.*\n)*)`)

// checkConnections returns an error unless every TCP connection of the nsqd belongs to a consumer in
// stats. nsqd does not list a publisher before its first message, or at all before version 1.2.0. Only
// the goroutine profile reveals those, because it has one IOLoop for each connection.
func (c *Client) checkConnections(ctx context.Context, n NSQD, stats nsqstats.Stats) error {
	profile, err := c.do(ctx, http.MethodGet, n.Address, "/debug/pprof/goroutine?debug=1", nil)
	if err == nil && !bytes.Contains(profile, []byte("/nsqd.(*NSQD).")) {
		err = errors.New("the profile is not one of nsqd")
	}
	if err != nil {
		return fmt.Errorf("nsqd does not tell how many programs are connected: %w", err)
	}
	unlisted := 0
	for _, entry := range profileEntry.FindAllSubmatch(profile, -1) {
		if bytes.Contains(entry[2], []byte("/nsqd.(*protocolV2).IOLoop")) {
			count, _ := strconv.Atoi(string(entry[1])) // The pattern matches only digits.
			unlisted += count
		}
	}
	for _, channel := range stats.Channels("") {
		unlisted -= len(channel.Clients)
	}
	if unlisted < 0 { // A consumer has just left, or this version of nsqd has renamed the function.
		return errors.New("nsqd's profile shows fewer connections than its statistics")
	}
	if unlisted > 0 {
		return fmt.Errorf("connected programs that neither read nor have published yet: %d", unlisted)
	}
	return nil
}
