package auth_test

import (
	"log/slog"
	"net/http"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

func TestAdminTokensRotateWithoutALockout(t *testing.T) {
	const oldToken, newToken = "old-0123456789abcdef", "new-0123456789abcdef"
	path := filepath.Join(t.TempDir(), "tokens")
	secretstest.Replace(t, path, []byte(oldToken+"\n"+newToken+"\n"))
	a := auth.New(auth.Config{
		AdminTokenFile: path, AcceptCookies: true, Now: time.Now,
		Log: logring.NewThrottle(slog.New(slog.DiscardHandler)),
	})
	request := func(header, value string) *http.Request { return &http.Request{Header: http.Header{header: {value}}} }
	var requests []*http.Request
	for _, token := range []string{oldToken, newToken} {
		withToken := request("Authorization", "Bearer "+token)
		cookie, _ := a.SignIn(withToken)
		requests = append(requests, withToken, request("Cookie", auth.CookieName+"="+cookie))
	}
	wantAccess := func(want ...string) {
		t.Helper()
		for i, r := range requests {
			if got := a.AdminBy(r); got != want[i] {
				t.Errorf("%v: admin by %q, want %q", r.Header, got, want[i])
			}
		}
	}
	wantAccess("token", "cookie", "token", "cookie")
	secretstest.Replace(t, path, []byte(newToken))
	wantAccess("", "", "token", "cookie")
}

func TestTokenFileThatWasNeverUsableAdmitsNobody(t *testing.T) {
	t.Parallel()
	missing := filepath.Join(t.TempDir(), "missing")
	a := auth.New(auth.Config{
		AdminTokenFile: missing, LookupTokenFile: missing, Now: time.Now,
		Log: logring.NewThrottle(slog.New(slog.DiscardHandler)),
	})
	for _, value := range []string{"", "Bearer ", "Bearer 0123456789abcdef"} {
		r := &http.Request{Header: http.Header{"Authorization": {value}}}
		if _, signedIn := a.SignIn(r); signedIn || a.MayRead(r) || a.MayWrite(r) {
			t.Errorf("%q has access", value)
		}
	}
}

func TestAdminNetworkRequiresItsAddressAndAnExactHost(t *testing.T) {
	t.Parallel()
	a := auth.New(auth.Config{
		AdminCIDR: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}, AdminHosts: []string{"peer.example"},
	})
	for _, test := range []struct{ from, host, want string }{
		{"127.0.0.1:1", "peer.example:4161", "network"},
		{"[::ffff:127.0.0.1]:1", "localhost", "network"},
		{"127.0.0.1:1", "peer.example.other.example", ""},
		{"127.0.0.1:1", "other.peer.example", ""},
		{"127.0.0.1:1", "notlocalhost", ""},
		{"192.0.2.1:1", "localhost", ""},
		{"unknown", "localhost", ""},
	} {
		if got := a.AdminBy(&http.Request{RemoteAddr: test.from, Host: test.host}); got != test.want {
			t.Errorf("from %s to %s: admin by %q, want %q", test.from, test.host, got, test.want)
		}
	}
}

func TestProxiedRequestIsNotFromTheAdminNetwork(t *testing.T) {
	t.Parallel()
	a := auth.New(auth.Config{AdminCIDR: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	for header, want := range map[string]string{
		"Forwarded": "", "X-Forwarded-For": "", "X-Real-IP": "", "Via": "", "X-Other": "network",
	} {
		r := &http.Request{RemoteAddr: "127.0.0.1:1", Host: "localhost", Header: http.Header{}}
		r.Header.Set(header, "192.0.2.1")
		if got := a.AdminBy(r); got != want {
			t.Errorf("with %s: admin by %q, want %q", header, got, want)
		}
	}
}
