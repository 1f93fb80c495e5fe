package config

import (
	"strings"
	"testing"
)

func TestStandalonePeerListensOnLoopback(t *testing.T) {
	t.Parallel()
	cfg, err := Parse(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range []string{cfg.Node.PeerAddress, cfg.Node.PeerAdvertise} {
		if a != "127.0.0.1:4162" {
			t.Error(a)
		}
	}
	if cfg.Node.GossipAddress != "127.0.0.1:4163" {
		t.Error(cfg.Node.GossipAddress)
	}
}

func TestAdvertiseDefaultsToTheBroadcastAddress(t *testing.T) {
	t.Parallel()
	cfg, err := Parse([]string{
		"-bootstrap-expect=3", "-join=h1", "-insecure", "-broadcast-address=10.1.2.3", "-peer-address=:5000",
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Node.PeerAdvertise != "10.1.2.3:5000" || cfg.Node.GossipAdvertise != "10.1.2.3:4163" {
		t.Errorf("%s %s", cfg.Node.PeerAdvertise, cfg.Node.GossipAdvertise)
	}
}

func TestAdminTokenFileIsReadAtStart(t *testing.T) {
	t.Parallel()
	good := writeFile(t, "0123456789abcdef\n")
	if cfg, err := Parse([]string{"-admin-token-file", good}, nil); err != nil || len(cfg.Secrets.AdminTokens()) != 1 {
		t.Errorf("%v", err)
	}
	for _, bad := range []string{writeFile(t, "short"), good + ".nothing"} {
		if _, err := Parse([]string{"-admin-token-file", bad}, nil); err == nil ||
			!strings.Contains(err.Error(), "-admin-token-file (flag): ") {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

func TestCleanupDeadPeersRequiresBootstrapExpect(t *testing.T) {
	t.Parallel()
	if _, err := Parse([]string{"-cleanup-dead-peers", "-join=127.0.0.1"}, nil); err == nil ||
		!strings.Contains(err.Error(), "-bootstrap-expect") {
		t.Errorf("%v", err)
	}
	if _, err := Parse([]string{"-cleanup-dead-peers", "-bootstrap-expect=3", "-join=127.0.0.1", "-insecure"},
		nil); err != nil {
		t.Error(err)
	}
}

func TestNSQAdminURLLosesItsPassword(t *testing.T) {
	t.Parallel()
	cfg, err := Parse([]string{"-nsqadmin-url=http://admin:secret@host:4171"}, nil)
	if err != nil || cfg.HTTP.NSQAdminURL != "http://host:4171" || len(cfg.Warnings) != 1 {
		t.Errorf("%v %q %v", err, cfg.HTTP.NSQAdminURL, cfg.Warnings)
	}
}
