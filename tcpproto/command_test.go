package tcpproto_test

import (
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/tcpproto"
)

type evictingSession struct{ fakeSession }

func (evictingSession) Evict() bool { return true }

func TestEvictionClosesTheConnectionAtAPing(t *testing.T) {
	s := &sessions{}
	evicting := func(registry.ProducerInfo) (tcpproto.Session, error) { return evictingSession{fakeSession{s}}, nil }
	c := identified(t, open(t, tcpproto.Config{Open: evicting}, tcpproto.Limits{}))
	c.send("REGISTER t\nPING\n")
	c.want("OK")
	c.wantEnd()
	if got, want := s.noted(), "register t/; ping; close"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
