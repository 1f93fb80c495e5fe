package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi/internal/front"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/internal/logring"
)

// responder writes the error responses and headers that all handlers have in common.
type responder struct {
	log       *slog.Logger
	clientLog *logring.Throttle // clientLog is rate-limited. Use it for messages that any client can trigger.
	metrics   *Metrics
	clients   *clients.Recorder
	leader    func() string
	capacity  front.Limits
}

// fail writes an error response. nsqlookupd's routes get its format, and lookupd's own routes get an api.Error.
func (rs *responder) fail(w http.ResponseWriter, r *request, err error) {
	apiErr, known := toAPIError(err)
	if !known {
		rs.log.Error("HTTP request failed", "uri", logring.Clip(r.RequestURI), "err", err)
	}
	if apiErr == errDiskLow {
		rs.metrics.countRefusal("disk")
	}
	hint := cmp.Or(apiErr.hint, "ask another peer, or try again")
	if limit := limitOf(err); limit != "" { // A header works on every route, also where the body is fixed or empty.
		w.Header().Set(api.HeaderLimit, limit)
		hint += ". The limit is " + limit
	}
	if apiErr.status == http.StatusServiceUnavailable {
		// Closing the connection lets a client behind a load balancer retry at another peer.
		w.Header().Set("Retry-After", "1")
		w.Header().Set("Connection", "close")
		w.Header().Set(api.HeaderError, apiErr.message)
		rs.setLeaderHeader(w, "")
		if r.route.empty503 {
			w.WriteHeader(apiErr.status)
			return
		}
	}
	if !r.route.isOwn {
		message := apiErr.message
		if apiErr == errUnknownNetwork { // Add the details, because NSQ clients log only this field.
			message = err.Error()
		}
		writeJSON(w, apiErr.status, map[string]string{"message": message})
		return
	}
	writeJSON(w, apiErr.status, api.Error{
		Code: apiErr.message, Message: strings.TrimPrefix(err.Error(), apiErr.message+": "),
		Hint: hint, Leader: rs.leader(),
	})
}

const (
	headerType = "Content-Type"
	headerNSQ  = "X-Nsq-Content-Type" // The elixir_nsq client requires exactly this capitalization.
)

// All responses share these header values to avoid allocations. net/http does not modify them.
var (
	typeJSON = []string{"application/json; charset=utf-8"}
	nsqOne   = []string{"nsq; version=1.0"}
)

func (rs *responder) setLeaderHeader(w http.ResponseWriter, name string) {
	w.Header()[api.HeaderLeader] = []string{cmp.Or(name, rs.leader(), "none")}
}

// setReadHeaders sets the headers for the log index, the leader and, for a stale response, its maximum age.
func (rs *responder) setReadHeaders(w http.ResponseWriter, info cluster.ReadInfo) {
	w.Header()[api.HeaderIndex] = []string{strconv.FormatUint(info.Index, 10)}
	rs.setLeaderHeader(w, info.Leader)
	if info.Stale {
		const minAge = 1 // The header is an upper bound, so round up.
		ms := max(minAge, (info.StaleFor+time.Millisecond-1)/time.Millisecond)
		w.Header()[api.HeaderStale] = []string{strconv.FormatInt(int64(ms), 10)}
	}
}

func writeJSON(w http.ResponseWriter, status int, body any) { writeBytes(w, status, mustMarshal(body)) }

func mustMarshal(body any) []byte {
	b, err := json.Marshal(body)
	if err != nil { // Only a programming error can cause this.
		panic(err)
	}
	return b
}

// writeDocument writes a successful /v1/ response. People read it, so unlike writeJSON it escapes only <, which is
// enough to keep a client's text from becoming markup.
func writeDocument(w http.ResponseWriter, body any) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(body); err != nil { // Only a programming error can cause this.
		panic(err)
	}
	writeBytes(w, http.StatusOK, bytes.ReplaceAll(b.Bytes(), []byte("<"), []byte(`\u003c`)))
}

func setJSONHeaders(w http.ResponseWriter) {
	w.Header()[headerType] = typeJSON
	w.Header()[headerNSQ] = nsqOne
}

func writeBytes(w http.ResponseWriter, status int, body []byte) {
	setJSONHeaders(w)
	w.WriteHeader(status)
	_, _ = w.Write(body) // A write fails only if the client has disconnected.
}

// writeDone writes the empty response to a successful write.
func writeDone(w http.ResponseWriter) {
	w.Header()[headerNSQ] = nsqOne
	w.WriteHeader(http.StatusOK)
}

// refuse rejects a request from a misbehaving or unauthorized client, and closes its connection.
func (rs *responder) refuse(w http.ResponseWriter, r *request, e apiError) {
	w.Header().Set("Connection", "close")
	rs.logRefusal(r, e)
	rs.fail(w, r, fmt.Errorf("%w: %s", e, http.StatusText(e.status)))
}

func (rs *responder) logRefusal(r *request, e apiError) {
	rs.metrics.countRefusal(strings.ToLower(e.message))
	rs.warnRefused(r, e.message, e)
}

// limitConcurrency responds with 503 while limit requests are already in progress.
func limitConcurrency(limit int, next endpoint) endpoint {
	slots := make(chan struct{}, limit)
	return func(w http.ResponseWriter, r *request, query url.Values) error {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
			return next(w, r, query)
		default:
			err := fmt.Errorf("%w: at most %d of these requests at once", errOverloaded, limit)
			return withLimit(err, "%d concurrent requests for this route", limit)
		}
	}
}

// endpoint is a handler that receives the parsed query and returns an error instead of writing it.
type endpoint func(w http.ResponseWriter, r *request, query url.Values) error

func (rs *responder) endpoint(h endpoint) handler {
	return func(w http.ResponseWriter, r *request) {
		var err error
		if r.queryErr != nil && !r.route.lenientQuery {
			err = errInvalidRequest
		} else {
			err = h(w, r, r.query)
		}
		if err == nil {
			return
		}
		if apiErr, _ := toAPIError(err); apiErr == errDiskLow {
			rs.clientLog.Warn("HTTP request refused: too little free disk space", "uri", logring.Clip(r.RequestURI),
				"remote", r.RemoteAddr, "limit", cmp.Or(limitOf(err), err.Error()))
		} else if limitOf(err) != "" {
			rs.warnRefused(r, apiErr.message, err)
		}
		rs.fail(w, r, err)
	}
}
