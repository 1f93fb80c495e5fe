package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/julienschmidt/httprouter"

	"github.com/lookupd/lookupd/internal/logring"
)

const v1Prefix = "/v1/"

// router finds the handler and the policy of a request. It does not change after New.
type router struct {
	// nsqlookupd's routes use its router, so that redirects, Allow headers and 405 responses are identical.
	legacy   *httprouter.Router
	own      *http.ServeMux
	exact    map[string]pathPolicy
	prefixes []pathPolicy
}

// pathPolicy is what the route table says about a path.
type pathPolicy struct {
	policy
	isOwn  bool   // isOwn is true unless the path is left to nsqlookupd's router and error format.
	label  string // label is one of a fixed set of names, which keeps the number of metric labels bounded.
	prefix string
}

func newRouter(rs *responder, legacy, own []route) *router {
	rt := &router{legacy: httprouter.New(), own: http.NewServeMux(), exact: map[string]pathPolicy{}}
	failWith := func(err error) http.Handler {
		return rs.endpoint(func(http.ResponseWriter, *request, url.Values) error { return err })
	}
	rt.legacy.NotFound, rt.legacy.MethodNotAllowed = failWith(errNotFound), failWith(errMethodNotAllowed)
	for _, row := range legacy {
		if rt.addPolicy(row, false); !row.policy.disabled {
			rt.legacy.Handler(row.method, row.path, row.access(row.handler))
		}
	}
	methods := map[string][]string{}
	for _, row := range own {
		if rt.addPolicy(row, true); row.policy.disabled {
			continue
		}
		rt.own.Handle(row.method+" "+row.path, row.access(row.handler))
		if row.policy.group == "" { // In a group, the patterns below would conflict with that of its prefix.
			methods[row.path] = append(methods[row.path], row.method)
		}
	}
	for path, allowed := range methods {
		rt.own.Handle(path, handler(func(w http.ResponseWriter, r *request) {
			w.Header().Set("Allow", strings.Replace(strings.Join(allowed, ", "), "GET", "GET, HEAD", 1))
			refusal := errMethodNotAllowed
			refusal.hint = "use " + strings.Join(allowed, " or ")
			rs.fail(w, r, fmt.Errorf("%w: %s is not possible here", refusal, r.Method))
		}))
	}
	rt.own.Handle(v1Prefix, handler(func(w http.ResponseWriter, r *request) {
		rs.fail(w, r, fmt.Errorf("%w: there is no route %s", errNotFound, logring.Clip(r.URL.Path)))
	}))
	return rt
}

func (rt *router) addPolicy(row route, isOwn bool) {
	p := pathPolicy{policy: row.policy, isOwn: isOwn, prefix: row.policy.group}
	p.label = cmp.Or(p.prefix, row.path)
	if parent, _, hasParameter := strings.Cut(row.path, "/{"); hasParameter {
		p.label, p.prefix = parent, parent+"/"
	}
	if p.prefix == "" {
		rt.exact[row.path] = p
	} else {
		rt.prefixes = append(rt.prefixes, p)
	}
}

// routed carries a request through the two routers, which know only the types of net/http. The request's context could
// do so too, but that would copy the request for each lookup.
type routed struct {
	http.ResponseWriter
	request *request
}

// serve calls the handler of a request.
func (rt *router) serve(w http.ResponseWriter, r *request) {
	if r.route.isOwn {
		rt.own.ServeHTTP(routed{w, r}, r.Request)
	} else {
		rt.legacy.ServeHTTP(routed{w, r}, r.Request)
	}
}

// ServeHTTP is the other end of router.serve.
func (h handler) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	carrier := w.(routed)
	h(carrier.ResponseWriter, carrier.request)
}

// policyOf returns the policy for the path of a request, whether or not a handler exists for it.
func (rt *router) policyOf(r *http.Request) pathPolicy {
	if p, ok := rt.exact[r.URL.Path]; ok {
		return p
	}
	for _, p := range rt.prefixes {
		if strings.HasPrefix(r.URL.Path, p.prefix) {
			return p
		}
	}
	return pathPolicy{
		policy: policy{forConsumers: true}, isOwn: strings.HasPrefix(r.URL.Path, v1Prefix), label: "other",
	}
}
