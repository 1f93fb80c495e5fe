package memnet_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/tcp"
)

// connect returns both sides of a connection from the host a to the host b.
func connect(t *testing.T, n *memnet.Network) (client, server net.Conn) {
	t.Helper()
	listener, err := n.Host("b").Listen(t.Context(), net.ListenConfig{}, ":80")
	if err != nil {
		t.Fatal(err)
	}
	if client, err = n.Host("a").Dial(t.Context(), net.Dialer{}, "tcp", "b:80"); err != nil {
		t.Fatal(err)
	}
	if server, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	return client, server
}

func TestCutHoldsDataUntilHeal(t *testing.T) {
	memnet.Run(t, func(t *testing.T, n *memnet.Network) {
		client, server := connect(t, n)
		n.Cut(n.Host("a"))
		_, err := io.WriteString(client, "late")
		if err := errors.Join(err, client.Close(), server.SetDeadline(time.Now().Add(time.Second))); err != nil {
			t.Fatal(err)
		}
		if _, err := server.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read during the cut: %v", err)
		}
		if !tcp.StateOf(client).Unacknowledged || tcp.StateOf(server).Closed {
			t.Errorf("during the cut: client %+v, server %+v", tcp.StateOf(client), tcp.StateOf(server))
		}
		n.Heal()
		synctest.Sleep(time.Millisecond)
		if !tcp.StateOf(server).Closed {
			t.Error("the server's socket does not know that the client has left")
		}
		_ = server.SetDeadline(time.Time{})
		if got, err := io.ReadAll(server); string(got) != "late" || err != nil {
			t.Errorf("read after the cut: %q, %v", got, err)
		}
	})
}

func TestUserTimeoutEndsAConnectionAndResetsTheOtherSide(t *testing.T) {
	memnet.Run(t, func(t *testing.T, n *memnet.Network) {
		client, server := connect(t, n)
		if err := tcp.SetUserTimeout(server, 3*time.Second); err != nil {
			t.Fatal(err)
		}
		n.CutLinks(n.Host("a"), n.Host("b"))
		cut := time.Now()
		_, err := server.Read(make([]byte, 1))
		if !errors.Is(err, syscall.ETIMEDOUT) || time.Since(cut) != 3*time.Second {
			t.Errorf("the server's read after %v: %v", time.Since(cut), err)
		}
		n.Heal()
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the client's read: %v", err)
		}
	})
}

func TestDialFailsAsOnARealNetwork(t *testing.T) {
	memnet.Run(t, func(t *testing.T, n *memnet.Network) {
		a, b := n.Host("a"), n.Host("b")
		if _, err := b.Listen(t.Context(), net.ListenConfig{}, "127.0.0.1:80"); err != nil {
			t.Fatal(err)
		}
		if _, err := b.Listen(t.Context(), net.ListenConfig{}, ":80"); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("a second listener: %v", err)
		}
		n.Cut(n.Host("c"))
		for address, want := range map[string]error{
			"b:80": syscall.ECONNREFUSED, "localhost:80": syscall.ECONNREFUSED,
			"c:80": os.ErrDeadlineExceeded, "192.0.2.1:80": os.ErrDeadlineExceeded,
		} {
			if _, err := a.Dial(t.Context(), net.Dialer{Timeout: time.Second}, "tcp", address); !errors.Is(err, want) {
				t.Errorf("dial %s: %v, want %v", address, err, want)
			}
		}
	})
}

func TestCutLosesPackets(t *testing.T) {
	memnet.Run(t, func(t *testing.T, n *memnet.Network) {
		sender, senderErr := n.Host("a").ListenPacket(":0")
		receiver, err := n.Host("b").ListenPacket("b:53")
		if err := errors.Join(senderErr, err); err != nil {
			t.Fatal(err)
		}
		n.Cut(n.Host("b"))
		_, _ = sender.WriteTo([]byte("lost"), receiver.LocalAddr())
		n.Heal()
		synctest.Sleep(time.Second)
		_, _ = sender.WriteTo([]byte("sent"), receiver.LocalAddr())
		got := make([]byte, 4)
		if _, _, err := receiver.ReadFrom(got); string(got) != "sent" || err != nil {
			t.Errorf("received %q, %v", got, err)
		}
	})
}

func TestCutPortLeavesTheOppositeDirectionAlone(t *testing.T) {
	memnet.Run(t, func(t *testing.T, n *memnet.Network) {
		client, server := connect(t, n)
		a, b := n.Host("a"), n.Host("b")
		_, errA := a.Listen(t.Context(), net.ListenConfig{}, ":80")
		_, errB := b.Listen(t.Context(), net.ListenConfig{}, ":81")
		n.CutPort(b, 80, a)
		_, err := io.WriteString(server, "held")
		if err := errors.Join(errA, errB, err, client.SetDeadline(time.Now().Add(time.Second))); err != nil {
			t.Fatal(err)
		}
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read from the port: %v", err)
		}
		for _, test := range []struct {
			from *memnet.Host
			to   string
			want error
		}{{a, "b:80", os.ErrDeadlineExceeded}, {a, "b:81", nil}, {b, "a:80", nil}, {n.Host("c"), "b:80", nil}} {
			_, err := test.from.Dial(t.Context(), net.Dialer{Timeout: time.Second}, "tcp", test.to)
			if !errors.Is(err, test.want) {
				t.Errorf("dial %s from %s: %v, want %v", test.to, test.from.IP(), err, test.want)
			}
		}
	})
}

func TestLookupWaitsForTheNameServer(t *testing.T) {
	memnet.Run(t, func(t *testing.T, n *memnet.Network) {
		for _, test := range []struct {
			delay, deadline, want time.Duration
			fails                 bool
		}{
			{2 * time.Second, time.Minute, 2 * time.Second, false},
			{2 * time.Second, time.Second, time.Second, true},
			{time.Hour, time.Minute, 10 * time.Second, true},
		} {
			n.SetDNSDelay(test.delay)
			ctx, cancel := context.WithTimeout(t.Context(), test.deadline)
			began := time.Now()
			_, err := n.Host("a").LookupHost(ctx, "a")
			cancel()
			if took := time.Since(began); took != test.want || (err != nil) != test.fails {
				t.Errorf("%+v: got %v after %v", test, err, took)
			}
		}
	})
}
