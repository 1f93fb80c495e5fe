package discovery

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestStatusErrorHasTheErrorCode(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ header, body, want string }{
		{"", `{"code":"TLS_REQUIRED","message":"use TLS"}`, "403 Forbidden: TLS_REQUIRED: use TLS"},
		{"", `{"code":"TLS_REQUIRED","message":"TLS_REQUIRED"}`, "403 Forbidden: TLS_REQUIRED"},
		{"", `{"message":"TLS_REQUIRED","https_port":4161}`, "403 Forbidden: TLS_REQUIRED"},
		{"NO_QUORUM", `{"message":"NO_QUORUM"}`, "403 Forbidden: NO_QUORUM"},
		{"NO_QUORUM", "", "403 Forbidden: NO_QUORUM"},
		{"", `{"code":403,"message":"denied by a proxy"}`, "403 Forbidden: denied by a proxy"},
		{"", "<html>", "403 Forbidden"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Lookupd-Error", test.header)
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, test.body)
		}))
		defer server.Close()
		addresses, err := parseAddresses([]string{server.URL}, Options{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = openStream(context.Background(), addresses[0].byName, "orders", openTimeout)
		if err == nil || err.Error() != test.want {
			t.Errorf("%s: got %v, want %s", test.body, err, test.want)
		}
	}
}
