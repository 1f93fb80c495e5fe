package httpapi_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/httpapi"
)

// routesByAccess says who may call each route. It repeats the route table on purpose: do not derive it from there.
var routesByAccess = map[string][]string{
	"anyone": {
		"GET /ping", "GET /info", "GET /channels", "GET /metrics",
		"GET /livez", "OPTIONS /livez", "GET /readyz", "OPTIONS /readyz",
		"GET /v1/status", "GET /v1/check", "GET /v1/autopilot",
		"GET /ui/", "GET /ui/session", "GET /ui/restart",
	},
	"lookup": {
		"GET /lookup", "GET /topics", "GET /nodes", "GET /debug",
		"GET /v1/producers", "GET /v1/producers/{producer}", "GET /v1/topics", "GET /v1/topics/{topic}",
		"GET /v1/nsqds", "GET /v1/prometheus/nsqds", "GET /v1/addresses", "GET /v1/unused", "GET /v1/leftovers",
		"GET /v1/history", "GET /v1/events", "GET /v1/watch",
	},
	"write": {
		"POST /topic/create", "POST /create_topic",
		"POST /topic/delete", "POST /delete_topic",
		"POST /topic/tombstone", "POST /tombstone_topic_producer",
		"POST /channel/create", "POST /create_channel",
		"POST /channel/delete", "POST /delete_channel",
	},
	"admin": {
		"PUT /v1/nsqds/{nsqd}", "PUT /v1/addresses/{nsqd}", "DELETE /v1/peers/{name}", "POST /v1/leader/transfer",
		"GET /v1/snapshot", "POST /v1/snapshot/saved", "POST /v1/snapshot/restored",
		"POST /v1/import", "POST /v1/prune", "POST /v1/acknowledge", "POST /v1/forget",
		"GET /v1/clients", "GET /v1/config", "PUT /v1/log-level", "GET /v1/logs", "GET /v1/bundle",
		"GET /debug/pprof", "GET /debug/pprof/block", "GET /debug/pprof/goroutine", "GET /debug/pprof/heap",
		"GET /debug/pprof/threadcreate", "GET /debug/pprof/cmdline", cpuProfile,
		"GET /debug/pprof/symbol", "POST /debug/pprof/symbol",
	},
}

// cpuProfile takes at least a second, so these tests call it only where it must be refused.
const cpuProfile = "GET /debug/pprof/profile"

// badQuery makes the handlers fail at once, so that a request that is allowed neither streams nor changes anything.
const badQuery = "?seconds=x&%zz"

const tokenForLookups, tokenForWrites, tokenForAdmins = "lookup-0123456789", "write-0123456789", "admin-0123456789"

const localToken = "local-0123456789"

var pathParameter = regexp.MustCompile(`{\w+}`)

// requestFor returns the method and path of a request that matches a route.
func requestFor(route string) string { return pathParameter.ReplaceAllString(route, "name") }

func withAllRoutes(c *httpapi.Config) { c.UI, c.Process = true, newFakeProcess() }

func allTokens() httpapi.Tokens {
	return httpapi.Tokens{
		Lookup: fixedTokens(tokenForLookups), Write: fixedTokens(tokenForWrites), Admin: fixedTokens(tokenForAdmins),
		Local: localTokens(),
	}
}

// serveGuarded serves all routes, with a token of each kind, to clients outside the admin network.
func serveGuarded(t *testing.T) *peer {
	t.Helper()
	return serveRemote(t, withAllRoutes, func(c *httpapi.Config) {
		c.Tokens = allTokens()
	})
}

func (a answer) isDenied() bool {
	return a.status == http.StatusUnauthorized || a.status == http.StatusForbidden
}

// accessTo returns the access level of a route.
func accessTo(t *testing.T, route string) string {
	t.Helper()
	for access, routes := range routesByAccess {
		if slices.Contains(routes, route) {
			return access
		}
	}
	t.Fatalf("%s is new: decide who may call it, and add it to routesByAccess", route)
	return ""
}

func TestEveryRouteRequiresItsToken(t *testing.T) {
	t.Parallel()
	p := serveGuarded(t)
	registered := p.server.Routes()
	if listed := slices.Concat(slices.Collect(maps.Values(routesByAccess))...); len(listed) != len(registered) {
		t.Errorf("routesByAccess has %d routes, and the server has %d", len(listed), len(registered))
	}
	callers := []struct {
		name, header string
		grants       []string
	}{
		{"no token", "Accept: */*", nil},
		{"an unknown token", bearer(revokedToken), nil},
		{"a lookup token", bearer(tokenForLookups), []string{"lookup"}},
		{"a write token", bearer(tokenForWrites), []string{"lookup", "write"}},
		{"an admin token", bearer(tokenForAdmins), []string{"lookup", "write", "admin"}},
		{"the local token", bearer(localToken), []string{"lookup", "write", "admin"}},
	}
	for _, route := range registered {
		access := accessTo(t, route)
		for _, caller := range callers {
			allowed := access == "anyone" || slices.Contains(caller.grants, access)
			if allowed && route == cpuProfile {
				continue
			}
			switch a := p.do(requestFor(route)+badQuery, caller.header); {
			case a.isDenied() == allowed:
				t.Errorf("%s with %s: got %d, want the access level %q", route, caller.name, a.status, access)
			case a.isDenied() && !json.Valid([]byte(a.body)):
				t.Errorf("%s with %s: the handler ran after the refusal: %.300s", route, caller.name, a.body)
			}
		}
	}
}

