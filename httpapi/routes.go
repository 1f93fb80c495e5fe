package httpapi

import (
	"fmt"
	"net/http"
	"net/http/pprof"
	"net/url"
	"strings"

	"github.com/julienschmidt/httprouter"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/logring"
)

const v1Prefix = "/v1/"

// handler returns the routes wrapped in the middleware that applies to every request.
func (s *Server) handler() http.Handler {
	known := map[string]bool{} // known collects the registered paths, for metric labels.
	own, legacy := s.ownRoutes(known), s.legacyRoutes(known)
	routes := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isOwn(r.URL.Path) {
			own.ServeHTTP(w, r)
		} else {
			legacy.ServeHTTP(w, r)
		}
	})
	crossOrigin := http.NewCrossOriginProtection()
	crossOrigin.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.refuse(w, r, errCrossSite)
	}))
	return s.guard.observe(known,
		s.guard.requireTLS(s.guard.keepReserve(known, crossOrigin.Handler(s.guard.limitRequest(routes)))))
}

// legacyRoutes returns nsqlookupd's routes. It uses the same router as nsqlookupd, so that redirects, Allow headers and
// 405 responses are identical.
func (s *Server) legacyRoutes(known map[string]bool) http.Handler {
	router := httprouter.New()
	router.NotFound = s.endpoint(func(http.ResponseWriter, *http.Request, url.Values) error { return errNotFound })
	router.MethodNotAllowed = s.endpoint(func(http.ResponseWriter, *http.Request, url.Values) error {
		return errMethodNotAllowed
	})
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

	route(http.MethodGet, api.PathPing, http.HandlerFunc(ping))
	route(http.MethodGet, api.PathInfo, s.endpoint(s.queries.info))
	// nsqd calls this route and cannot send a token.
	route(http.MethodGet, api.PathChannels, s.endpoint(s.queries.channels))
	read(api.PathLookup, s.queries.lookup)
	read(api.PathTopics, s.queries.topics)
	read(api.PathNodes, s.queries.nodes)
	route(http.MethodGet, api.PathDebug,
		s.guard.withToken(s.auth.MayRead, s.limitConcurrency(maxDebugRequests, s.endpoint(s.queries.debug))))
	write(api.PathTopicCreate, s.writer.createTopic)
	write(api.PathTopicDelete, s.writer.deleteTopic)
	write(api.PathTopicTombstone, s.writer.tombstone)
	write(api.PathChannelCreate, s.writer.createChannel)
	write(api.PathChannelDelete, s.writer.deleteChannel)
	// nsqadmin 0.3.8 uses these older paths, because lookupd's version number is lower than NSQ's 0.2.29.
	write("/create_topic", s.writer.createTopic)
	write("/delete_topic", s.writer.deleteTopic)
	write("/tombstone_topic_producer", s.writer.tombstone)
	write("/create_channel", s.writer.createChannel)
	write("/delete_channel", s.writer.deleteChannel)

	profile := func(method, path string, h http.Handler) {
		router.Handler(method, api.PathPprof+path, s.guard.admin(h))
	}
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
	return strings.HasPrefix(path, uiPrefix) || path == api.PathLivez || path == api.PathReadyz ||
		path == api.PathMetrics ||
		strings.HasPrefix(path, v1Prefix)
}

// ownRoutes returns the routes that nsqlookupd does not have. A new path outside /v1/ must also be added to isOwn, and
// one with a {parameter} to routeOf. CONTRIBUTING.md says how to document a route.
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
	route(http.MethodGet, api.PathLivez, http.HandlerFunc(s.probes.livez))
	route(http.MethodGet, api.PathReadyz, http.HandlerFunc(s.probes.readyz))
	route(http.MethodGet, api.PathMetrics, s.cfg.Metrics)
	get(api.PathStatus, diagnosis.status)
	get(api.PathCheck, diagnosis.check)
	get(api.PathAutopilot, members.autopilot)
	read(api.PathProducers, s.queries.producers)
	read(api.PathProducers+"/{producer}", s.queries.showProducer)
	read(api.PathV1Topics, s.queries.listTopics)
	read(api.PathV1Topics+"/{topic}", s.queries.showTopic)
	read(api.PathNSQDs, s.queries.nsqds)
	read(api.PathTargets, s.queries.targets)
	read(api.PathHistory, s.queries.history)
	read(api.PathEvents, s.polls.events)
	admin(http.MethodPut, api.PathNSQDs+"/{nsqd}", s.endpoint(s.writer.setDrain))
	read(api.PathAddresses, s.queries.listAddresses)
	admin(http.MethodPut, api.PathAddresses+"/{nsqd}", s.endpoint(s.writer.setAddress))
	admin(http.MethodDelete, api.PathPeers+"/{name}", s.endpoint(members.removePeer))
	admin(http.MethodPost, api.PathLeaderTransfer, s.endpoint(members.transferLeader))
	admin(http.MethodGet, api.PathSnapshot,
		s.limitConcurrency(maxSnapshotDownloads, s.endpoint(s.queries.saveSnapshot)))
	admin(http.MethodPost, api.PathSnapshotSaved, s.endpoint(s.queries.snapshotSaved))
	admin(http.MethodPost, api.PathImport, s.endpoint(s.writer.importNames))
	read(api.PathUnused, s.queries.listUnused)
	admin(http.MethodPost, api.PathPrune, s.endpoint(s.writer.prune))
	admin(http.MethodPost, api.PathAcknowledge, s.endpoint(s.writer.acknowledge))
	if s.cfg.Process != nil {
		process := &processHandlers{
			responder: s.responder, process: s.cfg.Process, auth: s.auth, version: s.cfg.Version, closing: s.ctx.Done(),
			name: func() string { return s.cfg.Cluster.ID().Name() },
		}
		bundle := &bundle{diagnosis: diagnosis, membership: members, process: process, metrics: s.cfg.Metrics}
		admin(http.MethodGet, api.PathConfig, s.endpoint(process.showConfig))
		admin(http.MethodPut, api.PathLogLevel, s.endpoint(process.setLogLevel))
		admin(http.MethodGet, api.PathLogs, process.logs())
		// Only one bundle is built at a time, because its heap profile briefly pauses the process.
		admin(http.MethodGet, api.PathBundle, s.limitConcurrency(1, s.endpoint(bundle.serve)))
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

// routeOf maps a path to one of a fixed set of route names, which keeps the number of metric labels bounded.
func routeOf(path string, known map[string]bool) string {
	if known[path] {
		return path
	}
	for _, all := range []struct{ prefix, route string }{
		{api.PathPeers + "/", api.PathPeers},
		{api.PathNSQDs + "/", api.PathNSQDs},
		{api.PathAddresses + "/", api.PathAddresses},
		{api.PathProducers + "/", api.PathProducers},
		{api.PathV1Topics + "/", api.PathV1Topics},
		{uiPrefix, uiPrefix},
		{api.PathPprof, api.PathPprof},
	} {
		if strings.HasPrefix(path, all.prefix) {
			return all.route
		}
	}
	return "other"
}
