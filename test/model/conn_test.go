package model_test

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// keepAliveTimeout is how long TCP keepalive takes at most to end a connection whose other end is unreachable.
const keepAliveTimeout = 30 * time.Second

// minRTO is what Linux adds to the round-trip time for its retransmission timeout.
const minRTO = 200 * time.Millisecond

// link is the network between one nsqd and one peer.
type link struct {
	w     *world
	conns []*conn // The connections that are open at the peer.
	// rtt is the round-trip time. It delays only what follows a retransmitted segment.
	rtt time.Duration
	// These count the faults in progress. A frozen link accepts connections and data, like the kernel of a stopped
	// process, and delivers them later. A broken link drops all packets.
	freezes, breaks int
	brokenAt        time.Duration
	changedAt       time.Duration // When a fault last started or ended.
}

func (l *link) up() bool { return l.freezes == 0 && l.breaks == 0 }

// freeze starts a fault if delta is 1, and ends it if delta is -1.
func (l *link) freeze(delta int) {
	l.freezes += delta
	l.changedAt = l.w.now()
	l.retransmit(5*time.Millisecond, 0)
}

// disconnect starts a fault if delta is 1, and ends it if delta is -1.
func (l *link) disconnect(delta int) {
	w := l.w
	if l.breaks == 0 {
		since := w.now()
		l.brokenAt = since
		w.after(w.between(keepAliveTimeout/2, keepAliveTimeout, "keepalive"), func() {
			if l.breaks > 0 && l.brokenAt == since {
				for _, c := range l.conns {
					c.reset()
				}
			}
		})
	}
	l.breaks += delta
	l.changedAt = w.now()
	l.retransmit(3*time.Second, l.rtt)
}

// retransmit delivers what a fault has held up. The first segment on each connection arrives gap before the others.
func (l *link) retransmit(maxDelay, gap time.Duration) {
	for _, c := range l.conns {
		if l.up() {
			l.w.after(l.w.between(0, maxDelay, c.name), func() { c.resume(gap) })
		}
	}
}

// verb is the kind of a command.
type verb string

const (
	identify   verb = "IDENTIFY"
	register   verb = "REGISTER"
	unregister verb = "UNREGISTER"
	ping       verb = "PING"
	eof        verb = "EOF" // It stands for the end of the stream.
)

type command struct {
	verb verb
	name registry.Name
}

// conn is a TCP connection from an nsqd to a peer. The goroutine that runs serve stands in for package tcpproto.
type conn struct {
	*link
	name    string
	node    *node
	info    registry.ProducerInfo
	process *process

	inFlight, received  []command
	readable, responded signal
	responses           int
	openedAt            time.Duration
	closedAt            time.Duration // When nsqd closed its end, or 0.
	failed              bool          // The peer's end is gone.
	halfOpen            bool          // nsqd's end is gone, and has not told the peer.

	// These are the state of the peer's socket. The product reads them from any goroutine.
	finReceived, unacknowledged atomic.Bool
}

func (c *conn) socket() tcp.State {
	return tcp.State{Closed: c.finReceived.Load(), Unacknowledged: c.unacknowledged.Load(), RTO: minRTO + c.rtt}
}

// dial connects a process to a peer. It returns nil if that fails.
func dial(p *process, to *peer) *conn {
	w, l := p.w, p.links[to]
	if l.breaks > 0 {
		w.sleep(nsqdTimeout)
		return nil
	}
	if to.node == nil {
		return nil
	}
	p.dials++
	p.changedAt = w.now()
	c := &conn{
		link: l, name: fmt.Sprintf("%s#%d at %s", p.address, p.dials, to.id), node: to.node, info: p.info,
		process: p, readable: newSignal(), responded: newSignal(), openedAt: w.now(),
	}
	c.info.RemoteAddress = fmt.Sprintf("%s:%d", p.ip, 40000+p.dials)
	if p.balanced {
		c.info.RemoteAddress = fmt.Sprintf("%s:%d", balancerIP, 40000+p.dials)
	}
	l.conns = append(l.conns, c)
	w.spawn(c.serve)
	return c
}

