package localtoken

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"
	"time"
)

// listenTCP opens a port, so that no other test uses the name of its socket.
func listenTCP(t *testing.T, address string) netip.AddrPort {
	t.Helper()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	return listener.Addr().(*net.TCPAddr).AddrPort()
}

func serve(t *testing.T, address netip.AddrPort, grant Grant) *Server {
	t.Helper()
	server, err := Listen(address, grant)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	return server
}

func TestTokenIsOnlyForAddressesThatReachItsPeer(t *testing.T) {
	grant := Grant{Token: "secret", HTTPS: true}
	for _, test := range []struct {
		listen, dial string
		reaches      bool
	}{
		{"0.0.0.0:0", "127.0.0.1", true},
		{"0.0.0.0:0", "::1", true},
		{"0.0.0.0:0", "::ffff:127.0.0.1", true},
		{"0.0.0.0:0", "192.0.2.1", false},
		{"127.0.0.1:0", "127.0.0.1", true},
		{"127.0.0.1:0", "::ffff:127.0.0.1", true},
		{"127.0.0.1:0", "127.0.0.2", false},
		{"127.0.0.1:0", "::1", false},
	} {
		t.Run(test.listen+" from "+test.dial, func(t *testing.T) {
			listening := listenTCP(t, test.listen)
			serve(t, listening, grant)
			got, err := Fetch(t.Context(), netip.AddrPortFrom(netip.MustParseAddr(test.dial), listening.Port()))
			switch {
			case test.reaches && (err != nil || got != grant):
				t.Errorf("got %+v, %v, want %+v", got, err, grant)
			case !test.reaches && !errors.Is(err, ErrNoPeer):
				t.Errorf("got %+v, %v, want ErrNoPeer", got, err)
			}
		})
	}
}

func TestAnotherSocketCannotShadowThatOfTheDefaultAddress(t *testing.T) {
	listening := listenTCP(t, "0.0.0.0:0")
	loopback := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), listening.Port())
	serve(t, listening, Grant{Token: "real"})
	serve(t, loopback, Grant{Token: "other"})
	if got, err := Fetch(t.Context(), loopback); got.Token != "real" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestRootGetsATokenOfItsOwn(t *testing.T) {
	listening := listenTCP(t, "127.0.0.1:0")
	serve(t, listening, Grant{Token: "user", RootToken: "root"})
	want := Grant{Token: "user"}
	if runtime.GOOS == "linux" && os.Geteuid() == 0 {
		want.Token = "root"
	}
	if got, err := Fetch(t.Context(), listening); got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func TestCloseFreesTheSocketForTheNextStart(t *testing.T) {
	listening := listenTCP(t, "127.0.0.1:0")
	serve(t, listening, Grant{Token: "first"}).Close()
	if got, err := Fetch(t.Context(), listening); !errors.Is(err, ErrNoPeer) {
		t.Errorf("after Close: got %+v, %v", got, err)
	}
	serve(t, listening, Grant{Token: "second"})
	if got, err := Fetch(t.Context(), listening); got.Token != "second" {
		t.Errorf("after the next start: got %+v, %v", got, err)
	}
}

func TestFetchFromAFrozenPeerEndsWithItsContext(t *testing.T) {
	listening := listenTCP(t, "127.0.0.1:0")
	frozen, err := listen(socketPath(socketName(listening)))
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if got, err := Fetch(ctx, listening); err == nil || got.Token != "" {
		t.Errorf("got %+v, %v", got, err)
	}
}
