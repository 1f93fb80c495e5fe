package main

import (
	"net/http"
	"testing"

	"github.com/lookupd/lookupd/cmd/internal/localpeer"
)

func TestEachStartRecordsItsHTTPAddress(t *testing.T) {
	path := t.TempDir() + "/data"
	for _, listen := range []string{"127.0.0.1:0", "0.0.0.0:0"} {
		d, err := startDaemon(t, loopbackOptions(t, path, "-http-address="+listen, "-stop-timeout=30s"))
		if err != nil {
			t.Fatal(err)
		}
		address, err := localpeer.LoadAddress(path)
		if err != nil || !address.Addr().IsLoopback() || int(address.Port()) != d.httpPort() {
			t.Errorf("%s: recorded %v, %v; the port is %d", listen, address, err, d.httpPort())
		} else if body, status := get(t, "http://"+address.String()+"/ping"); status != http.StatusOK {
			t.Errorf("%s: %d %s", listen, status, body)
		}
		if err := d.stop(); err != nil {
			t.Fatal(err)
		}
	}
}
