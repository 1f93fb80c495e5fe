package tcpproto_test

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/tcpproto"
)

func TestWhichIdentifyIsThatOfNSQD(t *testing.T) {
	const nsqd = `{"broadcast_address":"n1","hostname":"n1","http_port":4151,"tcp_port":4150,"version":"1.3.0"}`
	with := func(old, changed string) string { return strings.Replace(nsqd, old, changed, 1) }
	seen := make(chan bool, 1)
	server := open(t, tcpproto.Config{Open: func(p registry.ProducerInfo, isNSQD bool) (tcpproto.Session, error) {
		seen <- isNSQD
		return (&sessions{}).Open(p, isNSQD)
	}})
	for body, want := range map[string]bool{
		nsqd:                          true,
		with("1.3.0", "1.0.0-compat"): true,
		with(`"version"`, `"topology_region":"","topology_zone":"a","version"`): true,
		with(`"hostname":"n1"`, `"hostname":"a\u0026b"`):                        true,

		with("1.3.0", "script"): false,
		with(":", ": "):         false,
		with(`"http_port":4151,"tcp_port":4150`, `"tcp_port":4150,"http_port":4151`): false,
		nsqd + "\n": false,
	} {
		c := dial(t, server)
		c.send("  V1" + identifyWith(body))
		if got, err := c.frame(); err != nil || !strings.HasPrefix(got, "{") {
			t.Fatalf("identify: %q, %v", got, err)
		}
		if got := <-seen; got != want {
			t.Errorf("%s: got %v", body, got)
		}
	}
}
