package nsqapi_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lookupd/lookupd/internal/nsqapi"
)

func TestEnvelopeOfOldVersionsIsAvoidedOrRejected(t *testing.T) {
	t.Parallel()
	for _, negotiates := range []bool{true, false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body := `{"topics":["t"],"channels":null,"producers":null}`
			if !negotiates || r.Header.Get("Accept") != "application/vnd.nsq; version=1.0" {
				body = `{"status_code":200,"status_txt":"OK","data":` + body + `}`
			}
			_, _ = io.WriteString(w, body)
		}))
		t.Cleanup(server.Close)
		c := nsqapi.New(nil)
		_, topicsErr := c.Topics(t.Context(), server.URL)
		_, nodesErr := c.Nodes(t.Context(), server.URL)
		_, _, lookupErr := c.Lookup(t.Context(), server.URL, "t")
		for _, err := range []error{topicsErr, nodesErr, lookupErr} {
			if (err == nil) != negotiates {
				t.Errorf("server negotiates: %v, error: %v", negotiates, err)
			}
		}
	}
}
