package httpapi_test

import (
	"crypto/tls"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
)

func withUI(c *httpapi.Config) { c.UI = true }

func TestPageIsServed(t *testing.T) {
	t.Parallel()
	p := serveOne(t, withUI)
	for path, kind := range map[string]string{
		"/ui/": "text/html", "/ui/app.js": "text/javascript", "/ui/style.css": "text/css",
		"/ui/icon.svg": "image/svg+xml",
	} {
		a := p.do("GET " + path)
		if a.status != 200 || !strings.HasPrefix(a.header.Get("Content-Type"), kind) ||
			!strings.HasPrefix(a.header.Get("Content-Security-Policy"), "default-src 'self';") {
			t.Errorf("%s: %d %v", path, a.status, a.header)
		}
		if a := p.do("GET "+path, "If-None-Match: "+a.header.Get("ETag")); a.status != 304 {
			t.Errorf("%s again: %d", path, a.status)
		}
	}
	for _, request := range []string{"GET /ui/nothing.js", "POST /ui/"} {
		if a := p.do(request); a.status != 404 && a.status != 405 {
			t.Errorf("%s: %d", request, a.status)
		}
	}
	if a := serveOne(t).do("GET /ui/"); a.status != 404 {
		t.Errorf("without it: %d", a.status)
	}
}

func TestPageStaysWithinItsSizeBudget(t *testing.T) {
	t.Parallel()
	const most = 150 << 10
	size := int64(0)
	err := filepath.WalkDir("ui", func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		size += info.Size()
		return err
	})
	if err != nil || size > most {
		t.Errorf("%d bytes, want at most %d; %v", size, most, err)
	}
}

// In a cycle, whether a module's constants are initialized depends on which module the browser loads first.
func TestPageModulesHaveNoImportCycle(t *testing.T) {
	t.Parallel()
	imports := regexp.MustCompile(`(?:from|import) ['"]\./([^'"]+)`)
	seen := map[string]bool{}
	var visit func(importers []string, module string)
	visit = func(importers []string, module string) {
		if slices.Contains(importers, module) {
			t.Fatalf("import cycle: %s -> %s", strings.Join(importers, " -> "), module)
		}
		seen[module] = true
		source, err := os.ReadFile(filepath.Join("ui", module))
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range imports.FindAllStringSubmatch(string(source), -1) {
			visit(append(importers, module), match[1])
		}
	}
	visit(nil, "app.js")
	if !seen["dom.js"] {
		t.Errorf("the test does not recognize the imports: it found only %v", seen)
	}
}

func TestLookupTokenSignsInOnlyToRead(t *testing.T) {
	t.Parallel()
	const adminToken, writeToken = "admin-0123456789abcdef", "write-0123456789abcdef"
	for name, adjust := range map[string]func(*httpapi.Config){
		"alone": func(*httpapi.Config) {},
		"beside other tokens": func(c *httpapi.Config) {
			c.AdminTokenFile, c.WriteTokenFile = tokenFile(t, adminToken), tokenFile(t, writeToken)
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := tokenFile(t, goodToken)
			p := serveRemote(t, withUI, adjust, func(c *httpapi.Config) { c.LookupTokenFile = path })
			want := func(status int, request string, headers ...string) {
				t.Helper()
				if a := p.do(request, headers...); a.status != status {
					t.Errorf("%s %q: %d, want %d", request, headers, a.status, status)
				}
			}
			signIn := func() string {
				t.Helper()
				a := p.do("POST /ui/session", "Authorization: Bearer "+goodToken)
				cookie, _, _ := strings.Cut(a.header.Get("Set-Cookie"), ";")
				if a.status != 204 || contains(cookie, goodToken) {
					t.Fatalf("signing in: %d %s", a.status, cookie)
				}
				return "Cookie: " + cookie
			}
			want(403, "POST /ui/session", "Authorization: Bearer "+goodToken[1:])
			want(403, "POST /ui/session", "Authorization: Bearer "+writeToken)
			want(403, "POST /ui/session", "Authorization: Basic "+goodToken)
			if a := p.do("GET /ui/session"); !contains(a.body, `"may_read":false,"signed_in":false`) {
				t.Errorf("before signing in: %s", a.body)
			}

			cookie := signIn()
			a := p.do("GET /ui/session", cookie)
			if !contains(a.body, `"admin_by":"","may_read":true,"signed_in":true`) {
				t.Errorf("signed in: %s", a.body)
			}
			want(200, "GET /v1/topics", cookie)
			want(401, "GET /v1/topics", cookie, "Sec-Fetch-Site: same-site")
			want(401, "GET /v1/topics", cookie, "Sec-Fetch-Site: cross-site")
			want(401, "POST /topic/create?topic=orders", cookie)
			want(403, "DELETE /v1/peers/b?dry_run", cookie)
			want(403, "POST /ui/session", cookie) // A session cannot extend itself.

			p.clock.advance(12 * time.Hour)
			want(401, "GET /v1/topics", cookie)

			cookie = signIn()
			if err := os.WriteFile(path, []byte("another-0123456789abcdef"), 0o600); err != nil {
				t.Fatal(err)
			}
			p.clock.advance(time.Minute)
			want(401, "GET /v1/topics", cookie)
		})
	}
}

