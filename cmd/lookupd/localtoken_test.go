package main

import (
	"net"
	"net/http"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/localtoken"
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
