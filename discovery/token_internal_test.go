package discovery

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestTLSProbeDoesNotUseUpTheTimeoutOfItsRequest(t *testing.T) {
	t.Parallel()
	const timeout = 4 * time.Second
	slow := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		sleep(r.Context(), timeout/2+100*time.Millisecond)
	}))
	defer slow.Close()
	addresses, err := parseAddresses([]string{slow.URL}, Options{AuthSecret: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	e := addresses[0].byName
	response, err := e.do(e.newRequest(context.Background(), routeLookup, nil), timeout)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
}