func TestSignInExchangesTheTokenForACookie(t *testing.T) {
	t.Parallel()
	path := tokenFile(t, goodToken)
	p := serveRemote(t, withUI, func(c *httpapi.Config) { c.AdminTokenFile = path })
	signIn := func(token string) (status int, cookie string) {
		a := p.do("POST /ui/session", "Authorization: Bearer "+token)
		cookie, rest, _ := strings.Cut(a.header.Get("Set-Cookie"), ";")
		if cookie != "" &&
			(!contains(rest, "HttpOnly") || !contains(rest, "SameSite=Strict") || !contains(rest, "Max-Age=43200")) {
			t.Errorf("cookie with %s", rest)
		}
		return a.status, "Cookie: " + cookie
	}
	if status, cookie := signIn(goodToken[1:]); status != 403 || cookie != "Cookie: " {
		t.Errorf("a wrong token: %d %s", status, cookie)
	}
	status, cookie := signIn(goodToken)
	if status != 204 || contains(cookie, goodToken) {
		t.Fatalf("%d %s", status, cookie)
	}
	if a := p.do("GET /ui/session", cookie); !contains(a.body, `"admin_by":"cookie"`) {
		t.Errorf("signed in: %s", a.body)
	}
	value, signature, _ := strings.Cut(cookie, ".")
	for name, test := range map[string]struct {
		headers []string
		status  int
	}{
		"signed in":                {[]string{cookie}, 200},
		"from the page":            {[]string{cookie, "Sec-Fetch-Site: same-origin"}, 200},
		"from another site":        {[]string{cookie, "Sec-Fetch-Site: cross-site"}, 403},
		"from another port":        {[]string{cookie, "Sec-Fetch-Site: same-site"}, 403},
		"from another origin":      {[]string{cookie, "Origin: http://evil.example"}, 403},
		"with a later end":         {[]string{value + "0." + signature}, 403},
		"without a signature":      {[]string{value + "."}, 403},
		"with another's signature": {[]string{value + "." + strings.Repeat("0", len(signature))}, 403},
	} {
		if a := p.do("DELETE /v1/peers/b?dry_run", test.headers...); a.status != test.status {
			t.Errorf("%s: %d, want %d", name, a.status, test.status)
		}
	}
	p.clock.advance(12*time.Hour - time.Minute)
	if a := p.do("DELETE /v1/peers/b?dry_run", cookie); a.status != 200 {
		t.Errorf("after almost 12 hours: %d", a.status)
	}
	p.clock.advance(time.Minute)
	if a := p.do("DELETE /v1/peers/b?dry_run", cookie); a.status != 403 {
		t.Errorf("after 12 hours: %d", a.status)
	}
	_, cookie = signIn(goodToken)
	if err := os.WriteFile(path, []byte("another-0123456789abcdef"), 0o600); err != nil {
		t.Fatal(err)
	}
	if a := p.do("DELETE /v1/peers/b?dry_run", cookie); a.status != 403 {
		t.Errorf("after the token has changed: %d", a.status)
	}
}

func TestCookieIsIgnoredWithoutThePage(t *testing.T) {
	t.Parallel()
	withToken := func(c *httpapi.Config) { c.AdminTokenFile = tokenFile(t, goodToken) }
	cookie := serveRemote(t, withUI, withToken).signIn(goodToken)
	if a := serveRemote(t, withToken).do("DELETE /v1/peers/b?dry_run", cookie); a.status != 403 {
		t.Errorf("got %d, want 403", a.status)
	}
}

func TestCookieIsSecureWithHTTPSAndDeletedAtSignOut(t *testing.T) {
	t.Parallel()
	p, roots, _ := serveTLS(t, withUI, func(c *httpapi.Config) { c.AdminTokenFile = tokenFile(t, goodToken) })
	config := &tls.Config{RootCAs: roots, ServerName: "peer.example"}
	for request, want := range map[string]string{"POST /ui/session": "; Secure", "DELETE /ui/session": "; Max-Age=0"} {
		if got := doTLS(t, p, config, request, bearer(goodToken)).header.Get("Set-Cookie"); !contains(got, want) {
			t.Errorf("%s: got the cookie %q, want %q in it", request, got, want)
		}
	}
}
