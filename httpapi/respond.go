package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/logring"
)

// responder writes the error responses and headers that all handlers have in common.
type responder struct {
	log       *slog.Logger
	clientLog *logring.Throttle // clientLog is rate-limited. Use it for messages that any client can trigger.
	metrics   *Metrics
	leader    func() string
}

// fail answers with err, in nsqlookupd's form or, on the routes of this package, with more words.
func (rs *responder) fail(w http.ResponseWriter, r *http.Request, err error) {
	answer, known := answerTo(err)
	if !known {
		rs.log.Error("HTTP request failed", "uri", logring.Clip(r.RequestURI), "err", err)
	}
	if answer == errDiskLow {
		rs.metrics.refusedOne("disk")
		rs.clientLog.Warn("HTTP request refused: too little free disk space", "uri", logring.Clip(r.RequestURI), "remote", r.RemoteAddr)
	}
	if answer.status == http.StatusServiceUnavailable {
		// The client dials anew, and behind one name for all peers it meets another.
		w.Header().Set("Retry-After", "1")
		w.Header().Set("Connection", "close")
		w.Header().Set(headerError, answer.message)
		rs.nameLeader(w, "")
		if r.URL.Path == lookupPath || r.URL.Path == nodesPath {
			// Clients in Ruby and PHP take any JSON object for "there are no nsqds".
			w.WriteHeader(answer.status)
			return
		}
	}
	if !isOwn(r.URL.Path) {
		message := answer.message
		if answer == errUnknownNetwork { // NSQ's clients show nothing else
			message = err.Error()
		}
		writeJSON(w, answer.status, map[string]string{"message": message})
		return
	}
	writeJSON(w, answer.status, api.Error{
		Code: answer.message, Message: strings.TrimPrefix(err.Error(), answer.message+": "), // the code is there anyway
		Hint: cmp.Or(answer.hint, "ask another peer, or try again"), Leader: rs.leader(),
	})
}

const (
	headerType   = "Content-Type"
	headerNSQ    = "X-Nsq-Content-Type" // spelt as nsqlookupd sends it: elixir_nsq knows no other case
	headerError  = "X-Lookupd-Error"
	headerIndex  = "X-Lookupd-Index"
	headerLeader = "X-Lookupd-Leader"
	headerStale  = "X-Lookupd-Stale-Ms"
)

// Values of headers, shared by all answers: net/http does not change them.
var (
	typeJSON = []string{"application/json; charset=utf-8"}
	nsqOne   = []string{"nsq; version=1.0"}
)

func (rs *responder) nameLeader(w http.ResponseWriter, name string) {
	w.Header()[headerLeader] = []string{cmp.Or(name, rs.leader(), "none")}
}

// mark says which state an answer shows, and how old it may be if it is stale.
func (rs *responder) mark(w http.ResponseWriter, info cluster.ReadInfo) {
	w.Header()[headerIndex] = []string{strconv.FormatUint(info.Index, 10)}
	rs.nameLeader(w, info.Leader)
	if info.Stale {
		const least = 1 // ms; rounded up, for the header is an upper bound
		ms := max(least, (info.StaleFor+time.Millisecond-1)/time.Millisecond)
		w.Header()[headerStale] = []string{strconv.FormatInt(int64(ms), 10)}
	}
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	b, err := json.Marshal(body)
	if err != nil { // only a type that cannot be encoded: a bug
		panic(err)
	}
	writeBytes(w, status, b)
}

// writeDocument is writeJSON for a 200 under /v1/: people read these, so < and >
// stay as they are.
func writeDocument(w http.ResponseWriter, body any) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(body); err != nil { // as in writeJSON
		panic(err)
	}
	writeBytes(w, http.StatusOK, b.Bytes())
}

func writeBytes(w http.ResponseWriter, status int, body []byte) {
	w.Header()[headerType] = typeJSON
	w.Header()[headerNSQ] = nsqOne
	w.WriteHeader(status)
	_, _ = w.Write(body) // the client is gone
}

// writeDone is the answer to a write.
func writeDone(w http.ResponseWriter) {
	w.Header()[headerNSQ] = nsqOne
	w.WriteHeader(http.StatusOK)
}

// refuse ends the connection with an error that a proper client never sees.
func (rs *responder) refuse(w http.ResponseWriter, r *http.Request, e apiError) {
	w.Header().Set("Connection", "close")
	rs.noteRefused(r, e)
	rs.fail(w, r, fmt.Errorf("%w: %s", e, http.StatusText(e.status)))
}

func (rs *responder) noteRefused(r *http.Request, e apiError) {
	rs.metrics.refusedOne(strings.ToLower(e.message))
	rs.clientLog.Warn("HTTP request refused",
		"why", e.message, "method", logring.Clip(r.Method), "uri", logring.Clip(r.RequestURI), "remote", r.RemoteAddr)
}

// atMost refuses further requests while so many are under way.
func (rs *responder) atMost(most int, next http.Handler) http.Handler {
	places := make(chan struct{}, most)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case places <- struct{}{}:
			defer func() { <-places }()
			next.ServeHTTP(w, r)
		default:
			rs.fail(w, r, fmt.Errorf("%w: at most %d of these requests at once", errOverloaded, most))
		}
	})
}

// endpoint is a handler whose error becomes the answer.
type endpoint func(w http.ResponseWriter, r *http.Request, query url.Values) error

// anyQuery are the routes whose query nsqlookupd does not parse.
var anyQuery = []string{"/info", "/topics", nodesPath, "/debug"}

func (rs *responder) endpoint(h endpoint) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query, err := url.ParseQuery(r.URL.RawQuery)
		if err != nil && !slices.Contains(anyQuery, r.URL.Path) {
			err = errInvalidRequest
		} else {
			err = h(w, r, query)
		}
		if err != nil {
			rs.fail(w, r, err)
		}
	})
}
