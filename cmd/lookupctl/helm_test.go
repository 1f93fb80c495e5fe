package main

import (
	"net"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

func TestHelmRollbackCheck(t *testing.T) {
	running, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	stopped := testutil.FreeAddress(t)
	const noSuchHost = "no..such.host:4161" // The resolver rejects this name without a query.

	for _, test := range []struct {
		addresses []string
		code      int
		message   string
	}{
		{nil, exitOK, ""},
		{[]string{stopped, noSuchHost}, exitOK, ""},
		{[]string{noSuchHost, running.Addr().String()}, exitFailed, running.Addr().String() + " is running"},
		{[]string{"--timeout=1ns", stopped}, exitFailed, "may be running"},
	} {
		code, _, stderr := call(t, nil, append([]string{"helm-rollback-check"}, test.addresses...)...)
		if code != test.code || !strings.Contains(stderr, test.message) {
			t.Errorf("%v: exit code %d and %q, want %d and %q", test.addresses, code, stderr, test.code, test.message)
		}
	}
}
