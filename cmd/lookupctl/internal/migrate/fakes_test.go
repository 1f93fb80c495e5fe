package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// These are the lists of lookupd addresses that an nsqd has before, during and after a migration.
const (
	oldList  = "old1:4160 old2:4160"
	bothList = "a:4160 b:4160 old1:4160 old2:4160"
	newList  = "a:4160 b:4160"
)

// deployment fakes two nsqlookupds, two nsqds, an nsqadmin and a cluster with the peers a and b. An nsqd is connected
// to each server whose name begins an address in its list.
type deployment struct {
	*Migration
	old1, old2, n1, n2, nsqadmin, cluster *fakeServer

	peers   []api.PeerStatus
	clients map[string]api.Clients // clients has the responses of /v1/clients, by topic.

	mu       sync.Mutex // mu serializes the requests.
	warnings []string
}

// fakeServer is one server of a deployment.
type fakeServer struct {
	address string
	names   backup.Names
	fails   func(request string) bool // fails gets the method and the URI, and selects the requests that fail.

	// The remaining fields are for nsqds and the nsqadmin.
	list        string                // list has the lookupd addresses, sorted and separated by spaces.
	blocked     string                // blocked has the lookupd addresses that the nsqd cannot reach.
	suspended   []string              // suspended has the peers that get no pings from the nsqd.
	connections int                   // connections counts the connections that the nsqd has opened to peers.
	announced   registry.ProducerInfo // announced is what the nsqd registers.
	hostname    string                // hostname is what the nsqd reports over HTTP.
	consumers   []string              // consumers has the IP addresses that are connected to each channel.
}

// failOn makes the requests that contain part fail. All of them contain "".
func (s *fakeServer) failOn(part string) {
	s.fails = func(request string) bool { return strings.Contains(request, part) }
}

func (s *fakeServer) isConnectedTo(name string) bool {
	return slices.ContainsFunc(strings.Fields(s.list), func(address string) bool {
		return strings.HasPrefix(address, name) && !strings.Contains(s.blocked, address)
	})
}

// withDeployment runs a test with the clock of synctest, against nsqds that have the given list. The clock advances
// only between requests, because the servers run outside of the bubble and keep no connection open.
func withDeployment(t *testing.T, list string, test func(context.Context, *testing.T, *deployment)) {
	t.Helper()
	d := &deployment{peers: []api.PeerStatus{
		{Name: "a", Role: api.RoleLeader, TCPAddress: "a:4160", RepairChannels: new(true)},
		{Name: "b", Role: api.RoleNonVoter, TCPAddress: "b:4160", RepairChannels: new(true)},
	}}
	d.old1, d.old2, d.cluster = d.start(t, d.nsqlookupd("old1")), d.start(t, d.nsqlookupd("old2")), d.start(t, d.peer)
	d.n1, d.n2, d.nsqadmin = d.start(t, nsqd), d.start(t, nsqd), d.start(t, nsqd)
	if d.n2.address < d.n1.address { // This gives the nsqds the same order in every run.
		d.n1, d.n2 = d.n2, d.n1
	}
	for i, n := range []*fakeServer{d.n1, d.n2} {
		n.list = list
		n.announced = registry.ProducerInfo{BroadcastAddress: "127.0.0.1", TCPPort: i + 1, HTTPPort: portOf(n)}
	}
	d.nsqadmin.list = "old1:4161"
	d.Migration = &Migration{
		Plan: Plan{
			From: []string{d.old1.address, d.old2.address}, FromTCP: strings.Fields(oldList), To: []string{"a:4161"},
			NSQDs: map[string][]string{}, NSQAdmins: map[string][]string{},
		},
		Lookupd: clientOf(d.cluster.address), NSQ: nsqapi.New(nil),
		Warn: func(err error) { d.warnings = append(d.warnings, err.Error()) }, Progress: func(int, int) {},
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context()) // Verify would take a deadline for --timeout.
		defer cancel()
		defer time.AfterFunc(10*time.Minute, cancel).Stop()
		test(ctx, t, d)
		if ctx.Err() != nil {
			t.Error("a step has not given up within ten minutes")
		}
	})
}

func portOf(s *fakeServer) int { return int(netip.MustParseAddrPort(s.address).Port()) }

// responder returns the body of a response, or nil for status 404.
type responder func(*fakeServer, *http.Request) any

