package httpapi_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/secrets"
)

const goodToken, revokedToken = "0123456789abcdef-token", "0123456789abcdef-revoked"

func bearer(token string) string { return "Authorization: Bearer " + token }

// tokenSet holds tokens that a test can replace while the server uses them.
type tokenSet struct {
	tokens atomic.Pointer[[]secrets.Token]
}

func newTokenSet(tokens ...string) *tokenSet {
	s := &tokenSet{}
	s.replace(tokens...)
	return s
}

func (s *tokenSet) replace(tokens ...string) {
	var all []secrets.Token
	for _, line := range tokens {
		secret, comment, _ := strings.Cut(line, " # ")
		token := secrets.NewToken(secret)
		token.Comment = comment
		all = append(all, token)
	}
	s.tokens.Store(&all)
}

func (s *tokenSet) current() []secrets.Token { return *s.tokens.Load() }

func fixedTokens(tokens ...string) func() []secrets.Token { return newTokenSet(tokens...).current }

func localTokens() map[string]secrets.Token {
	return map[string]secrets.Token{"root": secrets.NewToken(localToken)}
}

func TestAdminTokenGrantsAccessUntilRevoked(t *testing.T) {
	t.Parallel()
	tokens := newTokenSet(goodToken)
	p := serveRemote(t, func(c *httpapi.Config) { c.Tokens.Admin = tokens.current })
	for name, test := range map[string]struct {
		headers []string
		status  int
	}{
		"none":                   {nil, 403},
		"right":                  {[]string{"Authorization: Bearer " + goodToken}, 200},
		"other case of the word": {[]string{"Authorization: bearer " + goodToken}, 200},
		"right, by a name":       {[]string{"Authorization: Bearer " + goodToken, "Host: anything.example"}, 200},
		"wrong":                  {[]string{"Authorization: Bearer " + goodToken[1:]}, 403},
		"empty":                  {[]string{"Authorization: Bearer "}, 403},
		"another scheme":         {[]string{"Authorization: Basic " + goodToken}, 403},
		// Cross-origin GET requests are allowed.
		"right, from a page":      {[]string{"Authorization: Bearer " + goodToken, "Origin: http://evil.example"}, 200},
		"in the wrong header":     {[]string{"X-Token: " + goodToken}, 403},
		"a header of two schemes": {[]string{"Authorization: Bearer Bearer " + goodToken}, 403},
	} {
		t.Run(name, func(t *testing.T) {
			if a := p.do("GET /debug/pprof/cmdline", test.headers...); a.status != test.status {
				t.Errorf("%d %s, want %d", a.status, a.body, test.status)
			}
		})
	}
	tokens.replace("another-0123456789abcdef")
	if a := p.do("GET /debug/pprof/cmdline", "Authorization: Bearer "+goodToken); a.status != 403 {
		t.Errorf("the old token after a change: %d", a.status)
	}
	if a := p.do("GET /debug/pprof/cmdline", "Authorization: Bearer another-0123456789abcdef"); a.status != 200 {
		t.Errorf("the new token: %d", a.status)
	}
	tokens.replace()
	if a := p.do("GET /debug/pprof/cmdline", "Authorization: Bearer another-0123456789abcdef"); a.status != 403 {
		t.Errorf("without any token: %d", a.status)
	}
}

func TestTokenIsAcceptedBesideAGatewaysAuthorization(t *testing.T) {
	t.Parallel()
	const lookupToken = "0123456789abcdef-lookup"
	p := serveRemote(t, func(c *httpapi.Config) {
		c.Tokens = httpapi.Tokens{Admin: fixedTokens(goodToken), Lookup: fixedTokens(lookupToken)}
	})
	for _, test := range []struct {
		token, authorization string
		read, admin          int
	}{
		{goodToken, "", 200, 200},
		{goodToken, "Basic b3BzOnBhc3N3b3Jk", 200, 200},
		{goodToken, "Bearer for-the-gateway-itself", 200, 200},
		{goodToken, "Bearer " + lookupToken, 200, 200},
		{lookupToken, "Bearer " + goodToken, 200, 200},
		{revokedToken, "Bearer " + lookupToken, 200, 403},
		{revokedToken, "Basic b3BzOnBhc3N3b3Jk", 401, 403},
		{"", "", 401, 403},
	} {
		headers := []string{"Lookupd-Token: " + test.token, "Authorization: " + test.authorization}
		read, admin := p.do("GET /topics", headers...), p.do("GET /debug/pprof/cmdline", headers...)
		if read.status != test.read || admin.status != test.admin {
			t.Errorf("%q: got %d and %d, want %d and %d", headers, read.status, admin.status, test.read, test.admin)
		}
	}
}

