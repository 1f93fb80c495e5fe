package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/periodic"
	v1 "github.com/lookupd/lookupd/internal/v1"
)

// serverKind says what responds at a lookupd address of an nsqd.
type serverKind int

const (
	serverUnreached  serverKind = iota // Nothing responds to a PING from this host, but a firewall may be the reason.
	serverAbsent                       // The host refuses connections to that port.
	serverLookupd                      // The address is another name of a peer, or leads to one through a proxy.
	serverNSQLookupd                   // The server responds, and has not shown itself to be a lookupd.
)

const (
	// lineTimeout is how long every release of lookupd waits for the rest of a line. docs/protocol.md states it.
	lineTimeout = 5 * time.Second
	// probeTimeout limits each step of a probe. It leaves a busy peer the time to enforce lineTimeout.
	probeTimeout = lineTimeout + 2*time.Second
	// restartDelay is how long an nsqlookupd may be down during a probe without being taken for gone.
	restartDelay = 7 * time.Second
)

// dialFunc connects to the server that is being probed.
type dialFunc func(context.Context) (*v1.Conn, error)

// probeAll probes TCP addresses concurrently. expected has those among them at which an nsqlookupd may be restarting.
func probeAll(ctx context.Context, addresses, expected []string) map[string]serverKind {
	kinds, _ := nsqapi.Map(addresses, func(address string) (serverKind, error) {
		dial := func(ctx context.Context) (*v1.Conn, error) { return v1.Dial(ctx, address, probeTimeout) }
		return probe(ctx, dial, slices.Contains(expected, address)), nil
	})
	byAddress := map[string]serverKind{}
	for i, address := range addresses {
		byAddress[address] = kinds[i]
	}
	return byAddress
}

// probe finds out what kind of server dial reaches. One that goes down meanwhile, or is expected but absent, is probed
// again later: a removed peer has exited for good, but an nsqlookupd that restarts is back by then.
func probe(ctx context.Context, dial dialFunc, isExpected bool) serverKind {
	kind, wentDown := probeOnce(ctx, dial)
	isMissing := isExpected && kind == serverAbsent
	mayBeRestarting := wentDown || isMissing
	if mayBeRestarting && periodic.Sleep(ctx, restartDelay) {
		kind, _ = probeOnce(ctx, dial)
	}
	return kind
}

// probeOnce tells an nsqlookupd from a lookupd by an unfinished line, after which only lookupd closes the connection.
// The quicker ways have side effects. IDENTIFY would register an nsqd that does not exist, and a command that only
// lookupd refuses would make 'lookupctl check' warn of this host.
func probeOnce(ctx context.Context, dial dialFunc) (_ serverKind, wentDown bool) {
	ctx, closeConns := context.WithCancel(ctx)
	defer closeConns()
	conn, err := dialAndPing(ctx, dial)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return serverAbsent, false
	}
	if err != nil {
		return serverUnreached, isClosedByServer(err)
	}
	start := time.Now()
	if _, err := conn.Call("PING"); !isClosedByServer(err) {
		return serverNSQLookupd, false
	}
	// The margin allows for clocks that run at different rates.
	if time.Since(start) < lineTimeout*9/10 {
		return serverNSQLookupd, true
	}
	// This looks like lookupd's timeout, unless the server has stopped at just that moment.
	if _, err := dialAndPing(ctx, dial); err != nil {
		return serverNSQLookupd, true
	}
	return serverLookupd, false
}

// dialAndPing returns a connection on which the server has responded to a PING. It is closed when ctx ends.
func dialAndPing(ctx context.Context, dial dialFunc) (*v1.Conn, error) {
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	response, err := conn.Call("  V1PING\n")
	if err == nil && response != "OK" {
		err = fmt.Errorf("the response to PING is %q", response)
	}
	return conn, err
}

func isClosedByServer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
