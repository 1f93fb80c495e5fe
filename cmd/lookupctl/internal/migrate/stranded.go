package migrate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/periodic"
)

const (
	// longestPoll is go-nsq's default poll interval of 60 s, plus 30 % of jitter.
	longestPoll = 78 * time.Second
	// maxSilence is the time without a request after which peers consider every client inactive.
	maxSilence = 10 * time.Minute

	clientsInterval = time.Second
)

// Remaining describes the clients that would lose discovery when a rollback finishes.
type Remaining struct {
	Clients []api.Client // Clients have polled or watched lookupd lately.
	Doubts  []string     // Doubts has a sentence for each reason why there may be others.
	// MayStrand is true if there are Clients, or Doubts while the nsqds may have consumers.
	MayStrand bool

	lastingDoubts int // lastingDoubts counts the Doubts that waiting does not resolve.
}

// RemainingClients returns the clients that s would strand by disconnecting the nsqds from lookupd.
func (m *Migration) RemainingClients(ctx context.Context, s *Switch) Remaining {
	r := m.readRemaining(ctx)
	if !r.MayStrand && len(r.Doubts) > 0 {
		consumers, unread := m.connectedConsumers(ctx, s)
		r.MayStrand = len(consumers)+len(unread) > 0
	}
	return r
}

// MayClear reports whether waiting can show that nobody uses lookupd.
func (r Remaining) MayClear() bool { return r.MayStrand && r.lastingDoubts == 0 }

// AwaitSilence waits until the peers have recorded for long enough, and all clients have missed their polls. Nothing
// else tells a client that has just moved from one that has not. It returns early when a client polls again.
func (m *Migration) AwaitSilence(ctx context.Context) {
	start := time.Now()
	for time.Since(start) <= maxSilence && periodic.Sleep(ctx, clientsInterval) {
		waitedMS := time.Since(start).Milliseconds()
		r := m.readRemaining(ctx)
		hasPolled := slices.ContainsFunc(r.Clients, func(c api.Client) bool { return c.LastMS < waitedMS })
		if hasPolled || r.lastingDoubts > 0 || len(r.Clients)+len(r.Doubts) == 0 {
			return
		}
	}
}

// readRemaining returns what the records of the peers show.
func (m *Migration) readRemaining(ctx context.Context) (r Remaining) {
	list, err := m.clients(ctx, "")
	if err != nil {
		return Remaining{Doubts: []string{err.Error()}, lastingDoubts: 1}
	}
	for _, c := range list.Clients {
		discovers := c.Kind == api.ClientConsumer || c.Kind == api.ClientHTTP
		if discovers && c.Active {
			r.Clients = append(r.Clients, c)
		}
	}
	r.MayStrand = len(r.Clients) > 0
	r.Doubts = health.ClientGaps(list)
	if list.Truncated {
		r.Doubts = append(r.Doubts, "there are more clients than one response can list.")
	}
	r.lastingDoubts = len(r.Doubts)
	for _, s := range list.Sources {
		covered := time.Duration(s.CoversMS) * time.Millisecond
		if s.Coverage == api.CoverageComplete && covered < longestPoll {
			r.Doubts = append(r.Doubts,
				fmt.Sprintf("%s has recorded its clients for only %v.", s.Peer, covered.Round(time.Second)))
		}
	}
	return r
}
