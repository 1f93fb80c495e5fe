package lab_test

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/lookupd/lookupd/test/lab"
)

func TestDialGetsNoResponseFromAListenerThatDropsPackets(t *testing.T) {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	listener, err := config.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if err := lab.DropPackets(listener.(*net.TCPListener)); err != nil {
		t.Fatal(err)
	}
	_, err = net.DialTimeout("tcp", listener.Addr().String(), 200*time.Millisecond)
	if dialErr, ok := errors.AsType[net.Error](err); !ok || !dialErr.Timeout() {
		t.Errorf("got %v, want a timeout", err)
	}
}
