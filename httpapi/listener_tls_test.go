package httpapi_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/testutil"
)

// serveTLS serves a node over TLS; roots are what its clients need.
func serveTLS(
	t *testing.T, adjust ...func(*httpapi.Config),
) (p *peer, roots *x509.CertPool, shown *atomic.Pointer[tls.Certificate]) {
	t.Helper()
	authority := secretstest.NewAuthority(t)
	certificate := authority.Issue(t, secretstest.Host("peer.example")).TLS(t)
	shown = &atomic.Pointer[tls.Certificate]{}
	shown.Store(&certificate)
	p = serveOne(t, append(adjust, func(c *httpapi.Config) { c.Certificate = shown.Load })...)
	roots = x509.NewCertPool()
	roots.AppendCertsFromPEM(secretstest.PEM(authority))
	return p, roots, shown
}

// dialTLS is peer.dial with TLS.
func dialTLS(t *testing.T, p *peer, config *tls.Config) *tls.Conn {
	t.Helper()
	c := tls.Client(p.dial(), config)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func doTLS(t *testing.T, p *peer, config *tls.Config, request string, headers ...string) answer {
	t.Helper()
	c := dialTLS(t, p, config)
	method, target, _ := strings.Cut(request, " ")
	text := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: %s\r\n", method, target, p.addr)
	for _, h := range headers {
		text += h + "\r\n"
	}
	if _, err := io.WriteString(c, text+"\r\n"); err != nil {
		t.Fatal(err)
	}
	return readResponse(t, c, method)
}

func TestHTTPS(t *testing.T) {
	t.Parallel()
	p, roots, _ := serveTLS(t, withProcess(newFakeProcess()))
	config := &tls.Config{RootCAs: roots, ServerName: "peer.example"}
	for request, want := range map[string]string{
		"GET /ping": "OK", "GET /lookup?topic=t": message("TOPIC_NOT_FOUND"), "GET /topics": `{"topics":[`,
		"POST /topic/create?topic=x": "",
		"GET /v1/config":             `"seen_by":"a"`,
	} {
		if a := doTLS(t, p, config, request); !contains(a.body, want) {
			t.Errorf("%s: %d %s", request, a.status, a.body)
		}
	}
	// Many requests on one connection, as consumers send them.
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: config}, Timeout: testutil.Timeout}
	defer client.CloseIdleConnections()
	for range 50 {
		response, err := client.Get("https://" + p.addr + "/topics")
		if err != nil {
			t.Fatal(err)
		}
		if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != 200 ||
			string(body) != `{"topics":["x"]}` {
			t.Fatal(response.StatusCode, string(body), err)
		}
		_ = response.Body.Close()
	}
}

func TestPlainHTTPIsReferredToThePortThatTheClientHasDialed(t *testing.T) {
	t.Parallel()
	p, _, _ := serveTLS(t)
	_, own, _ := net.SplitHostPort(p.addr)
	for host, want := range map[string]string{
		"peer.example:4261": "4261", "[::1]:4261": "4261", "peer.example": own, "peer.example:99999": own,
	} {
		if a := p.do("GET /topics", "Host: "+host); !contains(a.body, `"https_port":`+want+`}`) {
			t.Errorf("%s: got %s, want the port %s", host, a.body, want)
		}
	}
}

func TestPlainHTTPIsRedirectedForThePage(t *testing.T) {
	t.Parallel()
	p, _, _ := serveTLS(t, withUI)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+p.addr+"/ui/", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Host = "[::1]:4261"
	response, err := new(http.Transport).RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if to := response.Header.Get("Location"); response.StatusCode != 307 || to != "https://[::1]:4261/ui/" {
		t.Errorf("got %s to %q", response.Status, to)
	}
}

func TestPlainHTTPIsRejectedExceptForExemptRoutes(t *testing.T) {
	t.Parallel()
	p, _, _ := serveTLS(t, withProcess(newFakeProcess()), func(c *httpapi.Config) {
		c.Metrics = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	})
	_, port, _ := net.SplitHostPort(p.addr)
	for _, request := range []string{
		"GET /lookup?topic=t", "GET /info", "GET /channels/", "POST /topic/create?topic=t", "GET /debug/pprof",
		"GET /nowhere",
	} {
		if a := p.do(request); a.status != 403 || a.body != `{"message":"TLS_REQUIRED","https_port":`+port+`}` {
			t.Errorf("%s: %d %s", request, a.status, a.body)
		}
	}
	for _, request := range []string{"GET /v1/status", "GET /v1/config", "POST /v1/import"} {
		if a := p.do(request); a.status != 403 || !contains(a.body, `"code":"TLS_REQUIRED"`) ||
			!contains(a.body, "use https://") {
			t.Errorf("%s: %d %s", request, a.status, a.body)
		}
	}
	for _, request := range []string{
		"GET /ping", "GET /livez", "GET /readyz", "GET /channels?topic=t", "GET /metrics",
	} {
		if a := p.do(request); a.status != 200 {
			t.Errorf("%s: %d %s", request, a.status, a.body)
		}
	}
	deaf, skipped := nsqapi.New(nil).PingAll(t.Context(), []string{p.addr}, 5*time.Second)
	if len(deaf)+skipped > 0 {
		t.Errorf("other peers' ping: %v", deaf)
	}
	if topics := doTLS(t, p, &tls.Config{InsecureSkipVerify: true}, "GET /topics").body; topics != `{"topics":[]}` {
		t.Errorf("a plain request did something: %s", topics)
	}
}

