package diagnose_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/diagnose"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// serve returns a client of a server that responds to each request with what respond returns for its path.
func serve(t *testing.T, respond func(path string) any) *client.Client {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
		_ = json.NewEncoder(w).Encode(respond(r.URL.Path))
	}))
	t.Cleanup(server.Close)
	address := server.Listener.Addr().String()
	return &client.Client{Addresses: []string{address}, Transport: &http.Transport{}, Timeout: testutil.Timeout}
}

func at(host string) registry.ProducerInfo {
	return registry.ProducerInfo{BroadcastAddress: host, Hostname: host, TCPPort: 4150, HTTPPort: 4151}
}

func TestTargets(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		listed   []registry.NSQD
		sessions []string // The states of the sessions of a.
		want     []string
	}{
		"in use": {
			listed: []registry.NSQD{{ProducerInfo: at("a"), Announced: "a:4150"}}, sessions: []string{api.SessionOpen},
			want: []string{"a:4150 at a:4150 found"},
		},
		"draining": {
			listed: []registry.NSQD{{ProducerInfo: at("a"), Announced: "a:4150", Draining: true}},
			want:   []string{"a:4150 at a:4150 found draining"},
		},
		"drained": {
			listed: []registry.NSQD{{ProducerInfo: at("a"), Announced: "a:4150", Draining: true, Drained: true}},
			want:   []string{"a:4150 at a:4150 drained draining"},
		},
		"silent":                {sessions: []string{api.SessionSuspended}, want: []string{"a:4150 at a:4150 silent"}},
		"left between requests": {sessions: []string{api.SessionSuspended, api.SessionOpen}},
		"given the address of another": {
			listed: []registry.NSQD{
				{ProducerInfo: at("b"), Announced: "a:4150"}, {ProducerInfo: at("b"), Announced: "b:4150"},
			},
			want: []string{"a:4150 at b:4150 found like b:4150", "b:4150 at b:4150 found"},
		},
	} {
		a := api.ProducerState{ID: at("a").ID(), ProducerInfo: at("a")}
		for _, state := range tt.sessions {
			a.Sessions = append(a.Sessions, api.ProducerSession{State: state})
		}
		lookupd := serve(t, func(path string) any {
			if path == api.PathProducers {
				return api.ProducersPage{Producers: []api.ProducerState{a}}
			}
			return api.NSQDs{NSQDs: tt.listed}
		})
		targets, _, err := diagnose.Targets(t.Context(), lookupd, "")
		var got []string
		for _, target := range targets {
			text := fmt.Sprintf("%s at %s %s", target.ID, target.TCPAddress, target.State)
			if target.Draining {
				text += " draining"
			}
			if target.SharedWith != "" {
				text += " like " + string(target.SharedWith)
			}
			got = append(got, text)
		}
		if err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("%s: Targets() = %q, %v, want %q", name, got, err, tt.want)
		}
	}
}

func TestUnregisteredReportsOnlyLastingDifferences(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		onNSQD, registered [2][]string // These are the topics in the first and in the second comparison.
		want               []registry.Name
	}{
		"registered":           {onNSQD: [2][]string{{"a"}, {"a"}}, registered: [2][]string{{"a"}, {"a"}}},
		"registered meanwhile": {onNSQD: [2][]string{{"a"}, {"a"}}, registered: [2][]string{nil, {"a"}}},
		"deleted meanwhile":    {onNSQD: [2][]string{{"a"}, nil}},
		"one stays missing":    {onNSQD: [2][]string{{"b"}, {"a", "b"}}, want: []registry.Name{{Topic: "b"}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var samples atomic.Int32
			type topic struct {
				Name string `json:"topic_name"`
			}
			info := registry.ProducerInfo{BroadcastAddress: "127.0.0.1", Hostname: "nsqd", TCPPort: 4150}
			nsqd := serve(t, func(string) any {
				topics := []topic{}
				for _, name := range tt.onNSQD[samples.Add(1)-1] {
					topics = append(topics, topic{name})
				}
				return map[string][]topic{"topics": topics}
			})
			info.HTTPPort = int(netip.MustParseAddrPort(nsqd.Addresses[0]).Port())
			lookupd := serve(t, func(string) any {
				topics := tt.registered[samples.Load()-1]
				node := registry.Node{ProducerInfo: info, Topics: topics, Tombstones: make([]bool, len(topics))}
				return map[string][]registry.Node{"producers": {node}}
			})
			target := diagnose.Target{NSQD: nsqapi.Resolver{}.Resolve(info), TCPAddress: string(info.ID())}
			got, failures := diagnose.Unregistered(t.Context(), lookupd, nsqapi.New(nil), []diagnose.Target{target})
			err := failures[target.ID]
			if err != nil || !slices.Equal(got[info.ID()], tt.want) {
				t.Errorf("Unregistered() = %v, %v, want %v", got, err, tt.want)
			}
		})
	}
}

func TestUnregisteredReportsOnlyChannelsThatFillUnread(t *testing.T) {
	t.Parallel()
	type object = map[string]any
	nsqd := serve(t, func(string) any {
		return object{"topics": []object{
			{"topic_name": "deleted", "channels": []object{{"channel_name": "c", "depth": 1}}},
			{"topic_name": "t", "channels": []object{
				{"channel_name": "fills", "depth": 1},
				{"channel_name": "listed", "depth": 1},
				{"channel_name": "empty"},
				{"channel_name": "c#ephemeral", "depth": 1},
				{"channel_name": "read", "depth": 1, "client_count": 1},
				{"channel_name": "read-on-old-nsqd", "depth": 1, "clients": []object{{}}},
			}},
		}}
	})
	info := registry.ProducerInfo{
		BroadcastAddress: "127.0.0.1", Hostname: "nsqd", TCPPort: 4150,
		HTTPPort: int(netip.MustParseAddrPort(nsqd.Addresses[0]).Port()),
	}
	lookupd := serve(t, func(string) any {
		node := registry.Node{ProducerInfo: info, Topics: []string{"t"}, Tombstones: []bool{false}}
		return object{"producers": []registry.Node{node}, "channels": []string{"listed"}}
	})
	target := diagnose.Target{NSQD: nsqapi.Resolver{}.Resolve(info), TCPAddress: string(info.ID())}
	got, failures := diagnose.Unregistered(t.Context(), lookupd, nsqapi.New(nil), []diagnose.Target{target})
	want := []registry.Name{{Topic: "deleted"}, {Topic: "t", Channel: "fills"}}
	if len(failures) > 0 || !slices.Equal(got[info.ID()], want) {
		t.Errorf("Unregistered() = %v, %v, want %v", got, failures, want)
	}
}
