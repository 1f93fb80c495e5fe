package httpapi

import (
	"cmp"
	"net/http"
	"net/url"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/httpapi/internal/front"
)

// request is what a handler gets. The Exchange is its only access to the connection.
type request struct {
	*http.Request
	*front.Exchange
	route    pathPolicy
	query    url.Values
	queryErr error // queryErr is set if a part of the query is malformed. query has the other parts.
	response statusWriter
	wasHeld  bool        // wasHeld leaves the request out of the latency histogram.
	caller   auth.Caller // caller is set by authorize.
	// unknownTopic is true if a long poll or a watch returns empty lists in place of a 404.
	unknownTopic bool
}

// authorize reports whether the request has a level of access, and notes who has sent it.
func (r *request) authorize(a *auth.Authorizer, needed auth.Level) (isAllowed bool) {
	r.caller, isAllowed = a.Authorize(r.Request, needed)
	return isAllowed
}

// handler serves a route.
type handler func(http.ResponseWriter, *request)

// standard adapts a handler of package net/http.
func standard(h http.HandlerFunc) handler {
	return func(w http.ResponseWriter, r *request) { h(w, r.Request) }
}

// statusWriter records the status code of a response.
type statusWriter struct {
	http.ResponseWriter
	status int // status is 0 until the response begins.
}

func (w *statusWriter) WriteHeader(status int) {
	if w.status == 0 {
		w.status = status
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *statusWriter) Write(b []byte) (int, error) {
	if w.status == 0 {
		w.status = http.StatusOK
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap lets http.ResponseController reach the connection.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// code returns the status code. Like net/http, it defaults to 200 if the handler wrote nothing.
func (w *statusWriter) code() int { return cmp.Or(w.status, http.StatusOK) }
