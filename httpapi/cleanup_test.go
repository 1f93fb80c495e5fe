package httpapi_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestCleanupNeedsItsFormat(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.cluster.propose(p.id, registry.RaiseFormat{Format: store.PastFormat, Release: "test"})
	const body = `{"names":[{"topic":"t"}],"listed_at":1}`
	for _, a := range []answer{
		p.do("GET " + api.PathUnused), p.post(api.PathPrune, body), p.post(api.PathAcknowledge, body),
	} {
		if a.status != http.StatusConflict || !strings.Contains(a.body, api.CodeOldPeers) {
			t.Errorf("%d %s", a.status, a.body)
		}
	}
}

func TestBadSelectionIsRejected(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.cluster.propose(p.id, registry.RaiseFormat{Format: store.RetirementFormat, Release: "test"})
	tooMany := strings.Repeat(`{"topic":"t"},`, api.MaxSelectionNames) + `{"topic":"t"}`
	for body, code := range map[string]string{
		`[`:                         api.CodeInvalidBody,
		`{"listed_at":1}`:           api.CodeInvalidBody,
		`{"names":[{"topic":"t"}]}`: api.CodeInvalidBody,
		`{"names":[{"topic":"t"}],"listed_at":2}`:               api.CodeInvalidBody,
		`{"names":[{"topic":"t","chanel":"c"}],"listed_at":1}`:  api.CodeInvalidBody,
		`{"names":[{"topic":"*"}],"listed_at":1}`:               api.CodeInvalidArgTopic,
		`{"names":[{"topic":"t","channel":"*"}],"listed_at":1}`: api.CodeInvalidArgChannel,
		`{"names":[` + tooMany + `],"listed_at":1}`:             api.CodeTooManyChanges,
	} {
		for _, path := range []string{api.PathPrune, api.PathAcknowledge} {
			if a := p.post(path, body); !strings.Contains(a.body, code) {
				t.Errorf("%s %.80s: %d %s", path, body, a.status, a.body)
			}
		}
	}
	a := p.post(api.PathAcknowledge, `{"names":[{"topic":"t","channel":"c"}],"listed_at":1}`)
	if a.status != http.StatusBadRequest {
		t.Errorf("acknowledging a channel: %d %s", a.status, a.body)
	}
}

func TestUnusedPagesEndBetweenTopics(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.cluster.propose(p.id, registry.RaiseFormat{Format: store.RetirementFormat, Release: "test"})
	for _, topic := range []string{"a", "b", "b1", "b2", "c"} {
		p.cluster.propose(p.id, registry.CreateChannel{Topic: topic, Channel: "c"})
	}
	var got []string
	for after := ""; len(got) == 0 || after != ""; {
		var page api.UnusedPage
		if err := json.Unmarshal([]byte(p.do("GET /v1/unused?prefix=b&limit=3&after="+after).body), &page); err != nil {
			t.Fatal(err)
		}
		for _, n := range page.Names {
			got = append(got, n.Topic+"/"+n.Channel)
		}
		got, after = append(got, "end"), page.Next
	}
	if want := []string{"b/c", "b/", "b1/c", "b1/", "end", "b2/c", "b2/", "end"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCleanupIsForAdmins(t *testing.T) {
	t.Parallel()
	p := serveRemote(t)
	for _, path := range []string{api.PathPrune, api.PathAcknowledge} {
		if a := p.post(path, `{"names":[{"topic":"t"}],"listed_at":1}`); a.status != http.StatusForbidden {
			t.Errorf("%s: %d %s", path, a.status, a.body)
		}
	}
}
