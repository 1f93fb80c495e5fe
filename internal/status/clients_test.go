package status_test

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestClientsAreMergedAcrossPeersAndWithoutAQuorum(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		peers := startCluster(t, network, 2)
		id := api.ClientID{Kind: api.ClientConsumer, Address: "10.0.0.1", Topic: "orders"}
		for range 3 {
			time.Sleep(time.Minute)
			peers[1].clients.Record(id, api.ResultRefused, api.ReasonNoToken)
		}
		wantRefusals := func(want int) {
			t.Helper()
			if s := peers[0].status(); len(s.Refusals) != want || s.RefusalsIncomplete {
				t.Fatalf("got %+v, want %d refusals", s.RefusedClients, want)
			}
		}
		wantRefusals(1)
		time.Sleep(time.Second)
		peers[0].clients.Record(id, api.ResultFound, "")
		wantRefusals(0)

		peers[1].stop()
		got := peers[0].Clients(t.Context(), clients.Query{Topic: "orders"})
		if len(got.Clients) != 1 || got.Complete || got.Sources[1].Coverage != api.CoverageNoResponse {
			t.Errorf("got %+v", got)
		}
		if !peers[0].status().RefusalsIncomplete {
			t.Error("the status claims to know the refusals of a peer that is down")
		}
	})
}

func TestFailedHandshakeIsRecorded(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, stranger := startCluster(t, network, 1)[0], network.Host("stranger")
		conn, err := stranger.Dial(t.Context(), net.Dialer{}, "tcp", p.node.PeerAddr())
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.Close()
		testutil.Eventually(t, func() error {
			got := p.Clients(t.Context(), clients.Query{}).Clients
			if !slices.ContainsFunc(got, func(c api.Client) bool {
				return c.Kind == api.ClientPeer && c.Address == stranger.IP().String() &&
					c.Reason == api.ReasonBadProtocol
			}) {
				return fmt.Errorf("got %+v", got)
			}
			return nil
		})
	})
}
