package httpapi_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/store"
)

func TestWriteArgumentsAreValidated(t *testing.T) {
	t.Parallel()
	p := serveSeeded(t)
	long := strings.Repeat("x", 65)
	for _, test := range []struct {
		request, code string
		status        int
	}{
		{"POST /topic/create", "MISSING_ARG_TOPIC", 400},
		{"POST /topic/delete", "MISSING_ARG_TOPIC", 400},
		{"POST /topic/delete?topic=%zz", "INVALID_REQUEST", 400},
		{"POST /topic/tombstone", "MISSING_ARG_TOPIC", 400},
		{"POST /topic/tombstone?node=x:1", "MISSING_ARG_TOPIC", 400},
		{"POST /topic/tombstone?topic=t", "MISSING_ARG_NODE", 400},
		{"POST /topic/tombstone?topic=%zz", "INVALID_REQUEST", 400},
	} {
		if a := p.do(test.request); a.status != test.status || a.body != message(test.code) ||
			a.header.Get("Content-Type") != jsonType {
			t.Errorf("%s: %d %s", test.request, a.status, a.body)
		}
	}
	for _, path := range []string{"/channel/create", "/channel/delete"} {
		for query, code := range map[string]string{
			"": "MISSING_ARG_TOPIC", "?channel=c": "MISSING_ARG_TOPIC", "?topic=&channel=": "INVALID_ARG_TOPIC",
			"?topic=*": "INVALID_ARG_TOPIC", "?topic=t": "MISSING_ARG_CHANNEL",
			"?topic=t&channel=":  "INVALID_ARG_CHANNEL",
			"?topic=t&channel=*": "INVALID_ARG_CHANNEL", "?topic=t&channel=c%24": "INVALID_ARG_CHANNEL",
			"?topic=t&channel=" + long: "INVALID_ARG_CHANNEL", "?%zz": "INVALID_REQUEST",
		} {
			if a := p.do("POST " + path + query); a.status != 400 || a.body != message(code) {
				t.Errorf("%s%s: %d %s, want %s", path, query, a.status, a.body, code)
			}
		}
	}
}

// wantDone checks that a write succeeded as nsqlookupd's do: nothing but headers.
func wantDone(t *testing.T, p *peer, request string) answer {
	t.Helper()
	a := p.do(request)
	_, hasType := a.header["Content-Type"]
	if a.status != 200 || a.body != "" || hasType || a.header.Get("Content-Length") != "0" ||
		a.header.Get("X-Nsq-Content-Type") != nsqType {
		t.Errorf("%s: %d %q %v", request, a.status, a.body, a.header)
	}
	return a
}

func TestWritesChangeTheRegistry(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	want := func(request, body string) {
		t.Helper()
		if a := p.do(request); a.body != body {
			t.Errorf("%s: %s, want %s", request, a.body, body)
		}
	}
	if a := wantDone(t, p, "POST /topic/create?topic=t&topic=%2A"); a.header.Get("X-Lookupd-Index") != "1" ||
		a.header.Get("X-Lookupd-Leader") != "a" {
		t.Errorf("no index or leader: %v", a.header)
	}
	wantDone(t, p, "POST /topic/create?topic=t")
	wantDone(t, p, "POST /channel/create?topic=u&channel=c")
	wantDone(t, p, "POST /channel/create?topic=u&channel=c")
	wantDone(t, p, "POST /topic/create?topic=e%23ephemeral")
	want("GET /topics", `{"topics":["e#ephemeral","t","u"]}`)
	want("GET /channels?topic=u", `{"channels":["c"]}`)
	wantDone(t, p, "POST /channel/delete?topic=u&channel=c")
	want("POST /channel/delete?topic=u&channel=c", message("CHANNEL_NOT_FOUND"))
	wantDone(t, p, "POST /topic/delete?topic=t")
	wantDone(t, p, "POST /topic/delete?topic=t")
	wantDone(t, p, "POST /topic/delete?topic=")
	if a := wantDone(t, p, "POST /topic/delete?topic=u%00"); a.header.Get("X-Lookupd-Index") == "" {
		t.Error("a delete of what cannot exist does not say which state it saw")
	}
	want("GET /topics", `{"topics":["e#ephemeral","u"]}`)
}

func TestDeleteWhileProducersOffer(t *testing.T) {
	t.Parallel()
	p := serveSeeded(t)
	wantDone(t, p, "POST /channel/delete?topic=t&channel=c")
	if a := p.do("GET /lookup?topic=t"); a.body != `{"channels":["d"],"producers":[{`+n1+`},{`+n2+`}]}` {
		t.Errorf("after the channel went: %s", a.body)
	}
	wantDone(t, p, "POST /topic/delete?topic=t")
	if a := p.do("GET /lookup?topic=t"); a.status != 404 {
		t.Errorf("after the topic went: %d %s", a.status, a.body)
	}
}

