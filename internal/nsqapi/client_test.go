package nsqapi_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
)

// A proxy in the environment does not lead to nsqds. Go itself leaves out 127.0.0.1, but not
// 0.0.0.0, which is the same host.
func TestClientIgnoresProxyVariables(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("the proxy is asked for %s", r.URL)
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer proxy.Close()
	nsqd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"topics": ["t"]}`))
	}))
	defer nsqd.Close()
	t.Setenv("HTTP_PROXY", proxy.URL) // read once, at the first request of the process
	address := strings.Replace(nsqd.Listener.Addr().String(), "127.0.0.1", "0.0.0.0", 1)
	topics, err := nsqapi.New(nil).Topics(t.Context(), address)
	if err != nil || len(topics) != 1 {
		t.Errorf("%+v, %v", topics, err)
	}
}

// An answer may send a call elsewhere on the same host, as to HTTPS, but to no other host.
func TestRedirectStaysOnHost(t *testing.T) {
	t.Parallel()
	var target string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/elsewhere" {
			_, _ = w.Write([]byte(`["a:4160"]`))
			return
		}
		http.Redirect(w, r, target, http.StatusFound)
	}))
	defer server.Close()
	for host, want := range map[string]bool{"127.0.0.1": true, "localhost": false} {
		target = strings.Replace(server.URL, "127.0.0.1", host, 1) + "/elsewhere"
		list, err := nsqapi.New(nil).Lookupds(t.Context(), server.URL, nsqapi.NSQDLookupds)
		if (err == nil) != want {
			t.Errorf("sent to %s: %v %v", host, list, err)
		}
	}
}

// An nsqd with -tls-required answers by HTTPS alone, and names the port. Its certificate may be
// of a CA that nobody here knows.
func TestClientUpgradesToHTTPS(t *testing.T) {
	t.Parallel()
	var got []string
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got = append(got, r.Method+" "+r.URL.String()+" "+string(body))
		_, _ = w.Write([]byte(`["a:4160"]`))
	}))
	defer secure.Close()
	_, port, _ := net.SplitHostPort(secure.Listener.Addr().String())
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		_, _ = w.Write([]byte(`{"message": "TLS_REQUIRED", "https_port": ` + port + `}`))
	}))
	defer plain.Close()
	c, address := nsqapi.New(nil), plain.Listener.Addr().String()
	if err := c.SetLookupds(t.Context(), address, nsqapi.NSQDLookupds, []string{"b:4160"}); err != nil {
		t.Error(err)
	}
	if list, err := c.Lookupds(t.Context(), address, nsqapi.NSQDLookupds); err != nil || len(list) != 1 {
		t.Error(list, err)
	}
	if failed, _ := c.PingAll(t.Context(), []string{address}, time.Minute); len(failed) > 0 {
		t.Error(failed)
	}
	want := []string{
		`PUT /config/nsqlookupd_tcp_addresses ["b:4160"]`, "GET /config/nsqlookupd_tcp_addresses ",
		"GET /ping ",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestMapRunsConcurrently: the first program answers once all others have.
func TestMapRunsConcurrently(t *testing.T) {
	t.Parallel()
	var others sync.WaitGroup
	others.Add(2)
	answers, errs := nsqapi.Map([]string{"hangs", "n1", "n2"}, func(name string) (string, error) {
		if name != "hangs" {
			others.Done()
			return name + " answers", nil
		}
		answered := make(chan struct{})
		go func() { others.Wait(); close(answered) }()
		select {
		case <-answered:
			return "", errors.New("it hangs")
		case <-time.After(10 * time.Second):
			return "", errors.New("it delays the others")
		}
	})
	if !slices.Equal(answers, []string{"", "n1 answers", "n2 answers"}) ||
		fmt.Sprint(errs) != "[it hangs <nil> <nil>]" {
		t.Errorf("%q, %v", answers, errs)
	}
}

func TestOversizedResponseIsRefusedBeforeItIsRead(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(1<<30))
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}))
	defer server.Close()
	if _, err := nsqapi.New(nil).Topics(t.Context(), server.URL); !strings.Contains(fmt.Sprint(err), "exceeds 64 MiB") {
		t.Error(err)
	}
}
