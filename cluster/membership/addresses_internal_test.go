package membership

import (
	"context"
	"errors"
	"net"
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

// On a host with several interfaces, the default route may not lead to the peers in -join.
func TestInterfaceIsNotGuessedWhileJoinIsUnresolved(t *testing.T) {
	queried := silenceDNS(t)
	g := quietGossip(Member{ID: "a-00000001"})
	g.cfg.Join = []string{"b.example."}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-queried
		cancel()
	}()
	ip, _, err := g.outside(ctx, "localhost", net.IPv4zero)
	if !errors.Is(err, errNoAddress) || !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, %v; want no address because the lookup was cut off", ip, err)
	}
}