func TestTombstoneNodes(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	v6 := nsqd("fe80::1")
	p.producer(1, nsqd("n1"), [2]string{"t", ""})
	p.producer(2, v6, [2]string{"t", ""}, [2]string{"u", ""})
	shown := func(topic string) int {
		return strings.Count(p.do("GET /lookup?topic="+topic).body, "remote_address")
	}
	for _, node := range []string{
		"n1:4150", "n1", "", "n1:4151:", "x:4151", "%00", strings.Repeat("y", 300), "[n1]:4151",
	} {
		t.Run("H7 node "+node, func(t *testing.T) {
			wantDone(t, p, "POST /topic/tombstone?topic=t&node="+node)
			if got := shown("t"); got != 2 {
				t.Errorf("%d producers are shown", got)
			}
		})
	}
	wantDone(t, p, "POST /topic/tombstone?topic=nope&node=n1:4151")
	wantDone(t, p, "POST /topic/tombstone?topic=a%00b&node=n1:4151")
	for i, request := range []string{"?topic=t&node=n1:4151", "?topic=t&node=fe80::1:4151"} {
		wantDone(t, p, "POST /topic/tombstone"+request)
		wantDone(t, p, "POST /topic/tombstone"+request)
		if got := shown("t"); got != 1-i {
			t.Errorf("%s: %d shown", request, got)
		}
	}
	wantDone(t, p, "POST /topic/tombstone?topic=u&node=%5Bfe80::1%5D:4151")
	if got := shown("u"); got != 0 {
		t.Errorf("[v6]:port did not match: %d shown", got)
	}
}

func TestWritesRespectRegistryLimits(t *testing.T) {
	t.Parallel()
	p := serveOne(t, func(c *httpapi.Config) {
		c.Registry.Topics, c.Registry.Channels, c.Registry.InAll = 2, 2, 3
	})
	wantDone(t, p, "POST /channel/create?topic=a&channel=1")
	wantDone(t, p, "POST /channel/create?topic=a&channel=2")
	wantDone(t, p, "POST /channel/create?topic=b&channel=1")
	for _, request := range []string{
		"POST /topic/create?topic=c", "POST /channel/create?topic=a&channel=3",
		"POST /channel/create?topic=b&channel=2",
	} {
		if a := p.do(request); a.status != 507 || a.body != message("LIMIT_REACHED") {
			t.Errorf("%s: %d %s", request, a.status, a.body)
		}
	}
	wantDone(t, p, "POST /topic/create?topic=a")
	wantDone(t, p, "POST /channel/create?topic=a&channel=2")
}

func TestLowDiskRejectsWrites(t *testing.T) {
	t.Parallel()
	c := newFakeCluster(t, "a")
	c.peers[0].fail = store.ErrDiskLow
	p := serve(t, c.peers[0])
	a := p.do("POST /topic/create?topic=a")
	if a.status != 503 || a.body != message("DISK_LOW") {
		t.Errorf("%d %s", a.status, a.body)
	}
	wantLimit(t, a, "-min-free-disk")
}

func TestConsistencyIsNoParameterOfWrites(t *testing.T) {
	t.Parallel()
	wantDone(t, serveOne(t), "POST /topic/create?topic=t&consistency=whatever")
}

func TestPathsOfOldNSQAdminChangeTheRegistry(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.producer(1, nsqd("n1"), [2]string{"live"})
	for _, step := range []struct{ request, topic, want string }{
		{"/create_topic?", "t", `"channels":[]`},
		{"/create_channel?channel=c&", "t", `"channels":["c"]`},
		{"/delete_channel?channel=c&", "t", `"channels":[]`},
		{"/delete_topic?", "t", "TOPIC_NOT_FOUND"},
		{"/tombstone_topic_producer?node=n1:4151&", "live", `"producers":[]`},
	} {
		status := p.do("POST " + step.request + "topic=" + step.topic).status
		if got := p.do("GET /lookup?topic=" + step.topic).body; status != 200 || !contains(got, step.want) {
			t.Errorf("%s: %d, then %s", step.request, status, got)
		}
	}
}

// exhaustedRate is a session manager that allows no more new names.
type exhaustedRate struct{ pings }

func (exhaustedRate) MayCreate(netip.Addr) bool { return false }

func TestOnlyAdminsCreateNamesBeyondTheRateLimit(t *testing.T) {
	t.Parallel()
	p := serveOne(t, func(c *httpapi.Config) { c.Sessions = exhaustedRate{} })
	if a := p.do("POST /topic/create?topic=t", "Via: proxy"); a.status != 429 {
		t.Errorf("a proxied client got %d %s, want 429", a.status, a.body)
	}
	wantDone(t, p, "POST /topic/create?topic=t")
}
