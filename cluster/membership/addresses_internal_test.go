package membership

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
)

// silenceDNS makes all DNS queries hang until the test ends, whatever their deadlines. The channel receives a value
// once a query has begun. The test must not be parallel.
func silenceDNS(t *testing.T) (queried <-chan struct{}) {
	t.Helper()
	queries, ended := make(chan struct{}, 1), t.Context().Done()
	original := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = original })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		select {
		case queries <- struct{}{}:
		default:
		}
		<-ended
		return nil, net.ErrClosed
	}}
	return queries
}

func TestShutdownDoesNotWaitForDNS(t *testing.T) {
	for name, lookUp := range map[string]func(context.Context){
		"own name": func(ctx context.Context) { _, _ = resolve(ctx, "a.example.", nil) },
		"-join":    func(ctx context.Context) { resolveSeeds(ctx, "b.example.") },
	} {
		t.Run(name, func(t *testing.T) {
			queried := silenceDNS(t)
			ctx, cancel := context.WithCancel(t.Context())
			returned := make(chan struct{})
			go func() {
				defer close(returned)
				lookUp(ctx)
			}()
			<-queried
			cancel()
			select {
			case <-returned:
			case <-time.After(testutil.Timeout):
				t.Error("the lookup still waits for the name server")
			}
		})
	}
}

// Debian gives the host's name a loopback address. Gossip must then start without the names in -join if DNS is slow.
func TestUnresolvedJoinLeavesTheChoiceOfAnInterfaceToTheDefaultRoute(t *testing.T) {
	queried := silenceDNS(t)
	g := quietGossip(Member{ID: "a-00000001"})
	wantIP, _, wantErr := g.outside(t.Context(), "localhost", net.IPv4zero) // The host may have no default route.

	g.cfg.Join = []string{"b.example."}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-queried
		cancel()
	}()
	ip, _, err := g.outside(ctx, "localhost", net.IPv4zero)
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

	queried := silenceDNS(t)
	g := quietGossip(Member{ID: "a-00000001"})
	g.cfg.Join = []string{net.JoinHostPort(own.String(), gossipPort), "b.example."}
	ctx, cancel := context.WithTimeout(t.Context(), testutil.Timeout)
	defer cancel()
	ip, _, err := g.outside(ctx, "localhost", net.IPv4zero)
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