// roundTrip sends a command and reports whether the response arrived in time. nsqd ignores what it says.
func (c *conn) roundTrip(cmd command) bool {
	want := c.responses + 1
	c.send(cmd)
	c.w.wait(c.responded, time.After(nsqdTimeout), func() bool { return c.responses == want || c.failed && c.up() })
	return c.responses == want
}

func (c *conn) send(cmd command) {
	if c.closedAt > 0 {
		return
	}
	if c.inFlight = append(c.inFlight, cmd); len(c.inFlight) == 1 && c.up() {
		c.arrive(c.inFlight...)
		c.inFlight = nil
	}
}

// resume delivers the segments that are in flight, unless the link has failed again.
func (c *conn) resume(gap time.Duration) {
	if !c.up() {
		return
	}
	held := c.inFlight
	if c.inFlight = nil; c.closedAt == 0 {
		c.unacknowledged.Store(false)
	}
	if len(held) > 1 && gap > 0 {
		c.w.after(gap, func() { c.arrive(held[1:]...) })
		c.arrive(held[0])
	} else {
		c.arrive(held...)
	}
}

func (c *conn) arrive(commands ...command) {
	if slices.Contains(commands, command{verb: eof}) {
		c.finReceived.Store(true)
	}
	c.received = append(c.received, commands...)
	c.readable.notify()
}

// close closes nsqd's end. If the host has crashed, or gives up on a broken link, the connection stays half-open.
func (c *conn) close(crashed bool) {
	w := c.w
	if c.closedAt > 0 {
		return
	}
	if crashed || c.breaks > 0 && w.oneIn(2, c.name) {
		w.notef("%s is half-open", c.name)
		c.inFlight, c.halfOpen = nil, true
		w.after(w.between(keepAliveTimeout/2, keepAliveTimeout, c.name), c.reset)
	} else {
		c.send(command{verb: eof})
	}
	c.closedAt = w.now()
}

// reset ends the connection at the peer. Commands that it has not read are lost.
func (c *conn) reset() {
	c.failed = true
	c.finReceived.Store(true)
	c.readable.notify()
	c.responded.notify()
}

func (c *conn) serve() {
	w := c.w
	var s *session.Connection
	for {
		w.wait(c.readable, nil, func() bool { return c.failed || len(c.received) > 0 })
		if c.failed || c.received[0].verb == eof {
			break
		}
		cmd := c.received[0]
		c.received = c.received[1:]
		w.notef("%s: %s %s %s", c.name, cmd.verb, cmd.name.Topic, cmd.name.Channel)
		respond := w.oracle.received(c, cmd)
		var err error
		w.outside(func() { s, err = c.execute(s, cmd) })
		respond(err)
		if s == nil || errors.Is(err, errEvicted) {
			break
		}
		if c.unacknowledged.Store(!c.up() || c.closedAt > 0); c.up() {
			c.responses++
			c.responded.notify()
		}
	}
	w.notef("%s ends", c.name)
	c.reset()
	c.conns = slices.DeleteFunc(c.conns, func(other *conn) bool { return other == c })
	w.oracle.closed(c)
	if s != nil {
		w.outside(s.Close)
	}
}

var errEvicted = errors.New("evicted")

// execute passes a command to the product, and returns the session for the next one.
func (c *conn) execute(s *session.Connection, cmd command) (*session.Connection, error) {
	switch cmd.verb {
	case identify:
		opened, err := c.node.manager.Open(c.info, c.process.isRecognized)
		if err == nil {
			opened.WatchSocket(c.socket)
		}
		return opened, err
	case register:
		return s, s.Register(cmd.name.Topic, cmd.name.Channel)
	case unregister:
		return s, s.Unregister(cmd.name.Topic, cmd.name.Channel)
	}
	if s.Ping(); s.Evict() {
		return s, errEvicted
	}
	return s, nil
}
