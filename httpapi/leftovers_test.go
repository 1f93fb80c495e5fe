package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

const forgetBody = `{"leftovers":[{"topic":"t","nsqd":"n:4150"}],"listed_at":1}`

// visit registers topics without channels for an nsqd, which then leaves.
func (n *fakeNode) visit(seq uint64, host string, topics ...string) {
	var names [][2]string
	for _, topic := range topics {
		names = append(names, [2]string{topic})
	}
	n.producer(seq, nsqd(host), names...)
	session := registry.SessionID{Node: n.id, Epoch: 1, Seq: seq}
	n.cluster.propose(n.id, registry.CloseSession{Session: session, Producer: nsqd(host).ID()})
}

func TestForgetIsForAdmins(t *testing.T) {
	t.Parallel()
	if a := serveRemote(t).post(api.PathForget, forgetBody); a.status != http.StatusForbidden {
		t.Errorf("%d %s", a.status, a.body)
	}
}

func TestForgetReportsALostQuorum(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.fail = cluster.ErrNoQuorum
	a := p.post(api.PathForget, forgetBody)
	if a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, api.CodeNoQuorum) {
		t.Errorf("%d %s", a.status, a.body)
	}
}

func TestBadLeftoverSelectionIsRejected(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	const one = `{"topic":"t","nsqd":"n:4150"}`
	selection := func(list string) string { return `{"leftovers":[` + list + `],"listed_at":1}` }
	for _, c := range []struct{ body, code string }{
		{`[`, api.CodeInvalidBody},
		{selection(""), api.CodeInvalidBody},
		{`{"leftovers":[` + one + `]}`, api.CodeInvalidBody},
		{`{"leftovers":[` + one + `],"listed_at":99}`, api.CodeInvalidBody},
		{selection(`{"topic":"t"}`), api.CodeInvalidBody},
		{selection(`{"topic":"t","nsqd":"n\u0000:4150"}`), api.CodeInvalidBody},
		{selection(`{"topic":"t","nsqd":"` + strings.Repeat("n", 2000) + `"}`), api.CodeInvalidBody},
		{selection(`{"topic":"t","nsqd":"n:4150","channel":"c"}`), api.CodeInvalidBody},
		{selection(`{"topic":"*","nsqd":"n:4150"}`), api.CodeInvalidArgTopic},
		{selection(strings.Repeat(one+",", api.MaxSelectionNames) + one), api.CodeTooManyChanges},
	} {
		if a := p.post(api.PathForget, c.body); !strings.Contains(a.body, c.code) {
			t.Errorf("%.80s: %d %s", c.body, a.status, a.body)
		}
	}
}

func TestLeftoversAreListedAndForgotten(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.producer(1, nsqd("gone"), [2]string{"a1", "c"}, [2]string{"a1", "deleted"})
	session, gone := registry.SessionID{Node: p.id, Epoch: 1, Seq: 1}, nsqd("gone").ID()
	_, index := p.cluster.propose(p.id,
		registry.Unregister{Session: session, Producer: gone, Topic: "a1", Channel: "deleted"},
		registry.CreateChannel{Topic: "a2", Channel: "c"})
	_, index = p.cluster.propose(p.id,
		registry.ConfirmOptOut{
			Name: registry.Name{Topic: "a1", Channel: "deleted"}, Producer: gone, UnregisteredAt: index,
		},
		registry.RegisterAndRepair{Session: session, Producer: gone, Topic: "a2"})
	p.cluster.propose(p.id,
		registry.AdvanceRepair{Topic: "a2", Producer: gone, Index: index, Term: 1, Step: registry.RepairPause})
	p.cluster.propose(p.id, registry.CloseSession{Session: session, Producer: gone})
	p.visit(2, "back", "a3", "b")

	var page api.LeftoversPage
	p.get(t, api.PathLeftovers+"?prefix=a", &page)
	ids := []api.LeftoverID{{Topic: "a1", NSQD: gone}, {Topic: "a2", NSQD: gone}, {Topic: "a3", NSQD: "back:4150"}}
	// The entries of the fake log have no time, so the ages are unknown.
	want := []api.Leftover{
		{LeftoverID: ids[0], OptOuts: 1}, {LeftoverID: ids[1], Pause: true, Gap: true}, {LeftoverID: ids[2]},
	}
	if !reflect.DeepEqual(page.Leftovers, want) {
		t.Fatalf("got %+v, want %+v", page.Leftovers, want)
	}

	p.visit(3, "back", "a3")
	body, _ := json.Marshal(api.LeftoverSelection{Leftovers: ids, ListedAt: page.Index})
	var outcome api.LeftoverOutcome
	if err := json.Unmarshal([]byte(p.post(api.PathForget, string(body)).body), &outcome); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(outcome.Changed, ids[:2]) || !slices.Equal(outcome.Skipped, ids[2:]) {
		t.Errorf("got %+v, want only the nsqd that has returned to be skipped", outcome)
	}
	var rest api.LeftoversPage
	if p.get(t, api.PathLeftovers, &rest); len(rest.Leftovers) != 2 {
		t.Errorf("got %+v, want topics a3 and b", rest.Leftovers)
	}
}

func TestLeftoverPageEndsWithinATopic(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	topics := make([]string, 200)
	for i := range topics {
		topics[i] = fmt.Sprint("t", i)
	}
	nsqds := api.MaxLeftoversPerPage/len(topics) + 1
	for i := range nsqds {
		p.visit(uint64(i+1), fmt.Sprint("n/", i), topics...)
	}
	var first, second api.LeftoversPage
	p.get(t, api.PathLeftovers, &first)
	p.get(t, api.PathLeftovers+"?after="+url.QueryEscape(first.Next), &second)
	all, distinct := slices.Concat(first.Leftovers, second.Leftovers), map[api.LeftoverID]bool{}
	for _, l := range all {
		distinct[l.LeftoverID] = true
	}
	if want := nsqds * len(topics); len(first.Leftovers) != api.MaxLeftoversPerPage || second.Next != "" ||
		len(all) != want || len(distinct) != want {
		t.Errorf("pages of %d and %d with %d distinct leftovers, want %d",
			len(first.Leftovers), len(second.Leftovers), len(distinct), want)
	}
}
