package nsqapi_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

func TestTopic(t *testing.T) {
	t.Parallel()
	stats := func(topics string) http.HandlerFunc {
		return respondWith(http.StatusOK, `{"start_time":1,"topics":`+topics+`}`)
	}
	const fields = `"depth":5,"message_count":5,"paused":true,"channels":[]`
	for name, test := range map[string]struct {
		handler       http.HandlerFunc
		found, failed bool
	}{
		"paused topic":                   {stats(`[{"topic_name":"t",` + fields + `}]`), true, false},
		"no topic":                       {stats(`null`), false, false},
		"nsqd 0.3.8 ignores the filter":  {stats(`[{"topic_name":"u",` + fields + `}]`), false, false},
		"response without a topic list":  {respondWith(http.StatusOK, `{}`), false, true},
		"topic without its channel list": {stats(`[{"topic_name":"t","depth":5,"message_count":5}]`), false, true},
		"another process":                {respondWith(http.StatusOK, `{"start_time":2,"topics":null}`), false, true},
		"error":                          {respondWith(http.StatusNotFound, ""), false, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(test.handler)
			defer server.Close()
			target := nsqapi.Target{Identity: nsqapi.Identity{StartTime: 1}, URL: server.URL}
			topic, found, err := nsqapi.New(nil).Topic(t.Context(), target, "t")
			if found != test.found || topic.Paused != test.found || (err != nil) != test.failed {
				t.Errorf("got %+v, %v, %v", topic, found, err)
			}
		})
	}
}

func TestRepairRequests(t *testing.T) {
	t.Parallel()
	requests := make(chan string, 10)
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests <- r.Method + " " + r.RequestURI
		_, _ = io.WriteString(w, "OK")
	}))
	defer secure.Close()
	plain := httptest.NewServer(requireTLS(portOf(secure.Listener)))
	defer plain.Close()
	c, target := nsqapi.New(nil), nsqapi.Target{URL: plain.URL}
	name := registry.Name{Topic: "t#ephemeral", Channel: "c"}
	expect := func(err error, want string) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if got := <-requests; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	expect(c.SetPaused(t.Context(), target, name.Topic, true), "POST /topic/pause?topic=t%23ephemeral")
	expect(c.CreateChannel(t.Context(), target, name), "POST /channel/create?channel=c&topic=t%23ephemeral")
	expect(c.SetPaused(t.Context(), target, name.Topic, false), "POST /topic/unpause?topic=t%23ephemeral")
	if len(requests) != 1 || <-requests != "POST /topic/unpause?topic=t%23ephemeral" {
		t.Error("the unpause is not repeated, so a power cut can undo it")
	}
}
