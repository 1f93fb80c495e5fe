package httpapi_test

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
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

func TestSessionSaysWhatTheTokenAllows(t *testing.T) {
	t.Parallel()
	p := serveGuarded(t)
	for token, want := range map[string]string{
		revokedToken:    `"admin_by":"","may_read":false,"may_write":false,"signed_in":false`,
		tokenForLookups: `"admin_by":"","may_read":true,"may_write":false,"signed_in":true`,
		tokenForWrites:  `"admin_by":"","may_read":true,"may_write":true,"signed_in":true`,
		tokenForAdmins:  `"admin_by":"token","may_read":true,"may_write":true,"signed_in":true`,
		localToken:      `"admin_by":"local","may_read":true,"may_write":true,"signed_in":true`,
	} {
		a := p.do("GET /ui/session", bearer(token))
		if !contains(a.body, want) {
			t.Errorf("with %s: got %s, want %s", token, a.body, want)
		}
		if cookie := a.header.Get("Set-Cookie"); cookie != "" {
			t.Errorf("with %s: got the cookie %q, which a browser would send to every port of the host", token, cookie)
		}
	}
}

func TestRestartObstacleNamesNoNSQDWithoutAToken(t *testing.T) {
	t.Parallel()
	p := serveGuarded(t)
	p.status = healthy(p.addr)
	p.status.Peers[0].Awaited = api.AwaitedNSQDs{Refused: 1, First: "secret:4150"}
	for token, mayRead := range map[string]bool{revokedToken: false, tokenForLookups: true} {
		a := p.do("GET /ui/restart", bearer(token))
		if !contains(a.body, `{"obstacle":"The -tcp-allow-cidr of`) || contains(a.body, "secret") != mayRead {
			t.Errorf("with %s: got %s", token, a.body)
		}
	}
}

func TestSignInsAreLoggedButPollsAreNot(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ name, query, token, want string }{
		{"local token", "?sign_in=true", localToken, `msg="admin signed in to the web page" allowed_by=local remote=`},
		{"admin token", "?sign_in=true", tokenForAdmins, `msg="admin signed in to the web page" allowed_by=token`},
		{"wrong token", "?sign_in=true", revokedToken, "UNAUTHORIZED"},
		{"lookup token", "?sign_in=true", tokenForLookups, ""},
		{"poll of an admin", "", tokenForAdmins, ""},
		{"poll with a revoked token", "", revokedToken, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			var logged lockedBuffer
			p := serveRemote(t, withUI, func(c *httpapi.Config) {
				c.Tokens = allTokens()
				c.Logger = slog.New(slog.NewTextHandler(&logged, nil))
			})
			before := logged.String()
			p.do("GET /ui/session"+test.query, bearer(test.token))
			got := strings.TrimPrefix(logged.String(), before)
			if !contains(got, test.want) || test.want == "" && got != "" {
				t.Errorf("logged %q, want %q", got, test.want)
			}
			if contains(got, test.token) {
				t.Errorf("the token is in the log: %s", got)
			}
		})
	}
}
