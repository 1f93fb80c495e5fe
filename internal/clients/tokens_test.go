package clients_test

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
)

var oldToken, newToken = api.TokenName{Fingerprint: "3f9a", Comment: "Old"}, api.TokenName{Fingerprint: "0c1d"}

func TestClientKeepsItsTokensAcrossResultsAndPeers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, id := newCluster(t), consumer("10.0.0.1", "orders")
		c.peers[0].RecordWithToken(id, api.ResultUnknownTopic, "", oldToken)
		c.peers[0].Record(id, api.ResultFound, "")
		c.peers[0].Record(consumer("10.0.0.2", "orders"), api.ResultFound, "")
		for _, peer := range c.peers[1:] {
			time.Sleep(time.Second)
			peer.RecordWithToken(id, api.ResultFound, "", newToken)
		}
		want := []api.ClientToken{{TokenName: newToken}, {TokenName: oldToken, LastMS: 2000}}
		for _, part := range []string{"old", "3f9a", "10.0.0.1"} {
			got := clients.Collect(clients.Query{Part: part}, c.ask).Clients
			if len(got) != 1 || !reflect.DeepEqual(got[0].Tokens, want) {
				t.Errorf("%s: got %+v", part, got)
			}
		}
	})
}

func TestTokenIsNotUnusedWhileAPeerDoesNotRecordTokens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		recorder := clients.NewRecorder(func() []api.TokenName { return []api.TokenName{oldToken} })
		time.Sleep(time.Hour)
		previousRelease := clients.Report{Coverage: api.CoverageComplete, CoversMS: time.Hour.Milliseconds()}
		for want, others := range map[api.TokenState][]clients.Report{
			api.TokenUnused: nil, api.TokenUnknown: {previousRelease},
		} {
			ask := func(q clients.Query) []clients.Report { return append(others, recorder.Report(q)) }
			if got := clients.Collect(clients.Query{}, ask).Tokens; len(got) != 1 || got[0].State != want {
				t.Errorf("got %+v, want %s", got, want)
			}
		}
	})
}

func TestRecordingAKnownTokenDoesNotAllocate(t *testing.T) {
	recorder := clients.NewRecorder()
	allocations := testing.AllocsPerRun(100, func() {
		for _, token := range []api.TokenName{oldToken, newToken} {
			recorder.RecordToken(token, "10.0.0.1:1")
			recorder.RecordWithToken(consumer("10.0.0.1", "orders"), api.ResultFound, "", token)
		}
	})
	if allocations > 0 {
		t.Errorf("got %v allocations", allocations)
	}
}
