package httpapi_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestBadSelectionIsRejected(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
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

func TestPruneDeletesOnlySelectedNamesThatWereNotUsedSinceTheListing(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.cluster.propose(p.id, registry.RaiseFormat{Format: store.RetirementFormat, Release: "test"},
		registry.CreateChannel{Topic: "t", Channel: "selected"}, registry.CreateChannel{Topic: "t", Channel: "other"},
		registry.CreateTopic{Topic: "used"}, registry.CreateTopic{Topic: "unused"})
	var page api.UnusedPage
	p.get(t, api.PathUnused, &page)
	p.visit(1, "n", "used")

	names := []api.Name{{Topic: "used"}, {Topic: "t", Channel: "selected"}, {Topic: "unused"}}
	body, _ := json.Marshal(api.Selection{Names: names, ListedAt: page.Index})
	var outcome api.Outcome
	if err := json.Unmarshal([]byte(p.post(api.PathPrune, string(body)).body), &outcome); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(outcome.Skipped, names[:1]) || !slices.Equal(outcome.Changed, names[1:]) {
		t.Errorf("got %+v, want only the used topic to be skipped", outcome)
	}
	var rest api.UnusedPage
	p.get(t, api.PathUnused, &rest)
	var left []string
	for _, n := range rest.Names {
		left = append(left, n.Topic+"/"+n.Channel)
	}
	if want := []string{"t/other", "t/", "used/"}; !slices.Equal(left, want) {
		t.Errorf("%q are left, want %q", left, want)
	}
}

// With an age that counted from 1970, prune --older-than would delete a name that was in use a moment ago.
func TestListedAgeIsUnknownOrCountsFromTheDeparture(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p := serveOne(t, on(network))
		p.visit(1, "n", "undated")
		p.cluster.at = time.Now().Add(-time.Hour).UnixMilli()
		p.visit(2, "n", "dated")

		var unused api.UnusedPage
		var leftovers api.LeftoversPage
		p.get(t, api.PathUnused, &unused)
		p.get(t, api.PathLeftovers, &leftovers)
		for _, dated := range []*int64{unused.Names[0].AgeMS, leftovers.Leftovers[0].AgeMS} {
			if dated == nil || *dated/time.Second.Milliseconds() != 3600 {
				t.Errorf("got %+v and %+v, want the age of an hour", unused, leftovers)
			}
		}
		if unused.Names[1].AgeMS != nil || leftovers.Leftovers[1].AgeMS != nil {
			t.Errorf("got %+v and %+v, want no age without a time", unused, leftovers)
		}
	})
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
