package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/logging"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/secretfiles"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/localtoken"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/testutil"
)

func statusWithToken(t *testing.T, address net.Addr, token string) int {
	t.Helper()
	request, err := http.NewRequest(http.MethodGet, "http://"+address.String()+api.PathConfig, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	return response.StatusCode
}

func TestOnlyTheTokenOfThisStartMakesLoopbackAnAdmin(t *testing.T) {
	path, outdated := t.TempDir()+"/data", ""
	secondListener := "-network-http-address=host=" + testutil.FreeAddress(t)
	for range 2 {
		d, err := startDaemon(t, loopbackOptions(t, path, secondListener, "-stop-timeout=30s"))
		if err != nil {
			t.Fatal(err)
		}
		addresses := d.http.Addrs()
		if len(addresses) != 2 {
			t.Errorf("got the listeners %v, want two", addresses)
		}
		var grant localtoken.Grant
		for _, address := range addresses {
			if grant, err = localtoken.Fetch(t.Context(), address.(*net.TCPAddr).AddrPort()); err != nil {
				t.Errorf("%s: %v", address, err)
			}
			if status := statusWithToken(t, address, grant.Token); status != http.StatusOK {
				t.Errorf("%s: got %d with its token", address, status)
			}
			if status := statusWithToken(t, address, outdated); status != http.StatusForbidden {
				t.Errorf("%s: got %d with the token %q", address, status, outdated)
			}
		}
		outdated = grant.Token
		if err := d.stop(); err != nil {
			t.Fatal(err)
		}
		if grant, _ := localtoken.Fetch(t.Context(), addresses[0].(*net.TCPAddr).AddrPort()); grant.Token == outdated {
			t.Error("the stopped peer still offers its token")
		}
	}
}

func TestCheckReportsAMissingLocalTokenAndADoubtfulLine(t *testing.T) {
	tokens := t.TempDir() + "/tokens"
	secretstest.Replace(t, tokens, []byte("# quoted\n'0123456789abcdef'\n"))
	cfg := loopbackOptions(t, t.TempDir()+"/data", "-lookup-token-file="+tokens, "-stop-timeout=30s")
	if cfg.Warnings[secretfiles.DoubtfulLinesWarning] == nil {
		t.Errorf("the warnings of the start and of -check-config are %v", cfg.Warnings)
	}
	d := newHostDaemon(t, cfg, logging.New(io.Discard, cfg))
	d.env.offerToken = func(netip.AddrPort, localtoken.Grant) (func(), error) {
		return nil, os.NewSyscallError("socket", syscall.EAFNOSUPPORT)
	}
	if err := d.start(); err != nil {
		t.Fatal(err)
	}
	testutil.Eventually(t, func() error {
		body, _ := get(t, "http://"+d.http.Addr().String()+api.PathCheck)
		for _, want := range []string{"offers no local token: socket: address", "line 2 in -lookup-token-file"} {
			if !strings.Contains(body, want) {
				return fmt.Errorf("no %q in %s", want, body)
			}
		}
		return nil
	})
	if err := d.stop(); err != nil {
		t.Error(err)
	}
}
