package httpapi_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
)

// wantLimit fails unless the response names a limit with all these words.
func wantLimit(t *testing.T, a answer, words ...string) {
	t.Helper()
	for _, word := range words {
		if limit := a.header.Get("X-Lookupd-Limit"); !strings.Contains(limit, word) {
			t.Errorf("%d %s: the limit %q lacks %q", a.status, a.body, limit, word)
		}
	}
}

func TestRefusalNamesItsLimit(t *testing.T) {
	t.Parallel()
	p := serveOne(t, func(c *httpapi.Config) {
		c.Registry.Topics, c.Registry.Channels, c.Registry.InAll = 2, 3, 4
	})
	wantDone(t, p, "POST /channel/create?topic=a&channel=1&also=2&also=3")
	wantDone(t, p, "POST /topic/create?topic=b")
	tooMany := strings.Repeat("&also=x", api.MaxCreatedChannels)
	for request, words := range map[string][]string{
		"/topic/create?topic=c":                       {"2 topics", "-max-registrations"},
		"/channel/create?topic=a&channel=4":           {"3 channels in a topic", "-max-registrations"},
		"/channel/create?topic=b&channel=1&also=2":    {"4 channels in the cluster", "-max-registrations"},
		"/channel/create?topic=b&channel=1" + tooMany: {"100 channels in a request"},

		"/topic/create?topic=" + strings.Repeat("x", httpapi.MaxURL): {"8 KiB"},
	} {
		wantLimit(t, p.do("POST "+request), words...)
	}
	wantLimit(t, p.do("POST /topic/create?topic=a", "Content-Length: 70000"), "64 KiB")

	const body = `{"create":[{"topic":"c"}]}`
	a := p.raw("POST /v1/import HTTP/1.0\r\nHost: "+p.addr+"\r\nContent-Length: 26\r\n\r\n"+body, http.MethodPost)
	var refusal api.Error
	if err := json.Unmarshal([]byte(a.body), &refusal); err != nil {
		t.Fatal(err)
	}
	if refusal.Message != api.CodeLimitReached || !strings.Contains(refusal.Hint, "2 topics") {
		t.Errorf("an import: %+v", refusal)
	}
}
