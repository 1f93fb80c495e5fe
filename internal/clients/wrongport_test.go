package clients_test

import (
	"io"
	"net"
	"testing"
	"testing/iotest"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
)

func TestSniffPassesOtherTrafficUnchanged(t *testing.T) {
	for _, sent := range []string{"x", "GET /ping HTTP/1.1\r\nHost: lookupd\r\n\r\n", "  V1IDENTIFY\n"} {
		for _, reader := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.HalfReader} {
			client, server := net.Pipe()
			go func() {
				_, _ = io.WriteString(client, sent)
				_ = client.Close()
			}()
			r := clients.NewRecorder()
			got, err := io.ReadAll(reader(clients.Sniff(server, func(start []byte) error {
				return r.CheckPort(api.ClientNSQD, server.RemoteAddr(), start)
			})))
			if string(got) != sent || err != nil || r.Refusing() {
				t.Errorf("sent %q, read %q and %v; refused: %v", sent, got, err, r.Refusing())
			}
		}
	}
}
