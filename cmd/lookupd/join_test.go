package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// runDaemon starts a peer on loopback, and stops it when the test ends.
func runDaemon(t *testing.T, flags ...string) *daemon {
	t.Helper()
	d, err := startDaemon(t, loopbackOptions(t, t.TempDir()+"/data", flags...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// awaitJoinAdvice waits until the status of a new peer has advice on an address in its -join, and returns that advice.
func awaitJoinAdvice(t *testing.T, d *daemon, address string) (advice string) {
	t.Helper()
	testutil.Eventually(t, func() error {
		body, _ := get(t, "http://"+d.http.Addr().String()+"/v1/status")
		_, rest, found := strings.Cut(body, address+": ")
		if !found {
			return fmt.Errorf("the status does not mention %s: %s", address, body)
		}
		advice = rest[:strings.IndexAny(rest, `;"`)]
		return nil
	})
	return advice
}

func TestNewPeerNamesAWrongPortInJoin(t *testing.T) {
	t.Parallel()
	dir, authority := t.TempDir(), secretstest.NewAuthority(t)
	files := secretstest.Write(t, dir, authority.Issue(t), secretstest.PEM(authority))
	for name, secretFlags := range map[string][]string{
		"without secrets": nil,
		"with secrets": {
			"-peer-tls-cert=" + files.Certificate, "-peer-tls-key=" + files.Key,
			"-peer-tls-root-ca-file=" + files.Authorities,
			"-gossip-key-file=" + secretstest.WriteGossipKeys(t, dir, secretstest.GossipKey()),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			free, err := testutil.FreePorts(1) // The node does not expose its bound ports, so port 0 would not work.
			if err != nil {
				t.Fatal(err)
			}
			raft := supervisor.Address(free[0])
			member := runDaemon(t, append([]string{"-peer-address=" + raft}, secretFlags...)...)
			tcp, http := member.tcp.Addr().String(), member.http.Addr().String()
			join := "-join=" + strings.Join([]string{tcp, http, raft}, ",")
			joiner := runDaemon(t, append([]string{"-node-name=new", join}, secretFlags...)...)
			for port, address := range map[string]string{"TCP": tcp, "HTTP": http, "Raft": raft} {
				advice := awaitJoinAdvice(t, joiner, address)
				if !strings.Contains(advice, "-join needs the gossip port") || strings.Contains(advice, "key") {
					t.Errorf("%s port: %s", port, advice)
				}
			}
		})
	}
}
