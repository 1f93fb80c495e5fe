package nsqapi_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// infoBody has the fields that /info has in all versions from 0.3.8 to 1.3.0.
const infoBody = `{"version":"1.3.0","broadcast_address":"nsqd.invalid","hostname":"host","http_port":4151,` +
	`"tcp_port":4150,"start_time":1700000000}`

func portOf(l net.Listener) int { return l.Addr().(*net.TCPAddr).Port }

// claimAt returns the IDENTIFY of the nsqd in infoBody, sent from the host of l and with l as the HTTP port.
func claimAt(l net.Listener) registry.ProducerInfo {
	return registry.ProducerInfo{
		RemoteAddress: l.Addr().String(), BroadcastAddress: "nsqd.invalid", Hostname: "host", TCPPort: 4150,
		HTTPPort: portOf(l),
	}
}

func respondWith(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

func requireTLS(port int) http.HandlerFunc {
	return respondWith(http.StatusForbidden, fmt.Sprintf(`{"message": "TLS_REQUIRED", "https_port": %d}`, port))
}

// infoHandler serves info as nsqd 0.3.8 does, and setting as the value of -broadcast-tcp-port.
func infoHandler(info string, setting http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/config/broadcast_tcp_port":
			setting(w, r)
		case r.URL.Path != "/info":
			http.NotFound(w, r)
		case r.Header.Get("Accept") == "application/vnd.nsq; version=1.0":
			_, _ = io.WriteString(w, info)
		default:
			_, _ = io.WriteString(w, `{"status_code":200,"status_txt":"OK","data":`+info+`}`)
		}
	}
}

func TestVerify(t *testing.T) {
	t.Parallel()
	noSetting := respondWith(http.StatusBadRequest, `{"message":"INVALID_OPTION"}`)
	changed := func(old, replacement string, setting http.HandlerFunc) http.HandlerFunc {
		return infoHandler(strings.Replace(infoBody, old, replacement, 1), setting)
	}
	start := func(newServer func(http.Handler) *httptest.Server, h http.Handler) *httptest.Server {
		s := newServer(h)
		t.Cleanup(s.Close)
		return s
	}
	overTLS := func(h http.Handler) http.HandlerFunc {
		return requireTLS(portOf(start(httptest.NewTLSServer, h).Listener))
	}
	genuine := infoHandler(infoBody, noSetting)
	mapped := changed("4150", "5000", respondWith(http.StatusOK, "4150"))
	elsewhere := start(httptest.NewServer, genuine)
	for name, test := range map[string]struct {
		handler  http.HandlerFunc
		requests int64  // This counts the requests to the plain HTTP port.
		wantErr  string // This is empty if the client is verified.
	}{
		"genuine":             {genuine, 1, ""},
		"renamed host":        {changed(`"host"`, `"renamed"`, noSetting), 2, "another host name"},
		"mapped port":         {mapped, 2, ""},
		"TLS required":        {overTLS(genuine), 1, ""},
		"TLS and mapped port": {overTLS(mapped), 1, ""},

		"other address": {changed("nsqd.invalid", "b", noSetting), 1, `another nsqd, "b:4150" on host "host"`},
		"other host":    {changed(`"host"`, `"b\n"`, respondWith(http.StatusOK, "6000")), 2, `:6000" on host "b\n"`},
		"long host": {
			changed(`"host"`, `"`+strings.Repeat("b", 255)+`"`, respondWith(http.StatusOK, "6000")), 2, "another nsqd",
		},
		"longer host than IDENTIFY allows": {
			changed(`"host"`, `"`+strings.Repeat("b", 4000)+`"`, noSetting), 1, "not an nsqd's",
		},
		"other port": {changed("4150", "5000", noSetting), 2, `another nsqd, "nsqd.invalid:5000"`},
		"other mapped port": {
			changed("4150", "5000", respondWith(http.StatusOK, "6000")), 2, `another nsqd, "nsqd.invalid:6000"`,
		},
		"setting fails":     {changed("4150", "5000", respondWith(500, "")), 2, "broadcast_tcp_port: status 500"},
		"other nsqd by TLS": {overTLS(changed("nsqd.invalid", "b", noSetting)), 1, "another nsqd"},

		"nsqlookupd":         {respondWith(http.StatusOK, `{"version":"1.3.0"}`), 1, "not an nsqd's"},
		"not JSON":           {respondWith(http.StatusOK, "<html>"), 1, "not an nsqd's"},
		"error status":       {respondWith(500, infoBody), 1, "/info: status 500"},
		"forbidden":          {respondWith(http.StatusForbidden, "no"), 1, "/info: status 403"},
		"redirect":           {http.RedirectHandler(elsewhere.URL+"/info", http.StatusFound).ServeHTTP, 1, "302"},
		"invalid HTTPS port": {requireTLS(1<<16 + portOf(elsewhere.Listener)), 1, "status 403"},
		"HTTPS port is HTTP": {requireTLS(portOf(elsewhere.Listener)), 1, "tls: "},
		"TLS required twice": {overTLS(overTLS(genuine)), 1, "status 403"},
		"endless body": {func(w http.ResponseWriter, _ *http.Request) {
			for _, err := io.WriteString(w, infoBody); err == nil; {
				_, err = io.WriteString(w, strings.Repeat(" ", 1024))
			}
		}, 1, "not an nsqd's"},
		"large header": {func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Padding", strings.Repeat("x", 16<<10))
			genuine(w, r)
		}, 1, "headers exceeded"},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int64
			server := start(httptest.NewServer, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				requests.Add(1)
				test.handler(w, r)
			}))
			started, err := nsqapi.NewLocator(nsqapi.LocatorConfig{}).Verify(t.Context(), claimAt(server.Listener))
			if test.wantErr == "" && (err != nil || started != 1700000000) {
				t.Errorf("got %d, %v; want the start time", started, err)
			}
			if got := fmt.Sprint(err); test.wantErr != "" && (!strings.Contains(got, test.wantErr) || len(got) > 200) {
				t.Errorf("got %q, want a short error with %q", got, test.wantErr)
			}
			if got := requests.Load(); got != test.requests {
				t.Errorf("got %d requests, want %d", got, test.requests)
			}
		})
	}
}