func TestLoopbackWithoutATokenGetsOnlyWhatAnyClientGets(t *testing.T) {
	t.Parallel()
	const unauthorized, forbidden = http.StatusUnauthorized, http.StatusForbidden
	for name, test := range map[string]struct {
		tokens  httpapi.Tokens
		refused map[string]int // This is the status for each access level. The other levels are served.
	}{
		"no token files": {httpapi.Tokens{Local: localTokens()}, map[string]int{"admin": forbidden}},
		"a write token file": {
			httpapi.Tokens{Local: localTokens(), Write: fixedTokens(tokenForWrites)},
			map[string]int{"admin": forbidden, "write": unauthorized},
		},
		"a lookup token file": {
			httpapi.Tokens{Local: localTokens(), Lookup: fixedTokens(tokenForLookups)},
			map[string]int{"admin": forbidden, "write": unauthorized, "lookup": unauthorized},
		},
		"all token files": {
			allTokens(), map[string]int{"admin": forbidden, "write": unauthorized, "lookup": unauthorized},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := serveOne(t, withAllRoutes, func(c *httpapi.Config) {
				c.AdminCIDR = httpapi.DefaultConfig().AdminCIDR
				c.Tokens = test.tokens
			})
			for _, route := range p.server.Routes() {
				a := p.do(requestFor(route) + badQuery)
				refusal, isRefused := test.refused[accessTo(t, route)]
				switch {
				case isRefused && a.status != refusal:
					t.Errorf("%s: got %d, want %d", route, a.status, refusal)
				case !isRefused && a.isDenied():
					t.Errorf("%s: got %d, want it to be served", route, a.status)
				}
			}
		})
	}
}

func TestNoOtherMethodOrSpellingAvoidsTheToken(t *testing.T) {
	t.Parallel()
	p := serveGuarded(t)
	for _, route := range slices.Concat(routesByAccess["lookup"], routesByAccess["write"], routesByAccess["admin"]) {
		method, path, _ := strings.Cut(requestFor(route), " ")
		requests := []string{"HEAD " + path, "GET " + path, "POST " + path}
		for _, spelling := range []string{
			path + "/", "/" + path, strings.ToUpper(path), fmt.Sprintf("/%%%x%s", path[1], path[2:]),
			"/ui/.." + path, "/ui/%2e%2e" + path, "http://" + p.addr + path,
		} {
			requests = append(requests, method+" "+spelling)
		}
		for _, request := range requests {
			a := p.do(request + "?topic=t&channel=c")
			// The 404 of a handler has a code such as TOPIC_NOT_FOUND.
			noRoute := a.status == 405 || a.status == 404 && !contains(a.body, "_NOT_FOUND")
			if !a.isDenied() && !noRoute && a.header.Get("Location") == "" {
				t.Errorf("%s without a token: got %d %.100s", request, a.status, a.body)
			}
		}
	}
}

func TestEveryRouteRequiresHTTPSUnlessItIsExempt(t *testing.T) {
	t.Parallel()
	p, _, _ := serveTLS(t, withAllRoutes, func(c *httpapi.Config) { c.Tokens.Admin = fixedTokens(goodToken) })
	exempt := []string{"/ping", "/livez", "/readyz", "/metrics", "/channels"}
	for _, route := range p.server.Routes() {
		_, path, _ := strings.Cut(route, " ")
		a := p.do(requestFor(route)+badQuery, bearer(goodToken))
		needsTLS := contains(a.body, "TLS_REQUIRED") || strings.HasPrefix(a.header.Get("Location"), "https://")
		if needsTLS == slices.Contains(exempt, path) {
			t.Errorf("%s over plain HTTP: got %d %.100s", route, a.status, a.body)
		}
	}
}

func TestEveryChangeFromAnotherSiteIsRefused(t *testing.T) {
	t.Parallel()
	p := serveOne(t, withAllRoutes)
	for _, route := range p.server.Routes() {
		if strings.HasPrefix(route, "GET ") || strings.HasPrefix(route, "OPTIONS ") {
			continue
		}
		for _, header := range []string{"Origin: http://other.example", "Sec-Fetch-Site: same-site"} {
			if a := p.do(requestFor(route)+badQuery, header); !a.isDenied() {
				t.Errorf("%s with %s: got %d, want 403", route, header, a.status)
			}
		}
	}
}

func TestEveryAdminRouteIsAudited(t *testing.T) {
	t.Parallel()
	var logged lockedBuffer
	p := serveOne(t, withAllRoutes, func(c *httpapi.Config) { c.Logger = slog.New(slog.NewTextHandler(&logged, nil)) })
	for _, route := range routesByAccess["admin"] {
		if route == cpuProfile || route == "GET /v1/clients" { // The web page polls the latter.
			continue
		}
		before := len(logged.String())
		p.do(requestFor(route) + badQuery)
		if !contains(logged.String()[before:], "admin request") {
			t.Errorf("%s is not in the log", route)
		}
	}
}
