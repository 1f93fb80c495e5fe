package transport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// conn is a connection after its handshake. Closing it forgets it.
type conn struct {
	net.Conn
	remote
	inbound bool
	born    time.Time
	owner   *conns
	ctx     context.Context // ends at Close
	cancel  context.CancelFunc

	retired atomic.Bool // dialled by us and not to be used for anything new
	due     time.Time   // to end, once it is retired; guarded by conns.mu
}

// Close closes the connection; more than once is fine.
func (c *conn) Close() error {
	err := c.Conn.Close() // first: what a handler returns because its context ended is no answer
	c.cancel()
	c.owner.forget(c)
	return err
}

// Read closes a connection for calls when it fails: net/rpc itself does so late,
// or not at all.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil && c.kind == peerpb.Kind_KIND_CALLS {
		_ = c.Close() // the other end is gone
	}
	return n, err
}

// conns holds every open connection of a Network, because raft's transport
// closes neither those it pooled nor those it accepted.
type conns struct {
	mu     sync.Mutex
	closed bool
	open   map[*conn]bool
	latest map[registry.NodeID]start // of our cluster's peers and of this one
	tooOld map[registry.NodeID]oldProcess
}

func newConns(cfg Config, run string) *conns {
	cs := &conns{
		open:   map[*conn]bool{},
		latest: map[registry.NodeID]start{},
		tooOld: map[registry.NodeID]oldProcess{},
	}
	for node, epoch := range cfg.Epochs {
		cs.latest[node] = start{epoch: epoch, activeAt: cfg.ActiveAt[node]}
	}
	cs.latest[cfg.Node] = start{epoch: cfg.Epoch, run: run, protocol: thisProtocol}
	return cs
}

// add takes c in as a connection of r. It refuses a release that is too old, a process that may not have its
// ID (see start.check) and what is above the limits. It also returns what
// an earlier start of the peer has left open, and whether this start is the latest.
func (cs *conns) add(c net.Conn, r remote, inbound, wary bool) (admitted *conn, left []*conn, higher bool, err error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if err := cs.checkProtocolLocked(r); err != nil {
		return nil, nil, false, err
	}
	seen := cs.latest[r.node]
	if cs.closed {
		return nil, nil, false, ErrClosed
	}
	if err := seen.check(r, wary); err != nil {
		if r.ours && !errors.Is(err, ErrDuplicateID) {
			seen.refusedOldData = true
			cs.latest[r.node] = seen
		}
		return nil, nil, false, err
	}
	if r.ours {
		// What a foreigner says must not lock a peer of ours out.
		for old := range cs.open {
			if old.node == r.node && old.epoch < r.epoch {
				left = append(left, old)
			}
		}
		higher = r.epoch > seen.epoch
		if higher || r.run != seen.run {
			cs.latest[r.node] = start{
				epoch: r.epoch, run: r.run, protocol: r.protocol, advertised: r.advertised,
				seen: seen.seen, activeAt: seen.activeAt,
			}
		}
	}
	if inbound {
		if err := cs.checkLimitsLocked(r); err != nil {
			return nil, left, higher, err
		}
	}
	admitted = &conn{Conn: c, remote: r, inbound: inbound, born: time.Now(), owner: cs}
	admitted.ctx, admitted.cancel = context.WithCancel(context.Background())
	cs.open[admitted] = true
	return admitted, left, higher, nil
}

const (
	// maxConnections bounds those that came in. Half of them are for those whose peer,
	// or this one, has no cluster yet.
	maxConnections = 192
	// maxConnectionsPerPeer bounds those of one peer: up to 3 pooled for raft, 1 that
	// a snapshot holds and 2 for calls. The rest is for those that the peer gave up and
	// this side does not know to be dead.
	maxConnectionsPerPeer = 8
)

// checkLimitsLocked returns ErrBusy unless one more connection of r may come in. Those that its
// start makes obsolete do not count, and those of fresh peers take no place of a
// peer of ours.
func (cs *conns) checkLimitsLocked(r remote) error {
	var all, fresh, same int
	for c := range cs.open {
		if !c.inbound || r.ours && c.node == r.node && c.epoch < r.epoch {
			continue
		}
		all++
		if !c.ours {
			fresh++
		}
		if c.node == r.node && c.ours == r.ours {
			same++
		}
	}
	switch {
	case same >= maxConnectionsPerPeer:
		return fmt.Errorf("%w: %d from %s", ErrBusy, same, r.node)
	case all >= maxConnections:
		return fmt.Errorf("%w: %d in all", ErrBusy, all)
	case !r.ours && fresh >= maxConnections/2:
		return fmt.Errorf("%w: %d from fresh peers", ErrBusy, fresh)
	}
	return nil
}

// inbound returns how many connections that came in are open.
func (cs *conns) inbound() (n int) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for c := range cs.open {
		if c.inbound {
			n++
		}
	}
	return n
}

func (cs *conns) forget(c *conn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.open, c)
}

// closeIf gives up the connections for which match returns true.
func (cs *conns) closeIf(match func(*conn) bool) {
	cs.mu.Lock()
	open := slices.Collect(maps.Keys(cs.open))
	cs.mu.Unlock()
	for _, c := range open {
		if match(c) {
			_ = c.Close() // whatever it says
		}
	}
}

// closeAll closes every connection that was admitted; none is admitted after it.
func (cs *conns) closeAll() {
	cs.mu.Lock()
	cs.closed = true
	cs.mu.Unlock()
	cs.closeIf(func(*conn) bool { return true })
}

const (
	// maxHandshakes is how many handshakes of connections that came in are under way.
	maxHandshakes = 16
	// maxArrivals counts those that wait for theirs, too: all peers may dial at once.
	maxArrivals = 4 * maxHandshakes
)

// arrivals counts the connections that came in and whose handshake is not over.
// Whoever connects and says nothing holds a place for as long as a handshake
// may take, so one address gets three quarters of the places and half of the
// handshakes that may be under way; all peers may live at one address, though.
type arrivals struct {
	turns chan struct{} // holds one per handshake under way

	mu  sync.Mutex
	all int
	of  map[netip.Addr]*arrivalsOf
}

// arrivalsOf is what came from one address.
type arrivalsOf struct {
	from  netip.Addr
	count int           // guarded by arrivals.mu
	turns chan struct{} // holds one per handshake under way
}

// add gives c a place, which remove frees; ok is false if there is none.
func (a *arrivals) add(c net.Conn) (of *arrivalsOf, ok bool) {
	var from netip.Addr
	if tcp, is := c.RemoteAddr().(*net.TCPAddr); is {
		from = tcp.AddrPort().Addr().Unmap()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	of = a.of[from]
	if of == nil {
		of = &arrivalsOf{from: from, turns: make(chan struct{}, maxHandshakes/2)}
	}
	if a.all >= maxArrivals || of.count >= maxArrivals*3/4 {
		return nil, false
	}
	a.of[from] = of
	a.all++
	of.count++
	return of, true
}

func (a *arrivals) remove(of *arrivalsOf) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all--
	if of.count--; of.count == 0 {
		delete(a.of, of.from)
	}
}
