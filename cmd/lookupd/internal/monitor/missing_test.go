package monitor

import (
	"testing"

	"github.com/lookupd/lookupd/registry"
)

func TestProbeAddressIgnoresRemoteBroadcastAddress(t *testing.T) {
	t.Parallel()
	for remote, want := range map[string]string{
		"10.0.0.5:41000":          "10.0.0.5:4151",
		"[::ffff:10.0.0.5]:41000": "10.0.0.5:4151",
		"[2001:db8::5]:41000":     "[2001:db8::5]:4151",
		"127.0.0.1:41000":         "victim.example:4151",
	} {
		p := registry.ProducerInfo{
			RemoteAddress: remote, BroadcastAddress: "victim.example", TCPPort: 4150, HTTPPort: 4151,
		}
		if got := probeAddress(p); got != want {
			t.Errorf("one that came from %s is asked at %s, want %s", remote, got, want)
		}
	}
}
