package migrate

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/api"
)

func TestPeerThatMissesOneStatusRequestIsNotDown(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		peer := api.PeerStatus{Name: "a", Role: api.RoleVoter}
		if requests.Add(1) > 1 {
			peer.TCPAddress = "a:4160"
		}
		_ = json.NewEncoder(w).Encode(api.Status{Peers: []api.PeerStatus{peer}})
	}))
	defer server.Close()
	lookupd := &client.Client{Addresses: []string{server.URL}, Transport: &http.Transport{}, Timeout: time.Minute}
	if got, err := peerAddresses(t.Context(), lookupd); err != nil || !slices.Equal(got, []string{"a:4160"}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestPeersAreNotTakenFromAStatusThatPredatesTheCommand(t *testing.T) {
	t.Parallel()
	withDeployment(t, newList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.Lookupd.Started = time.Now()
		_, err := peerAddresses(ctx, d.Lookupd)
		if waited := time.Since(d.Lookupd.Started); err != nil || waited <= time.Second {
			t.Errorf("got %v after %v, although peers cache their status for a second", err, waited)
		}
	})
}
