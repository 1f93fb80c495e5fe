package httpapi

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/memo"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	pingWithin = 500 * time.Millisecond
	checkEvery = time.Second
)

// diagnosis serves /v1/status and /v1/check. Both need no token and query every peer, so their results are cached.
type diagnosis struct {
	*responder
	node statusSource
	auth *auth.Authorizer
	now  func() time.Time

	statuses memo.Value[api.Status]
	checks   memo.Value[checked]
}

func (d *diagnosis) cachedStatus(maxAge time.Duration) (api.Status, error) {
	return d.statuses.Get(d.now, maxAge, func() (api.Status, error) {
		// Other requests share the result, so it must not depend on the context of this one.
		ctx, cancel := context.WithTimeout(context.Background(), statusWithin)
		defer cancel()
		return d.node.Status(ctx)
	})
}

func (d *diagnosis) status(w http.ResponseWriter, r *http.Request, _ url.Values) error {
	age := checkEvery
	if d.auth.AdminBy(r) != "" {
		age = 0 // who has just changed something looks whether it is done
	}
	status, err := d.cachedStatus(age)
	if err != nil {
		return err
	}
	if !d.auth.MayRead(r) {
		status = health.RedactStatus(status)
	}
	d.mark(w, cluster.ReadInfo{Index: status.Index, Leader: status.Leader})
	writeDocument(w, status)
	return nil
}

// checked is a check, and the state of the registry that it was made at.
type checked struct {
	check Check
	at    cluster.ReadInfo
}

// check answers what the cluster's status means, rule by rule.
func (d *diagnosis) check(w http.ResponseWriter, r *http.Request, _ url.Values) error {
	last, err := d.checks.Get(d.now, checkEvery, func() (checked, error) {
		f, err := d.facts(context.WithoutCancel(r.Context()))
		if err != nil {
			return checked{}, err
		}
		return checked{health.Check(f), cluster.ReadInfo{Index: f.Status.Index, Leader: f.Status.Leader}}, nil
	})
	if err != nil {
		return err
	}
	if !d.auth.MayRead(r) {
		last.check = health.RedactCheck(last.check)
	}
	d.mark(w, last.at)
	writeDocument(w, last.check)
	return nil
}

// facts looks at the cluster.
func (d *diagnosis) facts(ctx context.Context) (f health.Facts, err error) {
	f.Now = d.now()
	if f.Status, err = d.cachedStatus(checkEvery); err != nil {
		return f, err
	}
	err = d.node.View(func(v *store.View) error {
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
	return nsqapi.New(nil).PingAll(ctx, addresses, within)
}
