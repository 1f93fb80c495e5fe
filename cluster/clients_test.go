package cluster_test

import (
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestClientsAreMergedAcrossPeersAndWithoutAQuorum(t *testing.T) {
	t.Parallel()
	var offset atomic.Int64
	peers := startCluster(t, 2, func(c *cluster.Config) {
		c.Clients = clients.NewRecorder(func() time.Time { return time.Now().Add(time.Duration(offset.Load())) })
	})
	id := api.ClientID{Kind: api.ClientConsumer, Address: "10.0.0.1", Topic: "orders"}
	for range 3 {
		offset.Add(int64(time.Minute))
		peers[1].cfg.Clients.Record(id, api.ResultRefused, api.ReasonNoToken)
	}
	wantRefusals := func(want int) {
		t.Helper()
		testutil.Eventually(t, func() error {
			if s := peers[0].status(); len(s.Refusals) != want || s.RefusalsIncomplete {
				return fmt.Errorf("got %+v", s.RefusedClients)
			}
			return nil
		})
	}
	wantRefusals(1)
	offset.Add(int64(time.Second))
	peers[0].cfg.Clients.Record(id, api.ResultFound, "")
	wantRefusals(0)

	peers[1].stop()
	got := peers[0].Clients(t.Context(), clients.Query{Topic: "orders"})
	if len(got.Clients) != 1 || got.Complete || got.Sources[1].Coverage != api.CoverageNoResponse {
		t.Errorf("got %+v", got)
	}
	if !peers[0].status().RefusalsIncomplete {
		t.Error("the status claims to know the refusals of a peer that is down")
	}
}

func TestFailedHandshakeIsRecorded(t *testing.T) {
	t.Parallel()
	p := startCluster(t, 1)[0]
	conn, err := net.Dial("tcp", p.PeerAddr())
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
	testutil.Eventually(t, func() error {
		got := p.Clients(t.Context(), clients.Query{}).Clients
		if !slices.ContainsFunc(got, func(c api.Client) bool {
			return c.Kind == api.ClientPeer && c.Address == "127.0.0.1" && c.Reason == api.ReasonBadProtocol
		}) {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
}
