package migrate

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/lookupd/lookupd/internal/nsqapi"
)

type workingLinks struct{}

func (workingLinks) check(context.Context, []string) error { return nil }

func TestSwitchLeavesAListThatChangedAfterThePlan(t *testing.T) {
	t.Parallel()
	var list atomic.Value
	list.Store(`["old:4160"]`)
	nsqd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Error("the list was replaced")
		}
		_, _ = io.WriteString(w, list.Load().(string))
	}))
	defer nsqd.Close()
	target := &Target{Address: nsqd.Listener.Addr().String(), Setting: nsqapi.NSQDLookupds, Want: []string{"new:4160"}}
	s := newSwitch(t.Context(), nsqapi.New(nil), []*Target{target}, true, workingLinks{})
	if target.Err != nil {
		t.Fatal(target.Err)
	}
	list.Store(`["old:4160","other:4160"]`)
	if err := s.Apply(t.Context()); err != nil || target.Err == nil {
		t.Errorf("got %v, and %v for the nsqd", err, target.Err)
	}
}
