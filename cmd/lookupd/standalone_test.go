package main

import (
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestStandalonePeerGivesUpOnlyDefaultPorts(t *testing.T) {
	listener, err := net.Listen("tcp", testutil.FreeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	busy := listener.Addr().String()
	for _, port := range []string{"peer", "gossip"} {
		for flag, starts := range map[string]bool{
			"-log-level=info": true, "-bootstrap-expect=1": false, "-join=" + busy: false,
			"-" + port + "-address=" + busy: false, "-" + port + "-advertise-address=" + busy: false,
		} {
			cfg, err := config.Parse([]string{
				"-data-path=" + t.TempDir() + "/data", "-tcp-address=127.0.0.1:0", "-http-address=127.0.0.1:0",
				"-insecure", flag,
			}, nil)
			if err != nil {
				t.Fatal(err)
			}
			// These stand in for the default ports, which a test does not own.
			cfg.Node.PeerAddress, cfg.Node.GossipAddress = busy, testutil.FreeAddress(t)
			if port == "gossip" {
				cfg.Node.PeerAddress, cfg.Node.GossipAddress = cfg.Node.GossipAddress, busy
			}
			d, err := startDaemon(t, cfg)
			if starts != (err == nil) || err != nil && !strings.Contains(err.Error(), "-"+port+"-address") {
				t.Errorf("with %s and a busy %s port: %v", flag, port, err)
			}
			if err == nil {
				testutil.Eventually(t, d.node.Serving)
				if err := d.stop(); err != nil {
					t.Error(err)
				}
			}
		}
	}
}

func TestStandalonePeerMayServeClientsAtTheDefaultPeerPorts(t *testing.T) {
	cfg, err := config.Parse([]string{"-tcp-address=:4162", "-http-address=:4163"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Node.PeerAddress != "127.0.0.1:0" || cfg.Node.GossipAddress != "127.0.0.1:0" {
		t.Errorf("peers use %s and %s", cfg.Node.PeerAddress, cfg.Node.GossipAddress)
	}
}

func TestStandalonePeerNeedsBothSecretsOrInsecureToAdmitOthers(t *testing.T) {
	dir, authority := t.TempDir(), secretstest.NewAuthority(t)
	files := secretstest.Write(t, dir, authority.Issue(t), secretstest.PEM(authority))
	key := []string{"-gossip-key-file=" + secretstest.WriteGossipKeys(t, dir, secretstest.GossipKey())}
	certificates := []string{
		"-peer-tls-cert=" + files.Certificate, "-peer-tls-key=" + files.Key,
		"-peer-tls-root-ca-file=" + files.Authorities,
	}
	for name, c := range map[string]struct {
		flags  []string
		admits bool
	}{
		"no flag":           {},
		"only a gossip key": {flags: key},
		"only certificates": {flags: certificates},
		"both secrets":      {flags: slices.Concat(key, certificates), admits: true},
		"-insecure":         {flags: []string{"-insecure"}, admits: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first := startOutagePeer(t, t.TempDir()+"/data", c.flags...)
			join := []string{"-node-name=second", "-join=" + first.node.GossipAddr()}
			second := startOutagePeer(t, t.TempDir()+"/data", slices.Concat(c.flags, join)...)
			if c.admits {
				testutil.Eventually(t, second.node.Ready)
				return
			}
			advice := awaitJoinAdvice(t, second.daemon, first.node.GossipAddr())
			if !strings.Contains(advice, "accepts no others") {
				t.Errorf("the second peer says: %s", advice)
			}
		})
	}
}
