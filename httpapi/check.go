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
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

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
		return checked{health.Check(f), cluster.ReadInfo{Index: f.Status.Index, Leader: f.Status.Leader}}, nil
	})
	if err != nil {
		return err
	}
	if !s.mayUse(&s.lookups, r) {
		last.check = health.RedactCheck(last.check)
	}
	s.mark(w, last.at)
	writeDocument(w, last.check)
	return nil
}

// facts looks at the cluster.
func (s *Server) facts(ctx context.Context) (f health.Facts, err error) {
	f.Now = s.cfg.Now()
	if f.Status, err = s.statuses.get(ctx, s.cfg.Now, checkEvery, s.cfg.Cluster.Status); err != nil {
		return f, err
	}
	err = s.cfg.Cluster.View(func(v *store.View) error {
		f.Loopback = loopbackProducers(v)
		for _, n := range v.NSQDs() {
			if n.Drained {
				f.Drained = append(f.Drained, n.ID())
			}
		}
		return nil
	})
	var addresses []string
	for _, p := range f.Status.Peers {
		if p.HTTPAddress != "" {
			addresses = append(addresses, p.HTTPAddress)
		}
	}
	f.Unreachable, _ = PingAll(ctx, addresses, pingWithin)
	return f, err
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
