package httpapi_test

import (
	"encoding/json"
	"log/slog"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestHistoryIsSortedByLastChange(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	for _, command := range []registry.Command{
		registry.CreateTopic{Topic: "a"}, registry.DeleteTopic{Topic: "a"}, registry.CreateTopic{Topic: "b"},
	} {
		p.cluster.propose(p.id, command)
	}
	var got api.History
	if err := json.Unmarshal([]byte(p.do("GET /v1/history").body), &got); err != nil {
		t.Fatal(err)
	}
	if c := got.Changes; len(c) != 2 || c[0].Kind != registry.TopicCreated || c[0].Count != 2 ||
		c[1].Kind != registry.TopicDeleted {
		t.Errorf("%+v", c)
	}
	if a := p.do("GET /v1/history?since=-5m"); a.status != 400 {
		t.Errorf("since=-5m: %d %s", a.status, a.body)
	}
}

func TestHistoryOfATopic(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.producer(1, nsqd("has"), [2]string{"a", ""}, [2]string{"b", ""})
	p.producer(2, nsqd("other"), [2]string{"c", ""})
	p.do("POST /channel/create?topic=b&channel=x")
	p.do("POST /topic/delete?topic=c")
	var got api.History
	if err := json.Unmarshal([]byte(p.do("GET /v1/history?topic=b").body), &got); err != nil {
		t.Fatal(err)
	}
	// The creation of b is part of a run that names a.
	if c := got.Changes; len(c) != 2 || c[0].Channel != "x" || c[1].NSQD != nsqd("has").ID() || got.Summarized != 1 {
		t.Errorf("%+v", got)
	}
	if a := p.do("GET /v1/history?topic=*"); a.status != 400 {
		t.Errorf("topic=*: %d %s", a.status, a.body)
	}
}

func TestHistoryShowsThatADeletedNameIsBack(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	for _, change := range []string{"create?topic=a", "create?topic=b", "delete?topic=b", "create?topic=b"} {
		wantDone(t, p, "POST /topic/"+change)
	}
	var got api.History
	if err := json.Unmarshal([]byte(p.do("GET /v1/history").body), &got); err != nil || len(got.Changes) != 2 {
		t.Fatalf("%+v, %v", got, err)
	}
	run, deletion := got.Changes[0], got.Changes[1]
	if run.FirstIndex != run.Index-3 || deletion.RecreatedIndex != run.Index {
		t.Errorf("%+v", got.Changes)
	}
}

func TestHistoryShowsOnlyAdminsTheTokenOrUserOfAChange(t *testing.T) {
	t.Parallel()
	const longToken = "0123456789abcdef"
	p := serveRemote(t, func(c *httpapi.Config) {
		admins := fixedTokens(goodToken+" # alice b", longToken+" # "+strings.Repeat("€", 40))
		c.Tokens = httpapi.Tokens{Admin: admins, Local: localTokens()}
	})
	for _, token := range []string{"", localToken, goodToken, longToken} {
		p.do("POST /topic/create?topic=t", bearer(token))
		p.do("POST /topic/delete?topic=t", bearer(token))
	}
	for token, want := range map[string]string{
		goodToken: "token=" + strings.Repeat("€", 14) + "|token=alice b|user=root|", "": "|||",
	} {
		var history api.History
		if err := json.Unmarshal([]byte(p.do("GET /v1/history", bearer(token)).body), &history); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, c := range history.Changes {
			switch {
			case c.By != "127.0.0.1":
				t.Errorf("got the address %q", c.By)
			case c.Kind != registry.TopicDeleted:
			case c.Token.Fingerprint != "":
				got = append(got, "token="+c.Token.Comment)
			case c.User != "":
				got = append(got, "user="+c.User)
			default:
				got = append(got, "")
			}
		}
		if strings.Join(got, "|") != want {
			t.Errorf("with the token %q: got %q, want %s", token, got, want)
		}
	}
}

func TestLogNamesEveryCreatedChannel(t *testing.T) {
	t.Parallel()
	var logged lockedBuffer
	p := serveOne(t, func(c *httpapi.Config) {
		c.Logger, c.Tokens.Local = slog.New(slog.NewTextHandler(&logged, nil)), localTokens()
	})
	p.do("POST /channel/create?topic=t&channel=a&also=b", bearer(localToken))
	p.do("POST /channel/create?topic=t&channel=b&also=c&also=d&required=false")
	for _, want := range []string{`user=root channels="t/a t/b"`, ` channels="t/c t/d"`} {
		if !contains(logged.String(), want) {
			t.Errorf("no %s in\n%s", want, logged.String())
		}
	}
}
