package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/logring"
)

// middleware has the checks that wrap the route handlers.
type middleware struct {
	*responder
	auth  *auth.Authorizer
	now   func() time.Time
	https bool
}

// observe logs and counts each request and answers for a handler that panics.
func (m *middleware) observe(known map[string]bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began := m.now()
		method, path, uri := r.Method, r.URL.Path, r.RequestURI // httprouter changes r when it redirects
		sw := &statusWriter{ResponseWriter: w}
		conversationOf(r).add(r)
		defer func() {
			if p := recover(); p != nil {
				m.recovered(sw, r, p)
			}
			took := m.now().Sub(began)
			if !sw.held {
				m.metrics.requests.WithLabelValues(routeOf(path, known), strconv.Itoa(sw.code())).Observe(took.Seconds())
			}
			if m.log.Enabled(r.Context(), slog.LevelDebug) {
				m.log.Debug("request", "method", logring.Clip(method), "uri", logring.Clip(uri),
					"status", sw.code(), "remote", r.RemoteAddr, "took", took)
			}
		}()
		next.ServeHTTP(sw, r)
	})
}

// recovered answers 500, or cuts the connection when an answer has begun: half
// an answer must not look like one.
func (m *middleware) recovered(w *statusWriter, r *http.Request, p any) {
	if err, ok := p.(error); ok && errors.Is(err, http.ErrAbortHandler) {
		panic(http.ErrAbortHandler)
	}
	m.log.Error("HTTP request failed because of a bug in lookupd: please report it", "panic", fmt.Sprint(p), "uri", logring.Clip(r.RequestURI), "stack", string(debug.Stack()))
	if w.status != 0 {
		panic(http.ErrAbortHandler)
	}
	writeJSON(w, errInternal.status, map[string]string{"message": errInternal.message})
}

// Limits on requests. Only POST /v1/import needs a body.
const (
	maxHeader = 16 << 10 // line and headers
	maxURL    = 8 << 10
	maxBody   = 64 << 10
)

// limitRequest refuses long URLs and big bodies. Hardly a route reads a body, so
// it is read here and dropped, as nsqlookupd does before it answers.
func (m *middleware) limitRequest(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.RequestURI) > maxURL {
			m.refuse(w, r, errURLTooLong)
			return
		}
		if r.ContentLength > maxBody {
			m.refuse(w, r, errBodyTooBig)
			return
		}
		if r.ContentLength == 0 { // -1: nobody knows
			next.ServeHTTP(w, r)
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
		if !strings.HasPrefix(r.URL.Path, pprofPrefix) && r.URL.Path != importPath {
			if _, err := io.Copy(io.Discard, r.Body); errors.As(err, new(*http.MaxBytesError)) {
				m.refuse(w, r, errBodyTooBig)
				return
			} else if err != nil {
				m.refuse(w, r, errInvalidRequest)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// requireTLS refuses plain requests once there is a certificate.
//
// With a certificate the port speaks TLS. Plain HTTP is answered there as nsqd
// answers where it wants TLS: NSQ's own programs then come back by HTTPS. Health
// checks and metrics, which tell nothing of the registry, need no TLS. Nor do the channels of a
// topic: an nsqd that does not trust the certificate would create the topic without them, and
// they would miss messages. nsqds declare them to port 4160 in the clear anyway.
func (m *middleware) requireTLS(next http.Handler) http.Handler {
	if !m.https {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, ok := r.Context().Value(connKey{}).(*limitedConn).Conn.Conn.(*tlsOrPlain)
		if ok && c.secure.Load() != nil || slices.Contains([]string{"/ping", livezPath, readyzPath, metricsPath, channelsPath}, r.URL.Path) {
			next.ServeHTTP(w, r)
			return
		}
		m.metrics.refusedOne("tls_required") // no line in the log: NSQ's programs do so each time
		w.Header().Set("Connection", "close")
		if strings.HasPrefix(r.URL.Path, v1Prefix) {
			m.fail(w, r, fmt.Errorf("%w: this port speaks TLS", errTLSRequired))
			return
		}
		writeJSON(w, errTLSRequired.status, struct { // as nsqd answers
			Message   string `json:"message"`
			HTTPSPort int    `json:"https_port"`
		}{errTLSRequired.message, r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr).Port})
	})
}

// takeTime lets an answer take longer than limits.ReadTimeout: net/http reads on for the
// client's hang-up, and would take that time-out for it. nginx passes it on as it comes.
func takeTime(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // fails for tests' recorders only
	w.Header().Set("X-Accel-Buffering", "no")
}

// statusWriter notes the status of an answer.
type statusWriter struct {
	http.ResponseWriter
	status int  // 0 until the answer begins
	held   bool // the request waited for a change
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

// code is 200, which net/http sends, for a handler that wrote nothing.
func (w *statusWriter) code() int { return cmp.Or(w.status, http.StatusOK) }

// admin serves only callers that may do what an operator does, and logs each
// call once, when it is answered or cut off.
func (m *middleware) admin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		by := m.auth.AdminBy(r)
		if by == "" {
			m.refuse(w, r, errForbidden)
			return
		}
		takeTime(w)
		sw := &statusWriter{ResponseWriter: w}
		method, uri, whole := r.Method, r.RequestURI, false
		defer func() { // who cuts a snapshot off has most of it, and must not go unseen
			attrs := []slog.Attr{
				slog.String("method", method), slog.String("uri", logring.Clip(uri)), slog.String("allowed_by", by),
				slog.String("remote", r.RemoteAddr), slog.Int("status", sw.code()),
			}
			if index := w.Header()[headerIndex]; len(index) > 0 {
				attrs = append(attrs, slog.String("index", index[0]))
			}
			if !whole {
				attrs = append(attrs, slog.Bool("cut_off", true))
			}
			m.log.LogAttrs(r.Context(), slog.LevelInfo, "admin request", attrs...)
		}()
		next.ServeHTTP(sw, r)
		whole = true
	})
}

// withToken serves only callers with one of the tokens, if one is wanted, and admins.
func (m *middleware) withToken(allowed func(*http.Request) bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if allowed(r) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("WWW-Authenticate", `Bearer realm="lookupd"`)
		m.noteRefused(r, errUnauthorized)
		reason := "this needs a token"
		if _, brought := auth.BearerToken(r); brought {
			reason = "this token is not accepted"
		}
		m.fail(w, r, fmt.Errorf("%w: %s", errUnauthorized, reason))
	})
}

// brief are the routes that are also served in the reserve: what each takes has a bound.
var brief = []string{
	"/ping", livezPath, readyzPath, metricsPath, statusPath, "/v1/check", "/v1/autopilot",
	"/v1/config", "/v1/log-level", "/v1/logs", "/v1/peers", "/v1/leader/transfer",
}

// keepReserve refuses all others there.
func (m *middleware) keepReserve(known map[string]bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, ok := r.Context().Value(connKey{}).(*limitedConn)
		if ok && !c.KeepAlive() {
			w.Header().Set("Connection", "close")
		}
		if ok && c.Shortage != "" && !slices.Contains(brief, routeOf(r.URL.Path, known)) {
			m.metrics.refusedOne(string(c.Shortage))
			m.clientLog.Warn("HTTP request refused", "why", c.Shortage, "uri", logring.Clip(r.RequestURI), "remote", r.RemoteAddr)
			m.fail(w, r, fmt.Errorf("%w: no room for more connections", errOverloaded))
			return
		}
		next.ServeHTTP(w, r)
	})
}
