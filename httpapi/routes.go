package httpapi

import (
	"fmt"
	"net/http"
	"net/http/pprof"
	"net/url"
	"strings"

	"github.com/julienschmidt/httprouter"

	"github.com/lookupd/lookupd/internal/logring"
)

// Paths that more than one place knows.
const (
	pprofPrefix  = "/debug/pprof"
	v1Prefix     = "/v1/"
	livezPath    = "/livez"
	readyzPath   = "/readyz"
	metricsPath  = "/metrics"
	lookupPath   = "/lookup"
	channelsPath = "/channels"
	nodesPath    = "/nodes"
	importPath   = "/v1/import"
	nsqdsPath    = "/v1/nsqds"
	statusPath   = "/v1/status"
)

// handler puts the guards before the routes. From the outside: panics and the
// log, TLS, places, other sites, the URL, the body.
func (s *Server) handler() http.Handler {
	known := map[string]bool{} // paths
	own, legacy := s.ownRoutes(known), s.legacyRoutes(known)
	routes := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isOwn(r.URL.Path) {
			own.ServeHTTP(w, r)
		} else {
			legacy.ServeHTTP(w, r) // any other path, as it came
		}
	})
	crossOrigin := http.NewCrossOriginProtection()
	crossOrigin.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.refuse(w, r, errCrossSite)
	}))
	return s.guard.observe(known, s.guard.requireTLS(s.guard.keepReserve(known, crossOrigin.Handler(s.guard.limitRequest(routes)))))
}

// legacyRoutes are what nsqlookupd serves, through the router that nsqlookupd
// uses: redirects, Allow headers and 405s are that router's.
func (s *Server) legacyRoutes(known map[string]bool) http.Handler {
	router := httprouter.New()
	router.NotFound = s.endpoint(func(http.ResponseWriter, *http.Request, url.Values) error { return errNotFound })
	router.MethodNotAllowed = s.endpoint(func(http.ResponseWriter, *http.Request, url.Values) error { return errMethodNotAllowed })
	route := func(method, path string, h http.Handler) {
		known[path] = true
		router.Handler(method, path, h)
	}
	read := func(path string, h endpoint) {
		route(http.MethodGet, path, s.guard.withToken(s.auth.MayRead, s.endpoint(h)))
	}
	write := func(path string, h endpoint) {
		route(http.MethodPost, path, s.guard.withToken(s.auth.MayWrite, s.endpoint(h)))
	}

	route(http.MethodGet, "/ping", http.HandlerFunc(ping))
	route(http.MethodGet, "/info", s.endpoint(s.info))
	route(http.MethodGet, channelsPath, s.endpoint(s.channels)) // nsqd asks it before it makes a topic, and has no token
	read(lookupPath, s.lookup)
	read("/topics", s.topics)
	read(nodesPath, s.nodes)
	route(http.MethodGet, "/debug", s.guard.withToken(s.auth.MayRead, s.atMost(mostDebugs, s.endpoint(s.debug))))
	write("/topic/create", s.createTopic)
	write("/topic/delete", s.deleteTopic)
	write("/topic/tombstone", s.tombstone)
	write("/channel/create", s.createChannel)
	write("/channel/delete", s.deleteChannel)
	// nsqadmin 0.3.8 uses these older paths, because lookupd's version number is lower than NSQ's 0.2.29.
	write("/create_topic", s.createTopic)
	write("/delete_topic", s.deleteTopic)
	write("/tombstone_topic_producer", s.tombstone)
	write("/create_channel", s.createChannel)
	write("/delete_channel", s.deleteChannel)

	profile := func(method, path string, h http.Handler) { router.Handler(method, pprofPrefix+path, s.guard.admin(h)) }
	profile(http.MethodGet, "/cmdline", http.HandlerFunc(pprof.Cmdline))
	profile(http.MethodGet, "/profile", http.HandlerFunc(pprof.Profile))
	profile(http.MethodGet, "/symbol", http.HandlerFunc(pprof.Symbol))
	profile(http.MethodPost, "/symbol", http.HandlerFunc(pprof.Symbol))
	for _, path := range []string{"", "/heap", "/goroutine", "/block", "/threadcreate"} {
		profile(http.MethodGet, path, http.HandlerFunc(pprof.Index))
	}
	return router
}

func isOwn(path string) bool {
	return strings.HasPrefix(path, uiPrefix) || path == livezPath || path == readyzPath || path == metricsPath || strings.HasPrefix(path, v1Prefix)
}

