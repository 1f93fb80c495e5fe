package httpapi

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"time"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
)

const (
	uiPrefix = "/ui/" // The prefix must match the name of the embedded directory.
	uiPolicy = "default-src 'self'; frame-ancestors 'none'"
)

//go:embed ui
var uiFiles embed.FS

// page serves the web page and its sign-in session. The page gets its data from the same routes as lookupctl.
type page struct {
	*responder
	auth              *auth.Authorizer
	https, takesToken bool
	nsqadminURL       string
}

// pageFiles serves the embedded files.
func pageFiles() handler {
	hash := sha256.New()
	names, _ := fs.Glob(uiFiles, "ui/*") // The pattern is valid.
	for _, name := range names {
		text, _ := uiFiles.ReadFile(name) // Reading an embedded file cannot fail.
		hash.Write(text)
	}
	tag, server := fmt.Sprintf("%q", hex.EncodeToString(hash.Sum(nil)[:8])), http.FileServerFS(uiFiles)
	return func(w http.ResponseWriter, r *request) {
		w.Header().Set("Content-Security-Policy", uiPolicy)
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-cache") // Browsers must revalidate, because an upgrade changes the files.
		w.Header().Set("ETag", tag)
		server.ServeHTTP(w, r.Request)
	}
}

// showSession tells the page what its user may do.
func (p *page) showSession(w http.ResponseWriter, r *request, _ url.Values) error {
	w.Header().Set("Cache-Control", "no-store")
	writeDocument(w, struct {
		AdminBy     string `json:"admin_by"`
		MayRead     bool   `json:"may_read"`
		SignedIn    bool   `json:"signed_in"`
		TakesToken  bool   `json:"takes_token"`
		NSQAdminURL string `json:"nsqadmin_url"`
	}{p.auth.AdminBy(r.Request), p.auth.MayRead(r.Request), p.auth.IsSignedIn(r.Request), p.takesToken, p.nsqadminURL})
	return nil
}

// signIn exchanges the admin token or lookup token in the Authorization header for a session cookie.
func (p *page) signIn(w http.ResponseWriter, r *request, _ url.Values) error {
	cookie, ok := p.auth.SignIn(r.Request)
	if !ok {
		p.logRefusal(r, errWrongToken)
		return fmt.Errorf("%w: this token is not accepted", errWrongToken)
	}
	if p.auth.AdminBy(r.Request) == "token" { // As on every other route, the use of a lookup token is not logged.
		p.log.Info("admin signed in to the web page", "remote", r.RemoteAddr)
	}
	p.setCookie(w, cookie, auth.CookieLifetime)
	return nil
}

func (p *page) signOut(w http.ResponseWriter, _ *request, _ url.Values) error {
	p.setCookie(w, "", -time.Second)
	return nil
}

func (p *page) setCookie(w http.ResponseWriter, value string, age time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: auth.CookieName, Value: value, Path: "/", MaxAge: int(age.Seconds()),
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: p.https,
	})
	w.WriteHeader(http.StatusNoContent)
}