func (d *deployment) start(t *testing.T, respond responder) *fakeServer {
	t.Helper()
	s := &fakeServer{names: backup.Names{}}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if s.fails != nil && s.fails(r.Method+" "+r.RequestURI) {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		body := respond(s, r)
		if body == nil {
			w.WriteHeader(http.StatusNotFound)
			body = nsqapi.StatusError{Message: "TOPIC_NOT_FOUND"}
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	server.Config.SetKeepAlivesEnabled(false)
	server.Start()
	t.Cleanup(server.Close)
	s.address = server.Listener.Addr().String()
	return s
}

// connected returns the nsqds that are connected to any of the named servers and, unless it is empty, have the topic.
func (d *deployment) connected(topic string, servers ...string) []*fakeServer {
	return slices.DeleteFunc([]*fakeServer{d.n1, d.n2}, func(n *fakeServer) bool {
		_, hasTopic := n.names[topic]
		return topic != "" && !hasTopic || !slices.ContainsFunc(servers, n.isConnectedTo)
	})
}

func (d *deployment) nsqlookupd(name string) responder {
	return func(s *fakeServer, r *http.Request) any {
		topic := r.FormValue("topic")
		channels, exists := s.names[topic]
		switch r.URL.Path {
		case "/topics":
			return map[string][]string{"topics": slices.Collect(maps.Keys(s.names))}
		case "/topic/create", "/channel/create":
			s.names[topic] = append(channels, r.Form["channel"]...)
			return "OK"
		case "/lookup":
			if !exists {
				return nil
			}
		}
		response := registry.Topic{Channels: channels} // It serves for /nodes too.
		for _, n := range d.connected(topic, name) {
			response.Producers = append(response.Producers, n.announced)
		}
		return response
	}
}

func (d *deployment) peer(s *fakeServer, r *http.Request) any {
	switch r.URL.Path {
	case api.PathStatus:
		return api.Status{Peers: d.peers}
	case api.PathTopics:
		return map[string][]string{"topics": slices.Collect(maps.Keys(s.names))}
	case api.PathClients:
		return d.clients[r.FormValue("topic")]
	case api.PathProducers:
		return d.producersPage(r.FormValue("after"), r.FormValue("state"))
	case api.PathNSQDs:
		var list api.NSQDs
		for _, n := range d.connected("", "a", "b") {
			translated := n.announced
			translated.HTTPPort = portOf(n)
			list.NSQDs = append(list.NSQDs, registry.NSQD{ProducerInfo: translated, Announced: n.announced.ID()})
		}
		return list
	}
	topic := strings.TrimPrefix(r.URL.Path, api.PathV1Topics+"/")
	channels, exists := s.names[topic]
	if !exists {
		return nil
	}
	state := api.TopicState{Channels: channels}
	for _, n := range d.connected(topic, "a", "b") {
		state.Producers = append(state.Producers, api.TopicProducer{ID: n.announced.ID()})
	}
	return state
}

// producersPage puts each nsqd on a page of its own. An nsqd has an orphaned session with a peer that it has left.
func (d *deployment) producersPage(after, state string) api.ProducersPage {
	for _, n := range d.connected("", "a", "b") {
		p := api.ProducerState{ID: n.announced.ID(), ProducerInfo: n.announced}
		p.RemoteAddress = "127.0.0.1:" + strconv.Itoa(n.connections)
		for _, peer := range []string{"a", "b"} {
			session := api.ProducerSession{Peer: peer, State: api.SessionOrphan}
			if slices.Contains(n.suspended, peer) {
				session.State = api.SessionSuspended
			} else if n.isConnectedTo(peer) {
				session.State = api.SessionOpen
			}
			p.Sessions = append(p.Sessions, session)
		}
		hasState := slices.ContainsFunc(p.Sessions, func(s api.ProducerSession) bool { return s.State == state })
		if string(p.ID) > after && (state == "" || hasState) {
			return api.ProducersPage{Producers: []api.ProducerState{p}, Next: string(p.ID)}
		}
	}
	return api.ProducersPage{}
}

func nsqd(s *fakeServer, r *http.Request) any {
	switch r.URL.Path {
	case "/info":
		info := s.announced
		info.Hostname = s.hostname
		return info
	case "/stats":
		return s.stats()
	case "/config/" + nsqapi.NSQDLookupds, "/config/" + nsqapi.NSQAdminLookupds:
		var list []string
		if r.Method == http.MethodPut && json.NewDecoder(r.Body).Decode(&list) == nil {
			for _, address := range list {
				if strings.Contains(newList, address) && !strings.Contains(s.list+s.blocked, address) {
					s.connections++
				}
			}
			s.list = strings.Join(slices.Sorted(slices.Values(list)), " ")
		}
		return strings.Fields(s.list)
	}
	return nil
}

func (s *fakeServer) stats() nsqstats.Stats {
	var clients []nsqstats.Client
	for _, ip := range s.consumers {
		clients = append(clients, nsqstats.Client{RemoteAddress: ip + ":1"})
	}
	stats := nsqstats.Stats{StartTime: 1}
	for _, name := range slices.Sorted(maps.Keys(s.names)) {
		topic := nsqstats.Topic{Name: name}
		for _, channel := range s.names[name] {
			topic.Channels = append(topic.Channels, nsqstats.Channel{Name: channel, Clients: clients})
		}
		stats.Topics = append(stats.Topics, topic)
	}
	return stats
}

// fault breaks a part of a deployment.
type fault func(*deployment)

// failNSQLookupds makes the requests that contain part fail on both nsqlookupds.
func failNSQLookupds(part string) fault {
	return func(d *deployment) {
		d.old1.failOn(part)
		d.old2.failOn(part)
	}
}

// checkFailsWith requires a step to return an error with each of the faults, which its name describes.
func checkFailsWith(t *testing.T, faults map[string]fault, step func(context.Context, *deployment) error) {
	t.Helper()
	for name, inject := range faults {
		withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
			inject(d)
			if step(ctx, d) == nil {
				t.Errorf("the step succeeds although %s", name)
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// checkPrints compares two values as fmt.Sprint prints them.
func checkPrints(t *testing.T, what string, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// checkMentions requires all parts to appear in an error or in a list of warnings.
func checkMentions(t *testing.T, got any, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			t.Errorf("got %v, want it to mention %q", got, part)
		}
	}
}
