package migrate

import (
	"bufio"
	"context"
	"io"
	"net"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	v1 "github.com/lookupd/lookupd/internal/v1"
)

// outage is a time in which a server is down, counted from the start of a probe.
type outage struct{ from, until time.Duration }

// dialWithOutages returns a dialFunc for a server that responds to PING. It needs the clock of synctest.
func dialWithOutages(kind serverKind, outages []outage) dialFunc {
	start := time.Now()
	return func(context.Context) (*v1.Conn, error) {
		now := time.Since(start)
		if slices.ContainsFunc(outages, func(o outage) bool { return o.from <= now && now < o.until }) {
			return nil, syscall.ECONNREFUSED
		}
		lifetime := time.Hour
		if kind == serverLookupd {
			lifetime = lineTimeout
		}
		for _, o := range outages {
			if o.from > now {
				lifetime = min(lifetime, o.from-now)
			}
		}
		conn, server := net.Pipe()
		go func() {
			defer server.Close()
			_ = server.SetDeadline(time.Now().Add(lifetime))
			for lines := bufio.NewReader(server); ; {
				if _, err := lines.ReadString('\n'); err != nil {
					return
				}
				_, _ = io.WriteString(server, "\x00\x00\x00\x02OK")
			}
		}()
		return v1.New(conn, probeTimeout), nil
	}
}

func TestProbeTellsARestartFromAnExit(t *testing.T) {
	t.Parallel()
	const downtime = 6900 * time.Millisecond
	// The server goes down at each stage of the probe, including the moment of lookupd's timeout.
	for down := 250 * time.Millisecond; down <= lineTimeout; down += 250 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			exit := []outage{{down, time.Hour}}
			if got := probe(t.Context(), dialWithOutages(serverLookupd, exit), false); got != serverAbsent {
				t.Errorf("a peer that exits after %v is of kind %d", down, got)
			}
		})
	}
	for down := 250 * time.Millisecond; down <= probeTimeout; down += 250 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			restart := []outage{{down, down + downtime}}
			got := probe(t.Context(), dialWithOutages(serverNSQLookupd, restart), false)
			if got != serverNSQLookupd {
				t.Errorf("an nsqlookupd that restarts after %v is of kind %d", down, got)
			}
		})
	}
}

func TestProbeKeepsAServerThatGoesDownTwice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		outages := []outage{{time.Second, 2 * time.Second}, {9 * time.Second, time.Hour}}
		if got := probe(t.Context(), dialWithOutages(serverNSQLookupd, outages), false); got != serverNSQLookupd {
			t.Errorf("got kind %d", got)
		}
	})
}

func TestServerThatStaysUpIsProbedOnce(t *testing.T) {
	t.Parallel()
	for kind, want := range map[serverKind]time.Duration{serverLookupd: lineTimeout, serverNSQLookupd: probeTimeout} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			got := probe(t.Context(), dialWithOutages(kind, nil), true)
			if got != kind || time.Since(start) != want {
				t.Errorf("got kind %d after %v, want %d after %v", got, time.Since(start), kind, want)
			}
		})
	}
}

func TestOnlyAnExpectedServerIsAwaitedIfItIsDownAtFirst(t *testing.T) {
	t.Parallel()
	for isExpected, want := range map[bool]serverKind{true: serverNSQLookupd, false: serverAbsent} {
		synctest.Test(t, func(t *testing.T) {
			dial := dialWithOutages(serverNSQLookupd, []outage{{0, 5 * time.Second}})
			if got := probe(t.Context(), dial, isExpected); got != want {
				t.Errorf("expected: %t; got kind %d, want %d", isExpected, got, want)
			}
		})
	}
}

func TestNSQLookupdThatIsBackAtOnceIsNotTakenForALookupd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dial := dialWithOutages(serverNSQLookupd, []outage{{4 * time.Second, 4 * time.Second}})
		if got := probe(t.Context(), dial, false); got != serverNSQLookupd {
			t.Errorf("got kind %d", got)
		}
	})
}

func TestServerThatDropsTheFirstConnectionIsProbedAgain(t *testing.T) {
	t.Parallel()
	for _, dropped := range []error{io.EOF, syscall.ECONNRESET, syscall.EPIPE} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			dial := func(ctx context.Context) (*v1.Conn, error) {
				if time.Since(start) == 0 {
					return nil, dropped
				}
				return dialWithOutages(serverNSQLookupd, nil)(ctx)
			}
			if got := probe(t.Context(), dial, false); got != serverNSQLookupd {
				t.Errorf("%v: got kind %d", dropped, got)
			}
		})
	}
}
