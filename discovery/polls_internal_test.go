package discovery

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

func TestPollsFailAtOnceAfterASeriesOfTimeouts(t *testing.T) {
	t.Parallel()
	var hung atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if hung.Load() {
			<-r.Context().Done()
		}
	}))
	defer server.Close()
	addresses, err := parseAddresses([]string{server.URL}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	client := &http.Client{Transport: &pollTransport{ctx: context.Background(), addresses: addresses}}
	poll := func() error {
		response, err := client.Get(server.URL)
		if err != nil {
			return err
		}
		return response.Body.Close()
	}
	hung.Store(true)
	for range maxTimeouts {
		if err := poll(); !errors.Is(err, errTimeout) {
			t.Fatalf("a poll of a hung peer returned %v", err)
		}
	}
	hung.Store(false)
	if err := poll(); !errors.Is(err, errTimeout) {
		t.Errorf("the next poll was sent, and returned %v", err)
	}
	time.Sleep(retryTimeout)
	if err := poll(); err != nil {
		t.Errorf("a later poll failed: %v", err)
	}
}