func TestProxiedRequestsGetNoAdminAccess(t *testing.T) {
	t.Parallel()
	p := serveOne(t, func(c *httpapi.Config) { c.Tokens.Admin = fixedTokens(goodToken) })
	for _, header := range []string{
		"X-Forwarded-For: 192.0.2.1", "x-real-ip: 192.0.2.1", "Forwarded: for=192.0.2.1", "Via: 1.1 proxy",
		"X-Forwarded-For:",
	} {
		for _, request := range []string{"GET /debug/pprof/cmdline", "DELETE /v1/peers/a", "POST /v1/import"} {
			if a := p.do(request, header); a.status != 403 || !contains(a.body, "FORBIDDEN") {
				t.Errorf("%s %s: %d %s", header, request, a.status, a.body)
			}
		}
		if a := p.do("GET /debug/pprof/cmdline", header, "Authorization: Bearer "+goodToken); a.status != 200 {
			t.Errorf("%s, with the token: %d %s", header, a.status, a.body)
		}
		if a := p.do("GET /topics", header); a.status != 200 {
			t.Errorf("%s, no admin route: %d %s", header, a.status, a.body)
		}
	}
}

func TestAdminRequestsAreLoggedOnceWithoutTheToken(t *testing.T) {
	t.Parallel()
	var logged lockedBuffer
	p := serveOne(t, func(c *httpapi.Config) {
		c.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		c.Tokens = httpapi.Tokens{Admin: fixedTokens(goodToken), Local: localTokens()}
	})
	p.do("GET /debug/pprof/cmdline")
	p.do("GET /debug/pprof/cmdline", "Authorization: Bearer "+goodToken)
	p.do("GET /debug/pprof/cmdline", bearer(localToken))
	text := logged.String()
	for _, want := range []string{
		"allowed_by=network remote=127.0.0.1:", "allowed_by=token remote=127.0.0.1:", "uri=/debug/pprof/cmdline",
		"allowed_by=local remote=127.0.0.1:", "status=200",
	} {
		if !contains(text, want) {
			t.Errorf("no %s in\n%s", want, text)
		}
	}
	if n := strings.Count(text, "admin request"); n != 3 {
		t.Errorf("%d lines on 3 calls:\n%s", n, text)
	}
	if contains(text, goodToken) || contains(text, localToken) {
		t.Errorf("the token is in the log:\n%s", text)
	}
}

func TestAbortedAdminRequestsAreLogged(t *testing.T) {
	t.Parallel()
	var logged lockedBuffer
	p := serveOne(t, withProcess(newFakeProcess()), func(c *httpapi.Config) {
		c.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		c.Metrics = http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	})
	conn := p.dial()
	defer conn.Close()
	fmt.Fprintf(conn, "GET /v1/bundle HTTP/1.1\r\nHost: %s\r\n\r\n", p.addr)
	readAll(t, conn)
	if text := logged.String(); strings.Count(text, `msg="admin request"`) != 1 || !contains(text, "cut_off=true") {
		t.Errorf("no line on a call that was cut off:\n%s", text)
	}
}

func TestProfileOutlastsTheReadTimeout(t *testing.T) {
	t.Parallel()
	p := serveOne(t, func(c *httpapi.Config) { c.Timeouts().ReadTimeout = 200 * time.Millisecond })
	began := time.Now()
	if a := p.do("GET /debug/pprof/profile?seconds=1"); a.status != 200 || time.Since(began) < time.Second {
		t.Errorf("%d after %v", a.status, time.Since(began))
	}
}

