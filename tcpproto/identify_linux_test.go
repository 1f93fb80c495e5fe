package tcpproto_test

import (
	"testing"

	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/tcpproto"
)

type watchingSession struct {
	fakeSession
	sockets chan func() tcp.State
}

func (s watchingSession) WatchSocket(state func() tcp.State) { s.sockets <- state }

func TestSessionSeesItsClientLeaveDuringACommand(t *testing.T) {
	t.Parallel()
	blocking := &sessions{change: func(...string) error { <-t.Context().Done(); return nil }}
	s := watchingSession{fakeSession{blocking}, make(chan func() tcp.State, 1)}
	cfg := tcpproto.Config{Open: func(registry.ProducerInfo, bool) (tcpproto.Session, error) { return s, nil }}
	c := identified(t, open(t, cfg))
	if len(s.sockets) == 0 {
		t.Fatal("the session was not given its socket")
	}
	state := <-s.sockets
	if state().Closed {
		t.Error("the socket counts as closed while its client is connected")
	}
	c.send("REGISTER t\n")
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the socket counts as closed", func() bool { return state().Closed })
}
