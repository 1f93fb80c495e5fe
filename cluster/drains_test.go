package cluster_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// TestDrainsBesideNSQDsThatHang: lookups leave an empty nsqd out after two looks, although twelve
// others give no answer for 5 s each: one after the other, they would take a minute.
func TestDrainsBesideNSQDsThatHang(t *testing.T) {
	t.Parallel()
	p := startCluster(t, 1)[0]
	over := make(chan struct{})
	add := func(name string, answer http.HandlerFunc) registry.ProducerID {
		server := httptest.NewServer(answer)
		t.Cleanup(server.Close)
		info := registry.ProducerInfo{BroadcastAddress: "127.0.0.1", Hostname: name, TCPPort: server.Listener.Addr().(*net.TCPAddr).Port}
		info.HTTPPort = info.TCPPort
		p.propose(registry.OpenSession{Session: registry.SessionID{Node: p.ID(), Epoch: p.Epoch(), Seq: uint64(info.TCPPort)}, Producer: info})
		return info.ID()
	}
	empty := add("empty", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/stats" {
			_, _ = io.WriteString(w, "{}")
		} else {
			_, _ = io.WriteString(w, "/nsqd.(*NSQD).")
		}
	})
	drains := []registry.Command{registry.SetDrain{Producer: empty, On: true}}
	for i := range 12 {
		drains = append(drains, registry.SetDrain{Producer: add(fmt.Sprint("hangs", i), func(http.ResponseWriter, *http.Request) { <-over }), On: true})
	}
	t.Cleanup(func() { close(over) }) // before the servers close
	testutil.Eventually(t, func() error {
		_, _, err := p.Propose(t.Context(), drains...)
		return err
	})
	testutil.Eventually(t, func() error {
		left := true
		if err := p.View(func(v *store.View) error {
			left = len(v.Drains()) == len(drains)
			return nil
		}); err != nil {
			return err
		}
		if left {
			return errors.New("it is not")
		}
		return nil
	})
}
