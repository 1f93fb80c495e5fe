package httpapi

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/lookupd/lookupd/cluster/orphans"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// These page sizes apply to all lists under /v1/.
const (
	defaultPageSize = 200
	maxPageSize     = 1000
)

// producers lists the registered nsqds with their sessions, one page at a time.
func (q *queries) producers(w http.ResponseWriter, r *request, query url.Values) error {
	state := query.Get("state")
	if !slices.Contains([]string{"", api.SessionOpen, api.SessionSuspended, api.SessionOrphan}, state) {
		return errInvalidState
	}
	limit, err := pageLimit(query)
	if err != nil {
		return err
	}
	known := q.sessionStates(r.Context())
	return q.serveUncached(w, r, query, q.scan, func(v *store.View) (any, error) {
		page := api.ProducersPage{Producers: []api.ProducerState{}}
		v.ProducersAfter(query.Get("prefix"), registry.ProducerID(query.Get("after")),
			func(info registry.ProducerInfo, sessions []registry.SessionState) bool {
				shown := known.render(info, sessions)
				if state != "" && !slices.ContainsFunc(shown.Sessions, func(s api.ProducerSession) bool {
					return s.State == state
				}) {
					return true
				}
				if len(page.Producers) == limit {
					page.Next = string(page.Producers[limit-1].ID)
					return false
				}
				page.Producers = append(page.Producers, shown)
				return true
			})
		return page, nil
	})
}

func (q *queries) showProducer(w http.ResponseWriter, r *request, query url.Values) error {
	id, known := registry.ProducerID(r.PathValue("producer")), q.sessionStates(r.Context())
	return q.serveUncached(w, r, query, q.node.View, func(v *store.View) (any, error) {
		info, sessions, found := v.Producer(id)
		if !found {
			return nil, fmt.Errorf("%w: no nsqd is registered as %s", errNSQDNotFound, logring.Clip(string(id)))
		}
		topics := []string{}
		for _, session := range sessions {
			for _, name := range v.Held(session.ID.Node, id) {
				if name.Channel == "" {
					topics = append(topics, name.Topic)
				}
			}
		}
		slices.Sort(topics)
		return api.ProducerTopics{
			ProducerState: known.render(info, sessions), Topics: slices.Compact(topics),
			Addresses: q.networks.seenAddresses(v, info),
		}, nil
	})
}

func pageLimit(query url.Values) (int, error) {
	if !query.Has("limit") {
		return defaultPageSize, nil
	}
	limit, err := strconv.Atoi(query.Get("limit"))
	if err != nil || limit < 1 || limit > maxPageSize {
		return 0, errInvalidLimit
	}
	return limit, nil
}

// sessionStates holds the session details that are not in the registry: the leader's list of orphans, and the status of
// this peer's own connections.
type sessionStates struct {
	orphans []orphans.Group
	here    map[registry.SessionID]session.Status
}

func (q *queries) sessionStates(ctx context.Context) sessionStates {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	known := sessionStates{orphans: q.node.Orphans(ctx), here: map[registry.SessionID]session.Status{}}
	for _, status := range q.sessions.Sessions() {
		known.here[status.ID] = status
	}
	return known
}

func (k sessionStates) render(info registry.ProducerInfo, sessions []registry.SessionState) api.ProducerState {
	p := api.ProducerState{ID: info.ID(), ProducerInfo: info, Sessions: []api.ProducerSession{}}
	for _, session := range sessions {
		p.Sessions = append(p.Sessions, k.session(session))
	}
	return p
}

func (k sessionStates) session(state registry.SessionState) api.ProducerSession {
	s := api.ProducerSession{ID: state.ID.String(), Peer: state.ID.Node.Name(), State: api.SessionOpen}
	if state.Suspended {
		s.State = api.SessionSuspended
	}
	for _, g := range k.orphans {
		if g.Has(state.ID) {
			s.State, s.EndsInSeconds = api.SessionOrphan, seconds(g.EndsIn)
		}
	}
	if here, ok := k.here[state.ID]; ok {
		s.LastPing, s.Pending = seconds(here.PingAge), here.Pending
	}
	return s
}

func seconds(d time.Duration) *float64 { return new(d.Round(time.Millisecond).Seconds()) }

// nsqds lists the nsqds that publishers can use. Those in the zone given by ?zone= come first.
func (q *queries) nsqds(w http.ResponseWriter, r *request, query url.Values) error {
	zone := query.Get("zone")
	cacheKey := api.PathNSQDs + "?zone=" + zone
	if query.Has("wait") {
		client, err := parseWaitParams(query)
		if err == nil && client.hasIndex {
			err = q.polls.awaitChange(w, r, query, "", cacheKey, client)
		}
		if err != nil {
			return err
		}
	}
	isFar := func(n registry.NSQD) int {
		if zone == "" || n.TopologyZone == zone {
			return 0
		}
		return 1
	}
	list := func(v discoveryView, network clientNetwork) (any, error) {
		all := v.NSQDs()
		for i := range all {
			all[i].ProducerInfo = network.addresses.Seen(all[i].ProducerInfo)
		}
		slices.SortStableFunc(all, func(a, b registry.NSQD) int { return isFar(a) - isFar(b) })
		return api.NSQDs{NSQDs: all, Away: v.DrainsAway()}, nil
	}
	_, err := q.serveCached(w, r, query, cacheKey, list)
	return err
}

// exporterPort is the default port of nsq_exporter.
const exporterPort = "9117"

// targets lists the Prometheus exporters that run beside the nsqds, all at one port.
func (q *queries) targets(w http.ResponseWriter, r *request, query url.Values) error {
	port := exporterPort
	if query.Has("port") {
		port = query.Get("port")
	}
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
		return errInvalidPort
	}
	return q.serveUncached(w, r, query, q.scan, func(v *store.View) (any, error) {
		network, err := q.networks.of(v, r, query)
		if err != nil {
			return nil, err
		}
		// The nsqds of a host share one target. They get the same labels, so that Prometheus scrapes it only once,
		// unless a relabeling rule tells them apart by their meta labels.
		nsqds, onHost := v.NSQDs(), map[string]int{}
		for i, n := range nsqds {
			nsqds[i].ProducerInfo = network.addresses.Seen(n.ProducerInfo)
			onHost[nsqds[i].BroadcastAddress]++
		}
		list := []api.Target{}
		for _, n := range nsqds {
			name := string(n.ID())
			if onHost[n.BroadcastAddress] > 1 {
				name = n.BroadcastAddress
			}
			list = append(list, api.Target{
				Targets: []string{net.JoinHostPort(n.BroadcastAddress, port)},
				Labels: map[string]string{
					"nsqd": name, "__meta_nsqd_http_address": n.HTTPAddress(), "__meta_nsqd_zone": n.TopologyZone,
				},
			})
		}
		return list, nil
	})
}

// setDrain starts or cancels the drain of an nsqd.
func (wr *writer) setDrain(w http.ResponseWriter, r *request, query url.Values) error {
	on, err := boolParam(query, "drain")
	if err != nil || !query.Has("drain") {
		return errInvalidDrain
	}
	p := registry.ProducerID(r.PathValue("nsqd"))
	check := func(v *store.View) error {
		if _, _, found := v.Producer(p); !found && (on || !v.Draining(p)) {
			return errNSQDNotFound
		}
		return nil
	}
	return wr.propose(w, r, check, registry.SetDrain{Producer: p, On: on})
}
