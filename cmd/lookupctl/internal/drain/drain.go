// Package drain follows the drain of an nsqd until it is safe to stop. It prints nothing. The
// cluster's leader carries out the drain, whether or not lookupctl watches. The leader only reads nsqd's statistics, so
// this package also looks for the messages that those lack after a crash.
package drain

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// State is how far a drain has come.
type State int

// In every state but Waiting, it is safe to stop the nsqd, apart from what [Watcher.Unchecked] names.
const (
	Waiting State = iota
	Empty         // The nsqd is empty, and the operator has declared that no publisher is left.
	Drained       // The leader has confirmed that it is empty, and lookups omit it.
	Stopped       // It was drained, and is no longer connected.
)

// httpPublisherTTL is how long after its last message an HTTP publisher counts as a reason to wait.
const httpPublisherTTL = time.Minute

// Watcher follows the drain of one nsqd.
type Watcher struct {
	Lookupd *client.Client
	NSQ     *nsqapi.Client
	ID      registry.ProducerID
	// PublishersMoved ignores connections that nsqd lists neither as consumers nor as publishers.
	PublishersMoved bool

	nsqd      registry.NSQD // nsqd is the entry of the list that belongs to the latest sample.
	last      nsqapi.Sample
	consumers nsqapi.ConsumerTracker
	// consumersAlone ignores the nsqd's uptime, because only the leader can tell that from a step of the nsqd's clock.
	consumersAlone nsqapi.ConsumerTracker
	publishedAt    time.Time // publishedAt is when a sample last showed a message of an HTTP publisher.
	uncounted      uncountedSearch
	// isMarkWrong is true while the nsqd is marked as drained, although its latest sample has shown messages.
	isMarkWrong bool
}

// Poll returns the state of the drain, and for Waiting the reason. Failures that may pass, such as an
// election or a restart of the nsqd, are reasons to wait. An error means that the drain was cancelled.
func (w *Watcher) Poll(ctx context.Context) (state State, reason string, err error) {
	previous := w.last
	state, reason, err = w.observe(ctx, previous)
	if !w.last.Idle || len(w.uncounted.due) == 0 {
		return state, reason, err
	}
	// The peek does not wait for the leader, so that what it finds keeps the nsqd in lookups.
	for _, name := range w.uncounted.peek(ctx, w.NSQ, w.nsqd) {
		w.consumers.AwaitConsumer(name)
		w.consumersAlone.AwaitConsumer(name)
	}
	return w.observe(ctx, previous)
}

// Unchecked names the topics and channels for which it is unknown whether they have messages from before a crash, and
// says why. It returns "" if there are none. It is valid once Poll has returned another state than Waiting.
func (w *Watcher) Unchecked() string { return w.uncounted.describeUnchecked() }

// observe reads the nsqd's mark, takes a sample and judges both.
func (w *Watcher) observe(ctx context.Context, previous nsqapi.Sample) (state State, reason string, _ error) {
	w.last = nsqapi.Sample{}
	list, err := w.Lookupd.NSQDs(ctx)
	i := slices.IndexFunc(list.NSQDs, func(n registry.NSQD) bool { return n.ID() == w.ID })
	hasStopped := slices.Contains(list.Away, registry.AwayNSQD{ID: w.ID, Drained: true})
	switch {
	case err != nil:
		return Waiting, err.Error(), nil
	case hasStopped && w.isMarkWrong:
		return Waiting, string(w.ID) + " has stopped with unread messages: start it again", nil
	case hasStopped:
		return Stopped, "", nil
	case i < 0:
		return Waiting, string(w.ID) + " is not connected", nil
	case !list.NSQDs[i].Draining:
		return Waiting, "", fmt.Errorf("%s is not being drained any more: somebody used 'lookupctl nsqd undrain'", w.ID)
	}
	w.nsqd = list.NSQDs[i]
	w.isMarkWrong = w.isMarkWrong && w.nsqd.Drained
	w.last, err = w.NSQ.Sample(ctx, nsqapi.Listed(w.nsqd))
	if err != nil {
		return Waiting, "The nsqd does not answer from here: " + err.Error(), nil
	}
	if hasHTTPPublisher(previous, w.last) {
		w.publishedAt = w.last.At
	}
	wait := w.consumers.Observe(w.last)
	waitAlone := w.consumersAlone.Observe(nsqapi.Sample{Stats: w.last.Stats, At: w.last.At})
	decidesAlone := w.PublishersMoved && w.last.Doubt != nil
	if decidesAlone && !w.nsqd.Drained {
		wait = waitAlone
	}
	w.uncounted.observe(w.last.Stats)
	w.isMarkWrong = w.nsqd.Drained && (w.last.Unread() > 0 || wait.Crashed && len(wait.Channels) > 0)
	switch {
	case !wait.IsOver(), len(w.uncounted.due) > 0: // These override the mark, which rests on nsqd's counts alone.
	case w.nsqd.Drained && w.last.Idle:
		return Drained, "", nil
	case decidesAlone && w.last.IdleSince(previous):
		return Empty, "", nil
	}
	return Waiting, w.obstacles(wait), nil
}

// hasHTTPPublisher reports whether messages have arrived between two samples, of which neither lists a publisher.
func hasHTTPPublisher(previous, now nsqapi.Sample) bool {
	isSameProcess := !previous.At.IsZero() && previous.StartTime == now.StartTime
	return isSameProcess && len(previous.Producers)+len(now.Producers) == 0 && now.Messages() > previous.Messages()
}

// obstacles describes what keeps the nsqd from becoming empty, according to the latest sample.
func (w *Watcher) obstacles(wait nsqapi.ConsumerWait) string {
	now := w.last
	s := now.Backlog("").Messages() + " unread"
	for _, t := range now.Topics {
		switch {
		case t.Depth > 0 && t.Paused:
			s += fmt.Sprintf("; topic %s is paused", t.Name)
		case t.Depth > 0 && len(t.Channels) == 0:
			s += fmt.Sprintf("; nobody reads topic %s: it has no channel", t.Name)
		}
		for _, c := range t.Channels {
			switch {
			case c.Unread() > 0 && c.Paused:
				s += fmt.Sprintf("; channel %s of topic %s is paused", c.Name, t.Name)
			case c.Unread() > 0 && len(c.Clients) == 0:
				s += fmt.Sprintf("; nobody reads channel %s of topic %s", c.Name, t.Name)
			}
		}
	}
	for _, publisher := range now.Producers {
		s += "; a publisher is connected: " + publisher.String()
	}
	if now.Doubt != nil {
		s += fmt.Sprintf("; a publisher may be connected (%v)", now.Doubt)
		if !w.PublishersMoved {
			s += ". If you have moved all, add --publishers-moved"
		}
	}
	hasPublisher := now.At.Sub(w.publishedAt) < httpPublisherTTL
	if hasPublisher {
		s += fmt.Sprintf("; a program publishes through nsqd's HTTP API (last message at %s): move it",
			w.publishedAt.Format(time.TimeOnly))
	}
	switch {
	case (now.Idle || wait.Crashed) && len(wait.Channels) > 0:
		s += "; " + wait.String()
	case now.Idle && len(w.uncounted.due) > 0:
		s += "; looking for messages that nsqd does not count after a crash"
	case now.Idle && now.Doubt == nil && !hasPublisher:
		s += "; the leader confirms it within 10 seconds, or its log says why not"
	}
	if w.isMarkWrong {
		s += "; lookups omit the nsqd. If they do not return it within 10 seconds, let consumers find it with: " +
			text.Command("nsqd undrain", w.ID)
	}
	return s
}
