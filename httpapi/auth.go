package httpapi

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/logring"
)

const tokensAge = time.Second

// isOneOf compares hashes, which have one length, and all of them: the time it
// takes must not tell which was nearly right.
func isOneOf(token []byte, all [][]byte) bool {
	got, same := sha256.Sum256(token), 0
	for _, good := range all {
		want := sha256.Sum256(good)
		same |= subtle.ConstantTimeCompare(want[:], got[:])
	}
	return same == 1
}

// bearer returns the token that a request brings.
func bearer(r *http.Request) (token []byte, ok bool) {
	scheme, presented, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	return []byte(strings.TrimSpace(presented)), ok && strings.EqualFold(scheme, "Bearer")
}

// admin serves only callers that may do what an operator does, and logs each
// call once, when it is answered or cut off.
func (s *Server) admin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		by := s.adminBy(r)
		if by == "" {
			s.refuse(w, r, errForbidden)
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
			s.cfg.Logger.LogAttrs(r.Context(), slog.LevelInfo, "admin request", attrs...)
		}()
		next.ServeHTTP(sw, r)
		whole = true
	})
}

// adminBy says by what right a caller is an operator: "token", "cookie" if the
// page has exchanged the token for one, or "network" if
// it comes from AdminCIDR and speaks to this peer by a name of its own. Without
// that test a web page could have its own name resolve to a loopback address
// (DNS rebinding); it cannot know the token. Nor may a proxy on this host lend
// its address to its clients. "" is no right.
func (s *Server) adminBy(r *http.Request) string {
	if s.hasToken(r) {
		return "token"
	}
	if s.hasCookie(r) {
		return "cookie"
	}
	from, ok := remoteIP(r.RemoteAddr)
	within := func(p netip.Prefix) bool { return p.Contains(from) }
	sentByProxy := func(header string) bool { return r.Header[header] != nil }
	proxied := slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via"}, sentByProxy)
	if ok && !proxied && slices.ContainsFunc(s.cfg.AdminCIDR, within) && s.ownHost(r.Host) {
		return "network"
	}
	return ""
}

// hasToken reads the file at each call that brings a token, so that a new one
// counts at once. A file that cannot be read any more lets nobody in.
func (s *Server) hasToken(r *http.Request) bool {
	presented, ok := bearer(r)
	if s.cfg.AdminTokenFile == "" || !ok {
		return false
	}
	token, ok := s.adminToken()
	return ok && isOneOf(presented, [][]byte{token})
}

func (s *Server) adminToken() (token []byte, ok bool) {
	tokens, err := ReadTokens(s.cfg.AdminTokenFile, 1)
	if err != nil {
		s.bad.Warn("cannot read the admin token", "err", err)
		return nil, false
	}
	return tokens[0], true
}

func (s *Server) ownHost(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(host, "["), "]"), ".")
	if _, err := netip.ParseAddr(host); err == nil || strings.EqualFold(host, "localhost") {
		return true
	}
	return slices.ContainsFunc(s.cfg.AdminHosts, func(own string) bool { return own != "" && strings.EqualFold(own, host) })
}

// tokens are those in a file, which is read again when it changes.
type tokens struct {
	path string // "" if none is wanted
	mu   sync.Mutex
	read time.Time // when the file was read last; zero before
	all  [][]byte
}

// withToken serves only callers with one of the tokens, if one is wanted, and admins.
func (s *Server) withToken(tokens *tokens, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.mayUse(tokens, r) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("WWW-Authenticate", `Bearer realm="lookupd"`)
		s.noteRefused(r, errUnauthorized)
		reason := "this needs a token"
		if _, brought := bearer(r); brought {
			reason = "this token is not accepted"
		}
		s.fail(w, r, fmt.Errorf("%w: %s", errUnauthorized, reason))
	})
}

// mayUse reports whether a request needs none of the tokens, or brings one.
func (s *Server) mayUse(tokens *tokens, r *http.Request) bool {
	token, brought := bearer(r)
	return tokens.path == "" || brought && isOneOf(token, s.current(tokens)) || s.adminBy(r) != ""
}

// current reads the file again when it is time. After an error those from
// before count: to lose a file must open nothing, and cut no consumer off.
func (s *Server) current(t *tokens) [][]byte {
	now := s.cfg.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.read.IsZero() || now.Sub(t.read) > tokensAge {
		t.read = now
		if all, err := ReadTokens(t.path, MostLookupTokens); err == nil {
			t.all = all
		} else {
			s.bad.Warn("cannot read the tokens, keeping the current ones", "file", t.path, "err", err)
		}
	}
	return t.all
}
