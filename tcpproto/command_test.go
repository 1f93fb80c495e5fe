package tcpproto_test

import (
	"errors"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/tcpproto"
)

type evictingSession struct{ fakeSession }

func (evictingSession) Evict() bool { return true }

func TestEvictionClosesTheConnectionAtAPing(t *testing.T) {
	s := &sessions{}
	evicting := func(registry.ProducerInfo, bool) (tcpproto.Session, error) {
		return evictingSession{fakeSession{s}}, nil
	}
	c := identified(t, open(t, tcpproto.Config{Open: evicting}))
	c.send("REGISTER t\nPING\n")
	c.want("OK")
	c.wantEnd()
	if got, want := s.noted(), "register t/; ping; close"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlyACommittedChangeGetsOK(t *testing.T) {
	t.Parallel()
	for result, want := range map[error]string{
		nil:                 "OK",
		session.ErrAccepted: "ACCEPTED",
		session.ErrDiskLow:  "E_UNAVAILABLE " + session.ErrDiskLow.Error(),
		session.ErrStopped:  "E_UNAVAILABLE " + session.ErrStopped.Error(),
	} {
		server := serve(t, &sessions{change: func(...string) error { return result }}, nil)
		for _, command := range []string{"REGISTER t", "REGISTER t c", "UNREGISTER t c", "UNREGISTER t"} {
			c := identified(t, server)
			c.send(command + "\nPING\n")
			c.want(want)
			if errors.Is(result, session.ErrStopped) {
				c.wantEnd()
			} else {
				c.want("OK")
			}
		}
	}
}
