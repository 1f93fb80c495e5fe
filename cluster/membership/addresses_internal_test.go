package membership

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

// replaceDNS makes each DNS query fail once wait has returned. The channel receives a value once a query has begun.
// The test must not be parallel.
func replaceDNS(t *testing.T, wait func(query context.Context)) (queried <-chan struct{}) {
	t.Helper()
	queries := make(chan struct{}, 1)
	original := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = original })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		select {
		case queries <- struct{}{}:
		default:
		}
		wait(ctx)
		return nil, net.ErrClosed
	}}
	return queries
}

// silenceDNS makes all DNS queries hang until the test ends, whatever their deadlines.
func silenceDNS(t *testing.T) (queried <-chan struct{}) {
	t.Helper()
	ended := t.Context().Done()
	return replaceDNS(t, func(context.Context) { <-ended })
}

// failDNS makes all DNS queries fail at once.
func failDNS(t *testing.T) (queried <-chan struct{}) {
	t.Helper()
	return replaceDNS(t, func(context.Context) {})
}

func TestShutdownDoesNotWaitForTheLookupOfTheOwnName(t *testing.T) {
	queried := silenceDNS(t)
	ctx, cancel := context.WithCancel(t.Context())
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		_, _ = quietGossip(Member{}).resolve(ctx, "a.example.")
	}()
	<-queried
	cancel()
	select {
	case <-returned:
	case <-time.After(testutil.Timeout):
		t.Error("the lookup still waits for the name server")
	}
}

// A slow lookup of an earlier name in -join may have used up the time.
func TestHostsFileResolvesJoinAfterTheTimeForDNSIsUp(t *testing.T) {
	failDNS(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 { // A lookup that races with ctx would succeed now and then.
		if seeds := quietGossip(Member{}).resolveSeeds(ctx, "localhost"); len(seeds) == 0 || seeds[0].err != nil {
			t.Fatalf("got %+v", seeds)
		}
	}
}

// Debian gives the host's name a loopback address. Gossip must then start without the names in -join if DNS is slow.
func TestUnresolvedJoinLeavesTheChoiceOfAnInterfaceToTheDefaultRoute(t *testing.T) {
	g := quietGossip(Member{ID: "a-00000001"})
	wantIP, _, wantErr := g.outside(t.Context(), "localhost", net.IPv4zero) // The host may have no default route.

	replaceDNS(t, func(ctx context.Context) {
		if deadline, _ := ctx.Deadline(); time.Until(deadline) > joinResolveTimeout {
			t.Errorf("a query may take until %v", deadline)
			return
		}
		<-ctx.Done()
	})
	g.cfg.Join = []string{"b.example.", "c.example."}
	ip, _, err := g.outside(t.Context(), "localhost", net.IPv4zero)
	if !ip.Equal(wantIP) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
		t.Errorf("got %v, %v; want %v, %v as without -join", ip, err, wantIP, wantErr)
	}
}

func TestChoiceOfAnInterfaceResolvesNoNameOnceASeedHasARoute(t *testing.T) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(addresses, func(a net.Addr) bool { return a.(*net.IPNet).IP.IsGlobalUnicast() })
	if i < 0 {
		testutil.SkipMissing(t, "an IP address other than loopback")
	}
	own := addresses[i].(*net.IPNet).IP

	queried := failDNS(t)
	g := quietGossip(Member{ID: "a-00000001"})
	g.cfg.Join = []string{net.JoinHostPort(own.String(), gossipPort), "b.example."}
	ip, _, err := g.outside(t.Context(), "localhost", net.IPv4zero)
	if !ip.Equal(own) || len(queried) > 0 {
		t.Errorf("got %v, %v after %d DNS queries; want %v without any", ip, err, len(queried), own)
	}
}

func TestStatusNamesAFailedLookupOfTheOwnNameRightAfterOpen(t *testing.T) {
	silenceDNS(t)
	g, err := Open(Config{
		Address: "127.0.0.1:0", Advertise: "a.example.:4163", Join: []string{"b.example."}, Book: &AddressBook{},
		Self:   func() Member { return Member{ID: "a-00000001", Expect: 3} },
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = g.Close() })
	if waiting := g.Plan().Waiting; !strings.Contains(fmt.Sprint(waiting), "lookup a.example.") {
		t.Errorf("the status does not name the lookup: %v", waiting)
	}
}

// serveDNS gives every name these addresses. The test must not be parallel.
func serveDNS(t *testing.T, ips ...net.IP) {
	t.Helper()
	respond := func(conn net.Conn) {
		defer conn.Close()
		const lengthSize, headerSize, typeA = 2, 12, 1
		frame := make([]byte, 512)
		if _, err := conn.Read(frame); err != nil {
			return
		}
		query := frame[lengthSize:]
		nameEnd := headerSize + bytes.IndexByte(query[headerSize:], 0)
		queryType := query[nameEnd+2]
		var answers []net.IP
		for _, ip := range ips {
			if isIPv4(ip) && queryType == typeA {
				answers = append(answers, ip.To4())
			} else if !isIPv4(ip) && queryType != typeA {
				answers = append(answers, ip)
			}
		}
		response := []byte{query[0], query[1], 0x81, 0x80, 0, 1, 0, byte(len(answers)), 0, 0, 0, 0}
		response = append(response, query[headerSize:nameEnd+5]...) // The question ends with its type and class.
		for _, ip := range answers {
			record := []byte{0xc0, headerSize, 0, queryType, 0, 1, 0, 0, 0, 1, 0, byte(len(ip))}
			response = slices.Concat(response, record, ip)
		}
		_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
	}
	original := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = original })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go respond(server)
		return client, nil
	}}
}

func TestGossipAdvertisesTheIPv6AddressOfItsNameThatItListensOn(t *testing.T) {
	serveDNS(t, net.IPv4(127, 0, 0, 1), net.IPv6loopback)
	for _, advertised := range []string{"", "127.0.0.1:4163"} {
		g := quietGossip(Member{ID: "a-00000001"})
		g.addr.Store(&advertised)
		if ip, _, err := g.outside(t.Context(), "a.example.", net.IPv6loopback); !ip.Equal(net.IPv6loopback) {
			t.Errorf("listens on ::1 and has advertised %q, but chooses %v, %v", advertised, ip, err)
		}
	}
}

// Behind NAT, a host's own name can have the public address first, and then the private one that it listens on.
func TestGossipDoesNotPreferTheIPv4AddressThatItListensOn(t *testing.T) {
	public, private := net.IPv4(127, 0, 0, 1), net.IPv4(127, 0, 0, 2)
	serveDNS(t, public, private)
	g := quietGossip(Member{ID: "a-00000001"})
	if ip, _, err := g.outside(t.Context(), "a.example.", private); !ip.Equal(public) {
		t.Errorf("listens on %v and chooses %v, %v, want %v", private, ip, err, public)
	}
}

// The transport needs that epoch after a restart, to recognize an old copy of the member's data.
func TestAddressBookKeepsTheHighestEpochOfAMemberThatIsDown(t *testing.T) {
	t.Parallel()
	dir, err := datadir.Open(t.TempDir() + "/data")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	const id = "b-00000002"
	book := OpenAddressBook(dir, slog.New(slog.DiscardHandler))
	book.SawEpoch(id, 4)
	book.SawEpoch(id, 3)
	book.learn(nil, nil) // The members are not known yet.
	book.learn(nil, map[registry.NodeID]bool{id: true})
	if epoch := book.Epochs()[id]; epoch != 4 {
		t.Errorf("got the epoch %d, want 4", epoch)
	}
}
