package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// history lists recent changes and who made them.
func (q *queries) history(w http.ResponseWriter, r *request, query url.Values) error {
	people, err := boolParam(query, "people")
	if err != nil {
		return err
	}
	topic := query.Get("topic")
	if query.Has("topic") && !registry.ValidName(topic) {
		return errInvalidTopic
	}
	earliest := int64(0)
	if query.Has("since") {
		since, err := values.Duration(query.Get("since"))
		if err == nil && since < 0 {
			err = errors.New("give how long ago, such as 1h")
		}
		if err != nil {
			return fmt.Errorf("%w: since=%.80q: %w", errInvalidRequest, query.Get("since"), err)
		}
		earliest = time.Now().Add(-since).UnixMilli()
	}
	isAdmin := q.auth.IsAdmin(r.Request)
	return q.serveUncached(w, r, query, q.node.View, func(v *store.View) (any, error) {
		response := api.History{Changes: []api.PastChange{}, Topic: topic}
		response.ReachesBack, response.PeopleReachBack = v.PastReach()
		nsqds := nsqdsOfTopic(v, topic)
		for _, p := range slices.Concat(withdrawals(v), v.Past()) {
			if p.Ended < earliest || people && p.By == "" {
				continue
			}
			if topic != "" && p.Topic != topic && (p.Topic != "" || !nsqds[p.Producer]) {
				if p.Count > 1 && (p.Topic != "" || p.Producer == "") {
					response.Summarized++
				}
				continue
			}
			address, user, token := parseRequester(p.By)
			if !isAdmin {
				user, token = "", api.TokenName{}
			}
			response.Changes = append(response.Changes, api.PastChange{
				Index: p.Last, Began: p.Began, At: p.Ended, Kind: p.Kind, Count: p.Count, Topic: p.Topic,
				Channel: p.Channel, NSQD: p.Producer, By: address, User: user, Token: token,
				Peer: p.Origin.Name(), Member: p.Member.Name(),
				FirstIndex: p.First, RecreatedIndex: recreatedIndex(v, p),
			})
		}
		// Sort by the last change, because a row can be extended after newer rows were added.
		slices.SortStableFunc(response.Changes, func(a, b api.PastChange) int { return cmp.Compare(b.Index, a.Index) })
		return response, nil
	})
}

// withdrawals returns the deletions of the withdrawn topics, which the history stores only once they are confirmed.
func withdrawals(v *store.View) (all []registry.Past) {
	for topic := range v.WithdrawnTopics() {
		w := v.Withdrawn(topic)
		all = append(all, registry.Past{
			First: w.Deletion.UnregisteredAt, Last: w.Deletion.UnregisteredAt, Began: w.At, Ended: w.At,
			Kind: registry.TopicWithdrawn, Count: 1, Topic: topic, Producer: w.NSQD, Origin: w.Peer,
		})
	}
	return all
}

// recreatedIndex returns the log index at which a deleted name was created again, or 0. The history alone may not show
// that, because a run of creations names only its first.
func recreatedIndex(v *store.View, p registry.Past) uint64 {
	if p.Kind != registry.TopicDeleted && p.Kind != registry.ChannelDeleted {
		return 0
	}
	return v.CreatedAt(registry.Name{Topic: p.Topic, Channel: p.Channel})
}

// nsqdsOfTopic returns the nsqds that have the topic or had it last.
func nsqdsOfTopic(v *store.View, topic string) map[registry.ProducerID]bool {
	nsqds := map[registry.ProducerID]bool{}
	for _, n := range v.NSQDsOf(topic) {
		nsqds[n.ID()] = true
	}
	if a, absent := v.Absence(topic); absent {
		nsqds[a.NSQD] = true
	}
	return nsqds
}
