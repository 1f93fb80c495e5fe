package migrate

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
)

// serveJSON starts a server that responds with what respond returns for the path, and returns its address.
func serveJSON(t *testing.T, respond func(path string) string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, respond(r.URL.Path))
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func clientOf(address string) *client.Client {
	return &client.Client{Addresses: []string{"http://" + address}, Transport: &http.Transport{}, Timeout: time.Minute}
}

func TestPrepareRefusesThePlanOfAnotherMigration(t *testing.T) {
	t.Parallel()
	m := &Migration{Plan: Plan{From: []string{"old:4161"}}, File: "plan.json"}
	_, err := m.Prepare(t.Context(), []string{"other:4161"}, nil, nil)
	if err == nil || !strings.Contains(err.Error(), "another migration") {
		t.Errorf("got %v", err)
	}
}

func TestSwitchWaitsForAnNSQDThatConnectsLate(t *testing.T) {
	t.Parallel()
	var polls atomic.Int64
	lookupd := serveJSON(t, func(string) string {
		if polls.Add(1) < 3 {
			return `{"producers":[]}`
		}
		return `{"producers":[{"broadcast_address":"n","http_port":4151,"remote_address":"10.0.0.1:1"}]}`
	})
	target := &Target{
		Address: serveJSON(t, func(string) string { return `["new:4160"]` }), Setting: nsqapi.NSQDLookupds,
		Want: []string{"new:4160"}, announced: "n:4151",
	}
	s := &Switch{Targets: []*Target{target}, nsq: nsqapi.New(nil)}
	err := s.addOneByOne(t.Context(), peerLinks{lookupd: clientOf(lookupd), addresses: target.Want})
	if err != nil || target.Err != nil {
		t.Errorf("got %v, and %v for the nsqd", err, target.Err)
	}
}

func TestUnmovedConsumersAreThoseThatLookupdDoesNotServe(t *testing.T) {
	t.Parallel()
	nsqd := serveJSON(t, func(path string) string {
		if path == "/info" {
			return `{"broadcast_address":"127.0.0.1","hostname":"","tcp_port":4150,"version":"1.3.0"}`
		}
		return `{"version":"1.3.0","health":"OK","start_time":1,"topics":[
			{"topic_name":"t","depth":0,"message_count":0,"channels":[
			{"channel_name":"c","depth":0,"in_flight_count":0,"deferred_count":0,"clients":[
			{"remote_address":"10.0.0.1:1"},{"remote_address":"10.0.0.2:1"},{"remote_address":"10.0.0.3:1"}]}]}]}`
	})
	host, port, _ := net.SplitHostPort(nsqd)
	lookupd := serveJSON(t, func(path string) string {
		if path == api.PathNSQDs {
			return fmt.Sprintf(`{"nsqds":[{"broadcast_address":%q,"tcp_port":4150,"http_port":%s}]}`, host, port)
		}
		return `{"complete":true,"clients":[
			{"address":"10.0.0.1","topic":"t","result":"refused","reason":"token"},
			{"address":"10.0.0.2","topic":"t","result":"refused","reason":"token"},
			{"address":"10.0.0.2","topic":"t","result":"found"}]}`
	})
	m := &Migration{Lookupd: clientOf(lookupd), NSQ: nsqapi.New(nil), Warn: func(err error) { t.Error(err) }}
	unmoved, err := m.UnmovedConsumers(t.Context())
	if got, want := fmt.Sprint(unmoved), "[{t c 10.0.0.1  token} {t c 10.0.0.3  }]"; err != nil || got != want {
		t.Errorf("got %s and %v, want %s", got, err, want)
	}
}
