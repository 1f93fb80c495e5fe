package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

const (
	// followFor is longer than a round: what a follower hears, it was told.
	followFor = time.Minute
	// toldWithin is how long that may take once all is healed and nothing changes any more.
	toldWithin = 15 * time.Second
)

// follower is a consumer that waits for each change of a topic, at any peer.
type follower struct {
	*web
	topic string

	mu    sync.Mutex
	knows registry.Topic
}

// follow waits for changes until ctx ends.
func (f *follower) follow(ctx context.Context) {
	f.http.Timeout = followFor + webWithin
	for index := uint64(0); ctx.Err() == nil; {
		op := &history.Op{Client: f.client, Kind: history.Follow, Topic: f.topic}
		peer := f.load.pick(f.rand)
		op.Peer = peer.Name
		query := url.Values{"topic": {f.topic}, "wait": {followFor.String()}}
		if index > 0 {
			query.Set("index", strconv.FormatUint(index, 10))
		}
		f.do(ctx, op, peer, http.MethodGet, "/lookup?"+query.Encode())
		if op.Outcome == history.OK {
			index = op.Index
			f.mu.Lock()
			f.knows = op.Shown
			f.mu.Unlock()
		}
		if op.Stale { // A fallback response is not the state at its index, so no long poll can resume from it.
			index = 0
		}
	}
}

// Told waits until each follower knows what lookups return, and returns those that do not
// hear of it. Nothing may change meanwhile.
func (l *Load) Told() (problems []string) {
	w := newWeb(l, 0, rand.New(rand.NewPCG(l.cfg.Seed, 0)))
	defer w.close()
	until := time.Now().Add(toldWithin)
	for _, f := range l.followers {
		for {
			op := &history.Op{Kind: history.Lookup, Topic: f.topic}
			w.ask(op, l.pick(w.rand), false)
			f.mu.Lock()
			knows := f.knows
			f.mu.Unlock()
			if op.Answered() && !op.Stale && reflect.DeepEqual(listed(knows), listed(op.Shown)) {
				break
			}
			if time.Now().After(until) {
				problems = append(problems, fmt.Sprintf("a client that waits for changes of %s was told %v, there is %v", f.topic, listed(knows), listed(op.Shown)))
				break
			}
			time.Sleep(backOff)
		}
	}
	return problems
}

// listed are the channels and producers, in order.
func listed(t registry.Topic) (all []string) {
	all = append(all, t.Channels...)
	for _, p := range t.Producers {
		all = append(all, string(p.ID()))
	}
	return all
}