func TestVerifyNamesClosedPort(t *testing.T) {
	t.Parallel()
	closed := netip.MustParseAddrPort(testutil.FreeAddress(t))
	claim := registry.ProducerInfo{
		RemoteAddress: closed.String(), BroadcastAddress: "nsqd.invalid", TCPPort: 4150, HTTPPort: int(closed.Port()),
	}
	_, err := nsqapi.NewLocator(nsqapi.LocatorConfig{}).Verify(t.Context(), claim)
	if want := "http://" + closed.String() + "/info: connection refused"; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// TestVerifyClosesConnection uses servers that send the given bytes and then wait for the client to close.
func TestVerifyClosesConnection(t *testing.T) {
	t.Parallel()
	complete := fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(infoBody), infoBody)
	for name, test := range map[string]struct {
		response string
		https    bool
		timeout  time.Duration
		wantErr  string
	}{
		"verified":          {complete, false, time.Minute, "<nil>"},
		"other protocol":    {strings.Repeat("\x1b", 2000) + "\r\n", false, time.Minute, "malformed HTTP response"},
		"silent":            {"", false, time.Second, "/info: timeout"},
		"stalled header":    {"HTTP/1.1 200 OK\r\n", false, time.Second, "/info: timeout"},
		"stalled body":      {complete[:len(complete)-1], false, time.Second, "/info: timeout"},
		"stalled handshake": {"", true, time.Second, "/info: timeout"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			closed := make(chan struct{})
			go func() {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				_, _ = conn.Read(make([]byte, 1)) // A response must not precede its request.
				_, _ = io.WriteString(conn, test.response)
				_, _ = io.Copy(io.Discard, conn)
				close(closed)
			}()
			claim := claimAt(listener)
			if test.https {
				plain := httptest.NewServer(requireTLS(portOf(listener)))
				defer plain.Close()
				claim = claimAt(plain.Listener)
			}
			ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
			defer cancel()
			_, err = nsqapi.NewLocator(nsqapi.LocatorConfig{}).Verify(ctx, claim)
			got := fmt.Sprint(err)
			if !strings.Contains(got, test.wantErr) || len(got) > 200 || strings.Contains(got, "\x1b") {
				t.Errorf("got %q, want a short, printable error with %q", got, test.wantErr)
			}
			select {
			case <-closed:
			case <-time.After(10 * time.Second):
				t.Error("the connection is still open")
			}
		})
	}
}

func TestVerifyDoesNotQuoteOtherServers(t *testing.T) {
	t.Parallel()
	for _, response := range []string{
		"SSH-2.0-private\r\n",
		"220 private ready\r\n",
		"private 200 OK\r\n",
		"HTTP/1.1 200 OK\r\nprivate header\r\n\r\n",
		"HTTP/1.1 200 OK\r\n private: header\r\n\r\n",
		"HTTP/1.1 200 OK\r\nContent-Length: private\r\n\r\n",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			_, _ = io.WriteString(conn, response)
		}))
		_, err := nsqapi.NewLocator(nsqapi.LocatorConfig{}).Verify(t.Context(), claimAt(server.Listener))
		server.Close()
		if err == nil || strings.Contains(err.Error(), "private") {
			t.Errorf("%q: got %v, want an error that does not quote it", response, err)
		}
	}
}

func BenchmarkVerify(b *testing.B) {
	server := httptest.NewServer(respondWith(http.StatusOK, infoBody))
	defer server.Close()
	client := nsqapi.NewLocator(nsqapi.LocatorConfig{})
	for b.Loop() {
		if _, err := client.Verify(b.Context(), claimAt(server.Listener)); err != nil {
			b.Fatal(err)
		}
	}
}