func TestNewCertificateIsServed(t *testing.T) {
	t.Parallel()
	p, roots, shown := serveTLS(t)
	config := &tls.Config{RootCAs: roots, ServerName: "peer.example"}
	old := dialTLS(t, p, config)
	if err := old.Handshake(); err != nil {
		t.Fatal(err)
	}
	authority := secretstest.NewAuthority(t)
	next := authority.Issue(t, secretstest.Host("peer.example")).TLS(t)
	shown.Store(&next)
	var unknown *tls.CertificateVerificationError
	if err := dialTLS(t, p, config).Handshake(); !errors.As(err, &unknown) {
		t.Errorf("the old authority: %v", err)
	}
	roots.AppendCertsFromPEM(secretstest.PEM(authority))
	if err := dialTLS(t, p, config).Handshake(); err != nil {
		t.Error(err)
	}
	if _, err := io.WriteString(old, "GET /ping HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if a := readResponse(t, old, "GET"); a.body != "OK" {
		t.Errorf("the connection from before: %+v", a)
	}
}

func TestInvalidTLSHandshakesAreClosed(t *testing.T) {
	t.Parallel()
	for name, bytes := range map[string]string{
		"H13 TLS hello that stops":   "\x16\x03\x01\x02\x00\x01\x00",
		"H13 record of 4 GB":         "\x16\xff\xff\xff\xff\xff\xff\xff\xff",
		"H13 garbage after one byte": "\x16" + strings.Repeat("GET / HTTP/1.1\r\n", 100),
		"H12 silence":                "",
		"H13 SSL 2":                  "\x80\x2e\x01\x00\x02",
		"H13 HTTP/2":                 "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			memnet.Run(t, func(t *testing.T, network *memnet.Network) {
				p, _, _ := serveTLS(t, on(network))
				c := p.dial()
				defer c.Close()
				_, _ = io.WriteString(c, bytes) // The server may have closed the connection already.
				waitClosed(t, c, 5*time.Second+transit)
			})
		})
	}
	t.Run("TLS 1.1", func(t *testing.T) {
		p, roots, _ := serveTLS(t)
		config := &tls.Config{
			RootCAs: roots, ServerName: "peer.example", MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11,
		}
		if err := dialTLS(t, p, config).Handshake(); err == nil {
			t.Error("is spoken")
		}
	})
	t.Run("handshake, then silence", func(t *testing.T) {
		memnet.Run(t, func(t *testing.T, network *memnet.Network) {
			p, roots, _ := serveTLS(t, on(network))
			began := time.Now()
			c := dialTLS(t, p, &tls.Config{RootCAs: roots, ServerName: "peer.example"})
			if err := c.Handshake(); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) { // The server must send close_notify.
				t.Error(err)
			}
			wantElapsed(t, began, 5*time.Second)
		})
	})
}

func TestCloseAbortsStalledTLSClients(t *testing.T) {
	t.Parallel()
	process := newFakeProcess()
	p, roots, _ := serveTLS(t, withProcess(process), func(c *httpapi.Config) { c.Timeouts().WriteTimeout = time.Hour })
	config := &tls.Config{RootCAs: roots, ServerName: "peer.example"}
	for range 4 {
		c := dialTLS(t, p, config)
		if _, err := fmt.Fprintf(c, "GET /v1/logs?follow HTTP/1.1\r\nHost: %s\r\n\r\n", p.addr); err != nil {
			t.Fatal(err)
		}
		if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
			t.Fatal(err)
		}
	}
	for range 20_000 { // This exceeds the socket buffers.
		process.say(strings.Repeat("x", 1000))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := p.close(ctx); err != nil {
		t.Error(err)
	}
	if open, _ := p.server.Connections(); open > 0 {
		t.Errorf("%d connections are still open", open)
	}
}

// The refusal of a plain request names the port. It must not need a lock for that, which Close may hold while it waits.
func TestPlainRequestDoesNotBlockClose(t *testing.T) {
	t.Parallel()
	inFlight := newPause()
	p, _, _ := serveTLS(t, func(c *httpapi.Config) {
		c.Metrics = http.HandlerFunc(func(http.ResponseWriter, *http.Request) { inFlight.wait() })
	})
	plain := p.dial()
	defer plain.Close()
	ask(t, plain, "/metrics")
	testutil.Receive(t, inFlight.reached, "the request to begin")
	closed := make(chan error, 1)
	go func() { closed <- p.server.Close(t.Context()) }()
	testutil.Eventually(t, func() error {
		if c, err := net.Dial("tcp", p.addr); err == nil {
			return errors.Join(errors.New("still accepts connections"), c.Close())
		}
		return nil
	})
	ctx, refusal := context.WithValue(t.Context(), http.LocalAddrContextKey, plain.RemoteAddr()), httptest.NewRecorder()
	testutil.Await(t, func() {
		p.server.Handler().ServeHTTP(refusal, httptest.NewRequestWithContext(ctx, http.MethodGet, "/topics", nil))
	}, "the refusal")
	if refusal.Code != 403 {
		t.Errorf("%d %s", refusal.Code, refusal.Body)
	}
	close(inFlight.resume)
	if a := readResponse(t, plain, "GET"); a.status != 200 {
		t.Errorf("%+v", a)
	}
	if err := testutil.Receive(t, closed, "the server to close"); err != nil {
		t.Error(err)
	}
}
