package auth_test

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/secrets"
)

func TestKindWithoutTokensAdmitsNobody(t *testing.T) {
	t.Parallel()
	none := func() []secrets.Token { return nil }
	for _, tokens := range []auth.Tokens{{Lookup: none}, {Admin: none, Lookup: none, Write: none}} {
		a := auth.New(auth.Config{Tokens: tokens})
		for _, value := range []string{"", "Bearer ", "Bearer 0123456789abcdef"} {
			r := &http.Request{RemoteAddr: "127.0.0.1:1", Host: "localhost", Header: http.Header{}}
			r.Header.Set("Authorization", value)
			if a.MayRead(r) || a.MayWrite(r) || a.IsAdmin(r) {
				t.Errorf("%q has access", value)
			}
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
		if got := a.AdminBy(&http.Request{RemoteAddr: test.from, Host: test.host}); string(got) != test.want {
			t.Errorf("from %s to %s: admin by %q, want %q", test.from, test.host, got, test.want)
		}
	}
}

func TestProxiedRequestIsNotFromTheAdminNetwork(t *testing.T) {
	t.Parallel()
	a := auth.New(auth.Config{AdminCIDR: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	for header, want := range map[string]auth.Grant{
		"Forwarded": "", "X-Forwarded-For": "", "X-Real-IP": "", "Via": "", "X-Other": "network",
	} {
		r := &http.Request{RemoteAddr: "127.0.0.1:1", Host: "localhost", Header: http.Header{}}
		r.Header.Set(header, "192.0.2.1")
		if got := a.AdminBy(r); got != want {
			t.Errorf("with %s: admin by %q, want %q", header, got, want)
		}
	}
}

func TestCheckingATokenDoesNotAllocate(t *testing.T) {
	secret := strings.Repeat("0123456789abcdef", 4)
	tokens := []secrets.Token{secrets.NewToken("another-0123456789"), secrets.NewToken(secret)}
	a := auth.New(auth.Config{Tokens: auth.Tokens{Lookup: func() []secrets.Token { return tokens }}})
	r := &http.Request{Header: http.Header{"Authorization": {"Bearer " + secret}}}
	allocations := testing.AllocsPerRun(100, func() {
		if !a.MayRead(r) {
			t.Error("the token is refused")
		}
	})
	if allocations > 0 {
		t.Errorf("got %v allocations", allocations)
	}
}