// ownRoutes are those that nsqlookupd lacks. To add one, choose its guard: none,
// withToken for what shows the registry, admin for operators. Read the registry
// through Server.answer. A path outside /v1/ also belongs in isOwn, one with a
// {parameter} in routeOf. Then describe the route in docs/http-api.md; for a new JSON
// document add its type to Documents in export_test.go, and run
// go test -run TestSchemas -update.
func (s *Server) ownRoutes(known map[string]bool) http.Handler {
	mux := http.NewServeMux()
	route := func(method, path string, h http.Handler) {
		known[path] = true
		mux.Handle(method+" "+path, h)
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			allow := method
			if method == http.MethodGet {
				allow = "GET, HEAD"
			}
			w.Header().Set("Allow", allow)
			refusal := errMethodNotAllowed
			refusal.hint = "use " + method
			s.fail(w, r, fmt.Errorf("%w: %s is not possible here", refusal, r.Method))
		})
	}
	get := func(path string, h endpoint) { route(http.MethodGet, path, s.endpoint(h)) }
	read := func(path string, h endpoint) {
		route(http.MethodGet, path, s.guard.withToken(s.auth.MayRead, s.endpoint(h)))
	}
	admin := func(method, path string, h http.Handler) { route(method, path, s.guard.admin(h)) }

	diagnosis := &diagnosis{responder: s.responder, node: s.cfg.Cluster, auth: s.auth, now: s.cfg.Now}
	members := &membership{responder: s.responder, node: s.cfg.Cluster}
	route(http.MethodGet, livezPath, http.HandlerFunc(s.livez))
	route(http.MethodGet, readyzPath, http.HandlerFunc(s.readyz))
	route(http.MethodGet, metricsPath, s.cfg.Metrics)
	get(statusPath, diagnosis.status)
	get("/v1/check", diagnosis.check)
	get("/v1/autopilot", members.autopilot)
	read("/v1/producers", s.producers)
	read("/v1/producers/{producer}", s.showProducer)
	read("/v1/topics", s.listTopics)
	read("/v1/topics/{topic}", s.showTopic)
	read(nsqdsPath, s.nsqds)
	read("/v1/prometheus/nsqds", s.targets)
	read("/v1/history", s.history)
	read("/v1/events", s.events)
	admin(http.MethodPut, nsqdsPath+"/{nsqd}", s.endpoint(s.setDrain))
	read(addressesPath, s.listAddresses)
	admin(http.MethodPut, addressesPath+"/{nsqd}", s.endpoint(s.setAddress))
	admin(http.MethodDelete, "/v1/peers/{name}", s.endpoint(members.removePeer))
	admin(http.MethodPost, "/v1/leader/transfer", s.endpoint(members.transferLeader))
	admin(http.MethodGet, "/v1/snapshot", s.atMost(mostSaves, s.endpoint(s.saveSnapshot)))
	admin(http.MethodPost, "/v1/snapshot/saved", s.endpoint(s.snapshotSaved))
	admin(http.MethodPost, importPath, s.endpoint(s.importNames))
	if s.cfg.Process != nil {
		process := &processHandlers{
			responder: s.responder, process: s.cfg.Process, auth: s.auth, version: s.cfg.Version, closing: s.ctx.Done(),
			name: func() string { return s.cfg.Cluster.ID().Name() },
		}
		bundle := &bundle{diagnosis: diagnosis, membership: members, process: process, metrics: s.cfg.Metrics}
		admin(http.MethodGet, "/v1/config", s.endpoint(process.showConfig))
		admin(http.MethodPut, "/v1/log-level", s.endpoint(process.setLogLevel))
		admin(http.MethodGet, "/v1/logs", process.logs())
		admin(http.MethodGet, "/v1/bundle", s.atMost(1, s.endpoint(bundle.serve))) // a heap profile stops the process for a moment
	}
	if s.cfg.UI {
		page := &page{
			responder: s.responder, auth: s.auth, https: s.guard.https,
			takesToken: s.cfg.AdminTokenFile != "", nsqadminURL: s.cfg.NSQAdminURL,
		}
		page.register(mux)
	}
	mux.HandleFunc(v1Prefix, func(w http.ResponseWriter, r *http.Request) {
		s.fail(w, r, fmt.Errorf("%w: there is no route %s", errNotFound, logring.Clip(r.URL.Path)))
	})
	return mux
}

// routeOf names the route of a path for metrics: one of a fixed set.
func routeOf(path string, known map[string]bool) string {
	if known[path] {
		return path
	}
	for _, all := range []struct{ prefix, route string }{
		{"/v1/peers/", "/v1/peers"},
		{nsqdsPath + "/", nsqdsPath},
		{addressesPath + "/", addressesPath},
		{"/v1/producers/", "/v1/producers"},
		{"/v1/topics/", "/v1/topics"},
		{uiPrefix, uiPrefix},
		{pprofPrefix, pprofPrefix},
	} {
		if strings.HasPrefix(path, all.prefix) {
			return all.route
		}
	}
	return "other"
}
