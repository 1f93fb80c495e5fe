package httpapi

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// withoutNSQDs is for callers who may not know the nsqds.
func withoutNSQDs(c Check) Check {
	shown := Check{SeenBy: c.SeenBy, Status: c.Status}
	hidden := map[string]bool{}
	for _, f := range c.Findings {
		if what := ofNSQDs[f.Rule]; what != "" && f.Level != LevelOK {
			if hidden[f.Rule] {
				continue
			}
			hidden[f.Rule] = true
			f = Finding{Rule: f.Rule, Level: f.Level, What: what, Impact: f.Impact, Next: "ask with a lookup token, which shows the nsqds", Runbook: f.Runbook}
		}
		shown.Add(f)
	}
	return shown
}

const (
	pingWithin = 500 * time.Millisecond
	checkEvery = time.Second
)

// checked is a check, and the state of the registry that it was made at.
type checked struct {
	check Check
	at    cluster.ReadInfo
}

// check answers what the cluster's status means, rule by rule.
func (s *Server) check(w http.ResponseWriter, r *http.Request, _ url.Values) error {
	last, err := s.checks.get(r.Context(), s.cfg.Now, checkEvery, func(ctx context.Context) (checked, error) {
		f, err := s.facts(ctx)
		if err != nil {
			return checked{}, err
		}
		return checked{f.judge(), cluster.ReadInfo{Index: f.status.Index, Leader: f.status.Leader}}, nil
	})
	if err != nil {
		return err
	}
	if !s.mayUse(&s.lookups, r) {
		last.check = withoutNSQDs(last.check)
	}
	s.mark(w, last.at)
	writeDocument(w, last.check)
	return nil
}

// facts looks at the cluster.
func (s *Server) facts(ctx context.Context) (f facts, err error) {
	f.now = s.cfg.Now()
	if f.status, err = s.statuses.get(ctx, s.cfg.Now, checkEvery, s.cfg.Cluster.Status); err != nil {
		return f, err
	}
	err = s.cfg.Cluster.View(func(v *store.View) error {
		f.loopback = loopbackProducers(v)
		for _, n := range v.NSQDs() {
			if n.Drained {
				f.drained = append(f.drained, n.ID())
			}
		}
		return nil
	})
	var addresses []string
	for _, p := range f.status.Peers {
		if p.HTTPAddress != "" {
			addresses = append(addresses, p.HTTPAddress)
		}
	}
	f.deaf, _ = PingAll(ctx, addresses, pingWithin)
	return f, err
}

// facts is all that the rules look at.
type facts struct {
	status   cluster.Status
	deaf     map[string]error      // HTTP addresses of peers that do not answer
	loopback []registry.ProducerID // that announce loopback to consumers elsewhere
	drained  []registry.ProducerID // that are connected
	now      time.Time
}

// loopbackProducers are those whose consumers, unless all are on one host, dial
// themselves.
func loopbackProducers(v *store.View) (found []registry.ProducerID) {
	v.ProducersAfter("", "", func(p registry.ProducerInfo, _ []registry.SessionState) bool {
		remote, err := netip.ParseAddrPort(p.RemoteAddress)
		announced := net.ParseIP(p.BroadcastAddress)
		if (strings.EqualFold(p.BroadcastAddress, "localhost") || announced.IsLoopback()) && err == nil && !remote.Addr().IsLoopback() {
			found = append(found, p.ID())
		}
		return true
	})
	return found
}

// PingAll asks GET /ping of peers or nsqds, each at host:port, and returns what keeps
// those that do not answer in time from it. Once ctx has ended the rest is skipped.
func PingAll(ctx context.Context, addresses []string, within time.Duration) (deaf map[string]error, skipped int) {
	const atOnce = 32
	deaf = map[string]error{}
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(atOnce)
	for _, address := range addresses {
		all.Go(func() error {
			one, cancel := context.WithTimeout(ctx, within)
			defer cancel()
			err := nsqapi.Ping(one, address)
			mu.Lock()
			defer mu.Unlock()
			if ctx.Err() != nil {
				skipped++
			} else if err != nil {
				deaf[address] = err
			}
			return nil
		})
	}
	_ = all.Wait() // no function fails
	return deaf, skipped
}
