package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/logging"
	"github.com/lookupd/lookupd/internal/localtoken"
	"github.com/lookupd/lookupd/internal/testutil"
)

// errorHook is a log handler that calls onError for each error, in the goroutine that logs it.
type errorHook struct {
	slog.Handler
	onError func()
}

func (h errorHook) Handle(_ context.Context, record slog.Record) error {
	if record.Level == slog.LevelError {
		h.onError()
	}
	return nil
}

func TestPeerIsNotReadyBeforeItListensForNSQDs(t *testing.T) {
	t.Parallel()
	address := testutil.FreeAddress(t)
	wantReadiness := func(want int) {
		t.Helper()
		for _, url := range []string{"http://" + address + "/readyz", "http://" + address + "/readyz?exclude=quorum"} {
			testutil.Eventually(t, func() error {
				if body, _ := get(t, url); !strings.Contains(body, "[+]caught up ok") {
					return errors.New(body)
				}
				return nil
			})
			if body, status := get(t, url); status != want {
				t.Errorf("%s returned %d, want %d:\n%s", url, status, want, body)
			}
		}
	}
	// If the socket of its local token is taken, the peer logs an error between opening its HTTP and its TCP port.
	taken, err := localtoken.Listen(netip.MustParseAddrPort(address), localtoken.Grant{})
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	cfg := loopbackOptions(t, t.TempDir()+"/data", "-http-address="+address)
	log, checked := logging.New(io.Discard, cfg), false
	log.Logger = slog.New(errorHook{log.Handler(), func() {
		wantReadiness(http.StatusServiceUnavailable)
		checked = true
	}})

	d := newHostDaemon(t, cfg, log)
	if err := d.start(); err != nil {
		t.Fatal(err)
	}
	if !checked {
		t.Error("the start logged no error, so readiness was not checked during it")
	}
	wantReadiness(http.StatusOK)
	if err := d.stop(); err != nil {
		t.Error(err)
	}
}
