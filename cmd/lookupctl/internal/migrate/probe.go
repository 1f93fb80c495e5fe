package migrate

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	v1 "github.com/lookupd/lookupd/internal/v1"
)

// serverKind says what responds at a lookupd address of an nsqd.
type serverKind int

const (
	serverUnreached  serverKind = iota // Nothing responds to a PING from this host.
	serverLookupd                      // The address is another name of a peer, or leads to one through a proxy.
	serverNSQLookupd                   // The server responds, and has not shown itself to be a lookupd.
)

const (
	// lineTimeout is how long every release of lookupd waits for the rest of a line. docs/protocol.md states it.
	lineTimeout = 5 * time.Second
	// probeTimeout limits each step of a probe. It leaves a busy peer the time to enforce lineTimeout.
	probeTimeout = lineTimeout + 2*time.Second
)

// probeAll probes TCP addresses concurrently.
func probeAll(ctx context.Context, addresses []string) map[string]serverKind {
	kinds, _ := nsqapi.Map(addresses, func(address string) (serverKind, error) { return probe(ctx, address), nil })
	byAddress := map[string]serverKind{}
	for i, address := range addresses {
		byAddress[address] = kinds[i]
	}
	return byAddress
}

// probe tells an nsqlookupd from a lookupd by an unfinished line: only lookupd closes the connection after a timeout.
// The quicker ways have side effects. IDENTIFY would register an nsqd that does not exist, and a command that only
// lookupd refuses would make 'lookupctl check' warn of this host.
func probe(ctx context.Context, address string) serverKind {
	conn, err := v1.Dial(ctx, address, probeTimeout)
	if err != nil {
		return serverUnreached
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	start := time.Now()
	if response, err := conn.Call("  V1PING\n"); err != nil || response != "OK" {
		return serverUnreached
	}
	_, err = conn.Call("PING")
	isClosed := err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	// An earlier end has another reason, such as a restart. The margin allows for clocks that run at different rates.
	if isClosed && time.Since(start) > lineTimeout*9/10 {
		return serverLookupd
	}
	return serverNSQLookupd
}
