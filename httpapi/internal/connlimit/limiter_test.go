package connlimit_test

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"os"
	"testing"
	"testing/synctest"

	"github.com/lookupd/lookupd/httpapi/internal/connlimit"
)

func newLimiter(reserve int) *connlimit.Limiter {
	return connlimit.New(connlimit.Config{
		Max: 3, MaxPerAddress: 2, Reserve: reserve, OnCount: func(int) {}, OnEvict: func(*connlimit.Conn) {},
	})
}

func admit(t *testing.T, l *connlimit.Limiter, host byte, memoryLow bool) (*connlimit.Conn, bool) {
	server, client := net.Pipe()
	t.Cleanup(func() { client.Close() })
	return l.Admit(server, netip.AddrFrom4([4]byte{192, 0, 2, host}), memoryLow)
}

func TestLimitsApplyUntilASlotIsReleased(t *testing.T) {
	l := newLimiter(0)
	want := func(host byte, admitted bool) *connlimit.Conn {
		t.Helper()
		c, ok := admit(t, l, host, false)
		if ok != admitted {
			t.Fatalf("host %d admitted: %t", host, ok)
		}
		return c
	}
	first := want(1, true)
	want(1, true)
	want(1, false)
	want(2, true)
	want(3, false)
	first.Close()
	first.Close() // This must not release a second slot.
	want(3, true)
	want(3, false)
}

func TestLongestIdleConnectionIsEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(0)
		var reads [2]chan error
		for i := range reads {
			reads[i] = make(chan error, 1)
			c, _ := admit(t, l, 1, false)
			c.SetState(http.StateIdle)
			go func() {
				_, err := c.Read(make([]byte, 1))
				reads[i] <- err
			}()
			synctest.Wait()
		}
		_, ok := admit(t, l, 1, false)
		synctest.Wait()
		if err := <-reads[0]; !ok || !errors.Is(err, os.ErrDeadlineExceeded) || len(reads[1]) > 0 {
			t.Errorf("admitted: %t, older read: %v, newer read ended: %t", ok, err, len(reads[1]) > 0)
		}
	})
}

func TestSilentClientsCannotBlockTheReserve(t *testing.T) {
	l := newLimiter(1)
	for range 3 {
		if c, ok := admit(t, l, 1, true); !ok || c.Shortage != connlimit.Memory || c.KeepAlive() {
			t.Errorf("admitted: %t, shortage %q", ok, c.Shortage)
		}
	}
}
