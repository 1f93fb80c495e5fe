package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
)

// Both addresses of a name accept connections, and the first peer responds with 503. A command about one peer must
// report that, instead of turning to the other peer.
func TestOnlyClusterCommandsTryEachAddressOfName(t *testing.T) {
	t.Parallel()
	status := func(e *env) *cobra.Command { return newStatus(e, "status") }
	for name, test := range map[string]struct {
		command   func(*env) *cobra.Command
		args      []string
		failsOver bool
	}{
		"status":         {command: status, failsOver: true},
		"version":        {command: newVersion, failsOver: true},
		"status --local": {command: status, args: []string{"--local"}},
		"check --local":  {command: newCheck, args: []string{"--local"}},
		"logs":           {command: func(e *env) *cobra.Command { return newLogs(e, "logs") }},
		"log-level":      {command: newLogLevel},
		"log-level info": {command: newLogLevel, args: []string{"info"}},
		"debug":          {command: newDebug, args: []string{filepath.Join(t.TempDir(), "bundle")}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusServiceUnavailable)
			}))
			defer first.Close()
			second := newFakePeer(t, nil)
			dial := func(ctx context.Context, network, address string) (net.Conn, error) {
				if strings.HasPrefix(address, "192.0.2.2:") {
					return new(net.Dialer).DialContext(ctx, network, second.address)
				}
				return new(net.Dialer).DialContext(ctx, network, first.Listener.Addr().String())
			}
			lookup := func(context.Context, string) ([]netip.Addr, error) {
				return []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")}, nil
			}
			cmd := test.command(&env{
				out: &output.Printer{Streams: output.Streams{Out: io.Discard, Err: io.Discard}},
				lookupd: &client.Client{
					Addresses: []string{"lookupd.test"}, Timeout: time.Minute,
					Transport: &http.Transport{DialContext: dial}, DNS: client.NewDNS(lookup),
				},
			})
			cmd.SilenceErrors, cmd.SilenceUsage = true, true
			cmd.SetArgs(append([]string{}, test.args...))
			if err := cmd.ExecuteContext(t.Context()); err == nil {
				t.Error("the command succeeded, although both peers fail")
			}
			second.mu.Lock()
			defer second.mu.Unlock()
			if failedOver := len(second.asked) > 0; failedOver != test.failsOver {
				t.Errorf("the second peer got %q", second.asked)
			}
		})
	}
}

func TestWriteWaitsForADeadAddressOnlyOnce(t *testing.T) {
	t.Parallel()
	const dead, alive = "192.0.2.1", "192.0.2.2"
	for name, test := range map[string]struct {
		addresses []string
		hasQuorum bool
	}{
		"two addresses":      {[]string{dead, alive}, true},
		"one name with both": {[]string{"lookupd.test"}, true},
		"no quorum":          {[]string{dead, alive}, false},
		"only the dead one":  {[]string{dead}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set(api.HeaderIndex, "1")
				if r.Method == http.MethodPost && !test.hasQuorum {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
			}))
			defer peer.Close()
			var waits atomic.Int32
			dial := func(ctx context.Context, network, address string) (net.Conn, error) {
				if strings.HasPrefix(address, dead+":") {
					waits.Add(1)
					<-t.Context().Done()
					return nil, t.Context().Err()
				}
				return new(net.Dialer).DialContext(ctx, network, peer.Listener.Addr().String())
			}
			lookup := func(context.Context, string) ([]netip.Addr, error) {
				return []netip.Addr{netip.MustParseAddr(dead), netip.MustParseAddr(alive)}, nil
			}
			e := &env{
				out: &output.Printer{Streams: output.Streams{Out: io.Discard, Err: io.Discard}},
				lookupd: &client.Client{
					Addresses: test.addresses, Timeout: 4 * time.Second,
					Transport: &http.Transport{DialContext: dial}, DNS: client.NewDNS(lookup),
				},
			}
			err := createChannels(t.Context(), e, "orders", []string{"archive", "billing"}, true)
			if (err == nil) != test.hasQuorum || waits.Load() != 1 {
				t.Errorf("got %v after %d waits", err, waits.Load())
			}
		})
	}
}

func TestWaitThatEndsDuringALookupBlamesDNS(t *testing.T) {
	t.Parallel()
	hang := func(context.Context, string) ([]netip.Addr, error) {
		<-t.Context().Done()
		return nil, t.Context().Err()
	}
	e := &env{timeout: time.Second, lookupd: &client.Client{
		Addresses: []string{"lookupd.test"}, Timeout: time.Second,
		Transport: &http.Transport{}, DNS: client.NewDNS(hang),
	}}
	if err := waitForVoters(t.Context(), e, 3); err == nil || !strings.Contains(err.Error(), "DNS is slow") {
		t.Errorf("got %v", err)
	}
}
