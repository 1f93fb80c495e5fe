package client

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
)

// TestForbiddenRequestIsRetriedFromLoopback: a peer trusts only loopback, and lookupctl is on its host.
func TestForbiddenRequestIsRetriedFromLoopback(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", ":0")
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if from, _, _ := net.SplitHostPort(r.RemoteAddr); !net.ParseIP(from).IsLoopback() {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		_, _ = io.Copy(w, r.Body)
	}))
	server.Listener = listener
	server.Start()
	defer server.Close()
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	tested := 0
	for _, address := range addresses {
		own := address.(*net.IPNet).IP
		if !own.IsGlobalUnicast() {
			continue
		}
		tested++
		peer := net.JoinHostPort(own.String(), fmt.Sprint(listener.Addr().(*net.TCPAddr).Port))
		c := &Client{Addresses: []string{peer}, Timeout: time.Minute, Transport: &http.Transport{}}
		if a, err := c.Do(t.Context(), http.MethodPost, "/", []byte("body")); err != nil || string(a.Body) != "body" {
			t.Errorf("%s: %v %+v", own, err, a)
		}
	}
	if tested == 0 {
		testutil.SkipMissing(t, "a network address other than loopback")
	}
}

func TestExpiredCertificateIsNotMistakenForAStoppedPeer(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	transport := server.Client().Transport.(*http.Transport)
	transport.TLSClientConfig.Time = func() time.Time { return server.Certificate().NotAfter.Add(time.Hour) }
	c := &Client{Addresses: []string{server.URL}, Timeout: time.Minute, Transport: transport}
	_, err := c.Do(t.Context(), http.MethodGet, "/", nil)
	if got := fmt.Sprint(err); !strings.Contains(got, "renew the certificate") || strings.Contains(got, "running") {
		t.Errorf("got %s", got)
	}
}

func TestErrorNamesTheLimitOnce(t *testing.T) {
	const limit = "200 topics, derived from -max-registrations"
	for _, body := range []string{
		"",
		`{"message":"LIMIT_REACHED"}`,
		`{"message":"TOO_MANY_NAMES"}`,
		`{"code":"LIMIT_REACHED","message":"LIMIT_REACHED","hint":"the limit is ` + limit + `"}`,
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Lookupd-Limit", limit)
			w.WriteHeader(http.StatusInsufficientStorage)
			_, _ = w.Write([]byte(body))
		}))
		defer server.Close()
		c := Client{Addresses: []string{server.URL}, Transport: &http.Transport{}, Timeout: time.Minute}
		_, err := c.Do(t.Context(), http.MethodPost, "/topic/create?topic=t", nil)
		if err == nil || strings.Count(err.Error(), limit) != 1 {
			t.Errorf("%s: %v", body, err)
		}
	}
}

func TestServerThatFailsOnlyTheCheckStillGetsAWrite(t *testing.T) {
	t.Parallel()
	for name, handler := range map[string]http.HandlerFunc{"slow": freeze, "closes": dropConnection, "503": noQuorum} {
		server := httptest.NewServer(handler)
		defer server.Close()
		c := Client{Addresses: []string{server.URL}, Transport: &http.Transport{}, Timeout: 2 * time.Second}
		if _, err := c.PrepareWrite(t.Context()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
