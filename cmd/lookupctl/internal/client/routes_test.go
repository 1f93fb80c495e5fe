package client

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func newTestClient(t *testing.T, handler http.HandlerFunc) *Client {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return &Client{Addresses: []string{server.URL}, Transport: &http.Transport{}, Timeout: testutil.Timeout}
}

// A deletion is conditional on the index of its listing. With that of a later page, it would delete a name of the first
// page that was used in between.
func TestListingHasAllPagesAndTheIndexOfTheFirst(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		page func(name, next string, index uint64) any
		list func(*Client) (string, error)
		want string
	}{
		"unused names": {
			page: func(name, next string, index uint64) any {
				return api.UnusedPage{Names: []api.UnusedName{{Name: api.Name{Topic: name}}}, Next: next, Index: index}
			},
			list: func(c *Client) (got string, _ error) {
				all, err := c.Unused(t.Context(), "p")
				for _, n := range all.Names {
					got += n.Topic + " "
				}
				return fmt.Sprint(got, "at ", all.Index), err
			},
			want: "p1 p2 p3 at 7",
		},
		"leftovers": {
			page: func(name, next string, index uint64) any {
				leftover := api.Leftover{LeftoverID: api.LeftoverID{Topic: name}}
				return api.LeftoversPage{Leftovers: []api.Leftover{leftover}, Next: next, Index: index}
			},
			list: func(c *Client) (got string, _ error) {
				all, err := c.Leftovers(t.Context(), "p")
				for _, l := range all.Leftovers {
					got += l.Topic + " "
				}
				return fmt.Sprint(got, "at ", all.Index), err
			},
			want: "p1 p2 p3 at 7",
		},
		"nsqds": {
			page: func(name, next string, _ uint64) any {
				return api.ProducersPage{Producers: []api.ProducerState{{ID: registry.ProducerID(name)}}, Next: next}
			},
			list: func(c *Client) (got string, _ error) {
				all, err := c.Producers(t.Context(), "p", "")
				for _, p := range all {
					got += string(p.ID) + " "
				}
				return got, err
			},
			want: "p1 p2 p3 ",
		},
	} {
		pages := map[string]any{"": tt.page("p1", "p1", 7), "p1": tt.page("p2", "p2", 8), "p2": tt.page("p3", "", 9)}
		serve := func(w http.ResponseWriter, r *http.Request) {
			if r.FormValue("prefix") != "p" {
				t.Errorf("%s: %s lacks the prefix", name, r.URL)
			}
			_ = json.NewEncoder(w).Encode(pages[r.FormValue("after")])
		}
		if got, err := tt.list(newTestClient(t, serve)); got != tt.want || err != nil {
			t.Errorf("%s: got %q and the error %v, want %q", name, got, err, tt.want)
		}

		failsLast := newTestClient(t, func(w http.ResponseWriter, r *http.Request) {
			if r.FormValue("after") == "p2" {
				w.WriteHeader(http.StatusInternalServerError)
				return
			}
			serve(w, r)
		})
		if got, err := tt.list(failsLast); err == nil {
			t.Errorf("%s: %q passes for the whole listing although the last page has failed", name, got)
		}
	}
}
