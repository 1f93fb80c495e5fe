package nsqapi_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/nsqapi"
)

func TestListNames(t *testing.T) {
	const stats = `{"topics":[{"topic_name":"t","channels":[{"channel_name":"c"}]},{"topic_name":"u"}]}`
	names := map[string][]string{"t": {"c"}, "u": {}}
	respond := func(status int, body string) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		})
	}
	address := func(s *httptest.Server) netip.AddrPort {
		t.Cleanup(s.Close)
		return netip.MustParseAddrPort(s.Listener.Addr().String())
	}
	plain := address(httptest.NewServer(respond(200, stats)))
	secure := address(httptest.NewTLSServer(respond(200, stats)))
	for name, test := range map[string]struct {
		handler http.Handler
		want    map[string][]string // nil means an error
	}{
		"plain":        {respond(200, stats), names},
		"TLS required": {respond(403, fmt.Sprintf(`{"https_port":%d}`, secure.Port())), names},
		"redirect":     {http.RedirectHandler("http://"+plain.String(), http.StatusFound), nil},
		"error":        {respond(500, stats), nil},
		"not JSON":     {respond(200, "OK"), nil},
		"too large":    {respond(200, strings.Repeat(" ", 24<<20)+stats), nil},
	} {
		got, err := nsqapi.New(nil).ListNames(t.Context(), address(httptest.NewServer(test.handler)))
		if !reflect.DeepEqual(got, test.want) || (err != nil) != (test.want == nil) {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, test.want)
		}
	}
}
