package auth_test

import (
	"log/slog"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
)

func TestAdminTokensRotateWithoutALockout(t *testing.T) {
	const oldToken, newToken = "old-0123456789abcdef", "new-0123456789abcdef"
	path := filepath.Join(t.TempDir(), "tokens")
	secretstest.Replace(t, path, []byte(oldToken+"\n"+newToken+"\n"))
	a := auth.New(auth.Config{
		AdminTokenFile: path, AcceptCookies: true, Now: time.Now,
		Log: logring.NewThrottle(slog.New(slog.DiscardHandler)),
	})
	request := func(header, value string) *http.Request { return &http.Request{Header: http.Header{header: {value}}} }
	var requests []*http.Request
	for _, token := range []string{oldToken, newToken} {
		withToken := request("Authorization", "Bearer "+token)
		cookie, _ := a.SignIn(withToken)
		requests = append(requests, withToken, request("Cookie", auth.CookieName+"="+cookie))
	}
	wantAccess := func(want ...string) {
		t.Helper()
		for i, r := range requests {
			if got := a.AdminBy(r); got != want[i] {
				t.Errorf("%v: admin by %q, want %q", r.Header, got, want[i])
			}
		}
	}
	wantAccess("token", "cookie", "token", "cookie")
	secretstest.Replace(t, path, []byte(newToken))
	wantAccess("", "", "token", "cookie")
}
