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

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// Page sizes of the lists under /v1/.
const (
	defaultPage = 200
	largestPage = 1000
)

// producers lists who offers anything, with the sessions that keep it there.
func (s *Server) producers(w http.ResponseWriter, r *http.Request, query url.Values) error {
	state := query.Get("state")
	if !slices.Contains([]string{"", api.SessionOpen, api.SessionSuspended, api.SessionOrphan}, state) {
		return errInvalidState
	}
	limit, err := pageLimit(query)
	if err != nil {
		return err
	}
	known := s.sessionStates(r.Context())
	return s.show(w, r, query, s.walk, func(v *store.View) (any, error) {
		page := ProducersPage{Producers: []ProducerState{}}
		v.ProducersAfter(query.Get("prefix"), registry.ProducerID(query.Get("after")), func(info registry.ProducerInfo, sessions []registry.SessionState) bool {
			shown := known.render(info, sessions)
			if state != "" && !slices.ContainsFunc(shown.Sessions, func(s ProducerSession) bool { return s.State == state }) {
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

func (s *Server) showProducer(w http.ResponseWriter, r *http.Request, query url.Values) error {
	id, known := registry.ProducerID(r.PathValue("producer")), s.sessionStates(r.Context())
	return s.show(w, r, query, s.cfg.Cluster.View, func(v *store.View) (any, error) {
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
		return ProducerTopics{
			ProducerState: known.render(info, sessions), Topics: slices.Compact(topics),
			Addresses: seenAddresses(v, info),
		}, nil
	})
}

func pageLimit(query url.Values) (int, error) {
	if !query.Has("limit") {
		return defaultPage, nil
	}
	limit, err := strconv.Atoi(query.Get("limit"))
	if err != nil || limit < 1 || limit > largestPage {
		return 0, errInvalidLimit
	}
	return limit, nil
}

// sessionStates is what is known of sessions beside the state: which are
// orphans, by the leader's word, and what this peer hears on its own.
type sessionStates struct {
	orphans []cluster.OrphanGroup
	here    map[registry.SessionID]session.Status
}

func (s *Server) sessionStates(ctx context.Context) sessionStates {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.limits.AnswerWithin)
	defer cancel()
	known := sessionStates{orphans: s.cfg.Cluster.Orphans(ctx), here: map[registry.SessionID]session.Status{}}
	for _, status := range s.cfg.Sessions.Sessions() {
		known.here[status.ID] = status
	}
	return known
}

func (k sessionStates) render(info registry.ProducerInfo, sessions []registry.SessionState) ProducerState {
	p := ProducerState{ID: info.ID(), ProducerInfo: info, Sessions: []ProducerSession{}}
	for _, session := range sessions {
		p.Sessions = append(p.Sessions, k.session(session))
	}
	return p
}

func (k sessionStates) session(state registry.SessionState) ProducerSession {
	s := ProducerSession{ID: state.ID.String(), Peer: state.ID.Node.Name(), State: api.SessionOpen}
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

func seconds(d time.Duration) *float64 {
	s := d.Round(time.Millisecond).Seconds()
	return &s
}

// nsqds lists the nsqds to which messages can be published. Those of the zone come first.
func (s *Server) nsqds(w http.ResponseWriter, r *http.Request, query url.Values) error {
	if query.Has("wait") {
		client, err := waitingOf(query)
		if err == nil && client.known {
			err = s.awaitChange(w, r, query, noTopic, client)
		}
		if err != nil {
			return err
		}
	}
	zone := query.Get("zone")
	isFar := func(n registry.NSQD) int {
		if zone == "" || n.TopologyZone == zone {
			return 0
		}
		return 1
	}
	list := func(v discoveryView, network registry.Network) (any, error) {
		all := v.NSQDs()
		for i := range all {
			all[i].ProducerInfo = network.Seen(all[i].ProducerInfo)
		}
		slices.SortStableFunc(all, func(a, b registry.NSQD) int { return isFar(a) - isFar(b) })
		return NSQDs{NSQDs: all, Away: v.DrainsAway()}, nil
	}
	return s.answer(w, r, query, nsqdsPath+"?zone="+zone, list)
}

// exporterPort is nsq_exporter's.
const exporterPort = "9117"

// targets lists the Prometheus exporters that run beside the nsqds, all at one port.
func (s *Server) targets(w http.ResponseWriter, r *http.Request, query url.Values) error {
	port := exporterPort
	if query.Has("port") {
		port = query.Get("port")
	}
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
		return errInvalidPort
	}
	return s.show(w, r, query, s.walk, seen(r, query, func(v *store.View, network registry.Network) (any, error) {
		list := []Target{}
		for _, n := range v.NSQDs() {
			n.ProducerInfo = network.Seen(n.ProducerInfo)
			list = append(list, Target{
				Targets: []string{net.JoinHostPort(n.BroadcastAddress, port)},
				Labels: map[string]string{
					"nsqd": string(n.ID()), "__meta_nsqd_http_address": n.HTTPAddress(), "__meta_nsqd_zone": n.TopologyZone,
				},
			})
		}
		return list, nil
	}))
}

// setDrain has publishers leave an nsqd, or return to it.
func (s *Server) setDrain(w http.ResponseWriter, r *http.Request, query url.Values) error {
	on, err := asked(query, "drain")
	if err != nil || !query.Has("drain") {
		return errInvalidDrain
	}
	p := registry.ProducerID(r.PathValue("nsqd"))
	if _, err := s.awaitQuorum(); err != nil {
		return err
	}
	err = s.cfg.Cluster.View(func(v *store.View) error {
		format, _ := v.Format()
		_, _, found := v.Producer(p)
		switch {
		case format < fsm.DrainFormat:
			return errOldPeers
		case !found && (on || !v.Draining(p)):
			return errNSQDNotFound
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.propose(w, r, registry.SetDrain{Producer: p, On: on})
}