func TestLookupTokensGuardRegistryRoutes(t *testing.T) {
	t.Parallel()
	const one, two = "lookup-token-number-1", "lookup-token-number-2"
	withTokens := func(c *httpapi.Config) {
		c.Tokens = httpapi.Tokens{Lookup: fixedTokens(one, two), Admin: fixedTokens(goodToken)}
	}
	p := serveRemote(t, withTokens)
	with := func(token string) string { return "Authorization: Bearer " + token }
	for _, request := range []string{
		"GET /lookup?topic=t", "GET /topics", "GET /nodes", "GET /debug", "GET /v1/producers",
		"POST /topic/create?topic=t", "POST /channel/create?topic=t&channel=c",
		"POST /topic/tombstone?topic=t&node=n:1",
		"POST /channel/delete?topic=t&channel=c", "POST /topic/delete?topic=t",
	} {
		a := p.do(request)
		if a.status != 401 || a.header.Get("WWW-Authenticate") != `Bearer realm="lookupd"` ||
			!contains(a.body, "UNAUTHORIZED") {
			t.Errorf("%s without a token: %d %s", request, a.status, a.body)
		}
		for _, bad := range []string{
			with(one[1:]), with(""), with(one + two), "Authorization: Basic " + one, "X-Token: " + one,
		} {
			if a := p.do(request, bad); a.status != 401 {
				t.Errorf("%s with %q: %d", request, bad, a.status)
			}
		}
		for _, good := range []string{one, two, goodToken} {
			if a := p.do(request, with(good)); a.status != 200 && a.status != 404 {
				t.Errorf("%s with %q: %d %s", request, good, a.status, a.body)
			}
		}
	}
	for request, status := range map[string]int{
		"GET /ping": 200, "GET /info": 200, "GET /channels?topic=t": 200, "GET /livez": 200, "GET /readyz": 200,
		"GET /v1/status": 200, "GET /v1/check": 200,
	} {
		if a := p.do(request); a.status != status {
			t.Errorf("%s needs no token: %d %s", request, a.status, a.body)
		}
	}
	if a := p.do("GET /debug/pprof/cmdline", with(one)); a.status != 403 {
		t.Errorf("a token for lookups makes an admin: %d", a.status)
	}
	if a := serveOne(t, withTokens).do("GET /topics"); a.status != 200 {
		t.Errorf("a client in the admin network needs no token: %d", a.status)
	}
}

func TestWriteTokensLeaveLookupsOpen(t *testing.T) {
	t.Parallel()
	const one, two = "token-number-1-for-writes", "token-number-2-for-lookups"
	writes, lookups := fixedTokens(one), fixedTokens(two)
	for name, test := range map[string]struct {
		lookups    func() []secrets.Token
		read, with int // These are the statuses of a lookup without a token and of a write with a lookup token.
	}{
		"alone":                    {nil, 200, 401},
		"beside those for lookups": {lookups, 401, 401},
	} {
		t.Run(name, func(t *testing.T) {
			p := serveRemote(t, func(c *httpapi.Config) { c.Tokens.Write, c.Tokens.Lookup = writes, test.lookups })
			for _, request := range []string{
				"POST /topic/create?topic=t", "POST /channel/create?topic=t&channel=c",
				"POST /topic/tombstone?topic=t&node=n:1", "POST /topic/delete?topic=t",
			} {
				if a := p.do(request); a.status != 401 {
					t.Errorf("%s without a token: %d", request, a.status)
				}
				if a := p.do(request, "Authorization: Bearer "+two); a.status != test.with {
					t.Errorf("%s with a token for lookups: %d", request, a.status)
				}
				if a := p.do(request, "Authorization: Bearer "+one); a.status != 200 {
					t.Errorf("%s: %d %s", request, a.status, a.body)
				}
			}
			for _, request := range []string{"GET /topics", "GET /nodes", "GET /v1/producers"} {
				if a := p.do(request); a.status != test.read {
					t.Errorf("%s: %d", request, a.status)
				}
			}
		})
	}
}
