// Package auth decides whether an HTTP request may read the registry, change it, or call admin routes.
package auth

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/memo"
	"github.com/lookupd/lookupd/internal/secrets"
)

// The web page exchanges an admin token or a lookup token for a session cookie with this name and lifetime.
const (
	CookieName     = "lookupd-admin"
	CookieLifetime = 12 * time.Hour
)

const tokenReloadInterval = time.Second

// Config holds the access rules. httpapi.Config documents the fields of the same name.
type Config struct {
	AdminCIDR                                       []netip.Prefix
	AdminHosts                                      []string
	AdminTokenFile, LookupTokenFile, WriteTokenFile string
	AcceptCookies                                   bool
	Now                                             func() time.Time
	Log                                             *logring.Throttle
}

// Authorizer applies the access rules. It is safe for concurrent use.
type Authorizer struct {
	cfg         Config
	read, write tokenFile
}

type tokenFile struct {
	path      string
	cache     memo.Value[[][]byte]
	lastValid [][]byte // Only the load function of cache may access lastValid.
}

// New returns an Authorizer. It reads the token files when they are first needed.
func New(cfg Config) *Authorizer {
	a := &Authorizer{cfg: cfg}
	a.read.path, a.write.path = cfg.LookupTokenFile, cmp.Or(cfg.WriteTokenFile, cfg.LookupTokenFile)
	return a
}

// MayRead reports whether the request may read the registry.
func (a *Authorizer) MayRead(r *http.Request) bool {
	return a.allows(&a.read, r) || a.hasCookie(r, a.lookupTokens)
}

// MayWrite reports whether the request may change the registry. The cookie of a lookup token is not enough, because the
// web page offers changes only to admins.
func (a *Authorizer) MayWrite(r *http.Request) bool { return a.allows(&a.write, r) }

func (a *Authorizer) allows(file *tokenFile, r *http.Request) bool {
	token, ok := BearerToken(r)
	return file.path == "" || ok && containsToken(a.tokens(file), token) || a.AdminBy(r) != ""
}

// tokens returns the tokens in file. If the file becomes unusable, the previous tokens stay valid, so that a mistake
// neither opens the API nor locks consumers out.
func (a *Authorizer) tokens(file *tokenFile) [][]byte {
	tokens, _ := file.cache.Get(a.cfg.Now, tokenReloadInterval, func() ([][]byte, error) {
		if tokens, err := secrets.ReadTokens(file.path, secrets.MaxTokens); err == nil {
			file.lastValid = tokens
		} else {
			a.cfg.Log.Warn("cannot read the tokens, keeping the current ones", "file", file.path, "err", err)
		}
		return file.lastValid, nil
	})
	return tokens
}

// AdminBy returns what gives the request admin access: "token", "cookie" or "network". It returns "" if nothing does.
func (a *Authorizer) AdminBy(r *http.Request) string {
	switch token, ok := BearerToken(r); {
	case ok && containsToken(a.adminTokens(), token):
		return "token"
	case a.hasCookie(r, a.adminTokens):
		return "cookie"
	case a.isFromAdminNetwork(r):
		return "network"
	}
	return ""
}

// adminTokens reads the file on every call, so that a revocation takes effect at once. An unusable file has no tokens.
func (a *Authorizer) adminTokens() [][]byte {
	if a.cfg.AdminTokenFile == "" {
		return nil
	}
	tokens, err := secrets.ReadTokens(a.cfg.AdminTokenFile, secrets.MaxTokens)
	if err != nil {
		a.cfg.Log.Warn("cannot read the admin token", "err", err)
	}
	return tokens
}

func (a *Authorizer) lookupTokens() [][]byte {
	if a.read.path == "" {
		return nil
	}
	return a.tokens(&a.read)
}

// isFromAdminNetwork rejects proxied requests, because a local proxy would make all of its clients look local.
func (a *Authorizer) isFromAdminNetwork(r *http.Request) bool {
	hasHeader := func(name string) bool { return r.Header[name] != nil }
	if slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via"}, hasHeader) {
		return false
	}
	from, ok := RemoteIP(r.RemoteAddr)
	contains := func(network netip.Prefix) bool { return network.Contains(from) }
	return ok && slices.ContainsFunc(a.cfg.AdminCIDR, contains) && a.isOwnHost(r.Host)
}

// isOwnHost checks the Host header to prevent DNS rebinding, in which a web site points its own name at this peer.
func (a *Authorizer) isOwnHost(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(host, "["), "]"), ".")
	if _, err := netip.ParseAddr(host); err == nil || strings.EqualFold(host, "localhost") {
		return true
	}
	matches := func(own string) bool { return own != "" && strings.EqualFold(own, host) }
	return slices.ContainsFunc(a.cfg.AdminHosts, matches)
}

// SignIn returns the value of a session cookie if the request has an admin token or a lookup token. The cookie is
// signed with that token, so it grants no more than the token does, and revoking the token ends the session.
func (a *Authorizer) SignIn(r *http.Request) (cookie string, ok bool) {
	token, ok := BearerToken(r)
	if !ok || !containsToken(slices.Concat(a.adminTokens(), a.lookupTokens()), token) {
		return "", false
	}
	expiry := strconv.FormatInt(a.cfg.Now().Add(CookieLifetime).Unix(), 10)
	return expiry + "." + sign(token, expiry), true
}

// IsSignedIn reports whether the request has a valid session cookie.
func (a *Authorizer) IsSignedIn(r *http.Request) bool {
	return a.hasCookie(r, a.adminTokens) || a.hasCookie(r, a.lookupTokens)
}

// hasCookie reports whether the request has an unexpired cookie that is signed with one of the tokens. It loads them
// only if there is such a cookie to verify, because that may read a file.
func (a *Authorizer) hasCookie(r *http.Request, tokens func() [][]byte) bool {
	cookie, err := r.Cookie(CookieName)
	if err != nil || !a.cfg.AcceptCookies {
		return false
	}
	// SameSite is not enough, because browsers treat other ports of this host as the same site.
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" && site != "same-origin" && site != "none" {
		return false
	}
	expiry, signature, _ := strings.Cut(cookie.Value, ".")
	if unix, err := strconv.ParseInt(expiry, 10, 64); err != nil || a.cfg.Now().Unix() >= unix {
		return false
	}
	signed := func(token []byte) bool { return hmac.Equal([]byte(signature), []byte(sign(token, expiry))) }
	return slices.ContainsFunc(tokens(), signed)
}

func sign(token []byte, expiry string) string {
	mac := hmac.New(sha256.New, token)
	mac.Write([]byte("lookupd: signed in until " + expiry))
	return hex.EncodeToString(mac.Sum(nil))
}

// containsToken compares in constant time. It hashes the tokens first, so that timing does not reveal their length.
func containsToken(valid [][]byte, token []byte) bool {
	got, found := sha256.Sum256(token), 0
	for _, candidate := range valid {
		want := sha256.Sum256(candidate)
		found |= subtle.ConstantTimeCompare(want[:], got[:])
	}
	return found == 1
}

// BearerToken returns the token in the request's Authorization header.
func BearerToken(r *http.Request) (token []byte, ok bool) {
	scheme, value, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	return []byte(strings.TrimSpace(value)), ok && strings.EqualFold(scheme, "Bearer")
}

// RemoteIP returns the IP address in hostPort, without a zone and with IPv4-mapped addresses converted to IPv4.
func RemoteIP(hostPort string) (netip.Addr, bool) {
	address, err := netip.ParseAddrPort(hostPort)
	return address.Addr().Unmap().WithZone(""), err == nil
}
