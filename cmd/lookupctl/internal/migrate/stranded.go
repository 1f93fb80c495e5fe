package migrate

import (
	"context"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
)

// longestPoll is go-nsq's default poll interval of 60 s, plus 30 % of jitter.
const longestPoll = 78 * time.Second

// RemainingClients returns the clients that still poll or watch lookupd, and so would lose discovery when a rollback
// finishes. doubts has a sentence for each reason why there may be others.
func (m *Migration) RemainingClients(ctx context.Context) (remaining []api.Client, doubts []string) {
	list, err := m.clients(ctx, "")
	if err != nil {
		return nil, []string{err.Error()}
	}
	for _, c := range list.Clients {
		discovers := c.Kind == api.ClientConsumer || c.Kind == api.ClientHTTP
		if discovers && c.Active {
			remaining = append(remaining, c)
		}
	}
	doubts = health.ClientGaps(list)
	if list.Truncated {
		doubts = append(doubts, "there are more clients than one response can list.")
	}
	for _, s := range list.Sources {
		covered := time.Duration(s.CoversMS) * time.Millisecond
		if s.Coverage == api.CoverageComplete && covered < longestPoll {
			doubts = append(doubts,
				fmt.Sprintf("%s has recorded its clients for only %v.", s.Peer, covered.Round(time.Second)))
		}
	}
	return remaining, doubts
}
