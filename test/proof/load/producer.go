package load

import (
	"context"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"time"

	v1 "github.com/lookupd/lookupd/internal/v1"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
	"github.com/lookupd/lookupd/test/proof/nsqdinfo"
)

const (
	answerWithin = time.Second // as nsqd waits for a dial and for an answer
	pingEvery    = 2 * time.Second
	backOff      = 150 * time.Millisecond
	// sweptAfter the last REGISTER, peers of all releases remove what the nsqd has not declared.
	sweptAfter = 5 * time.Second
	// settleTime covers the slowest change: a REGISTER that has met a delete waits for a command that comes 5 s later,
	// and then for two of the peer's checks.
	settleTime = 9 * time.Second
)

// producerKind says how a peer can tell that a producer is an nsqd, which gets ACCEPTED.
type producerKind int

const (
	script         producerKind = iota // It gets OK.
	reachableNSQD                      // It identifies as nsqd does, and serves nsqd's HTTP API.
	firewalledNSQD                     // It identifies as nsqd does, and its HTTP port never responds.
	forkedNSQD                         // It writes its IDENTIFY differently, so only its /info tells.
)

// kindOf returns the kind of the producer with a client number.
func kindOf(client int) producerKind {
	switch client {
	case 1:
		return forkedNSQD
	case 4, 7:
		return reachableNSQD
	case 8, 9:
		return firewalledNSQD
	}
	return script
}

// producer is an nsqd or a script as lookupd sees it, connected to one peer at a time.
type producer struct {
	load      *Load
	client    int
	rand      *rand.Rand
	kind      producerKind
	startTime int64           // startTime is that of an nsqd's current process.
	topics    nsqdinfo.Topics // topics has what the current connection has declared, and what repairs have changed.

	conn       *v1.Conn
	session    *history.Session
	changes    int  // on this session
	registered bool // The session has sent a REGISTER.
	lastPing   time.Time
	restful    time.Time // until then it declares nothing
}

func (p *producer) run(ctx context.Context) {
	p.load.repeat(ctx, p.rand, func() { p.step(ctx) })
	p.sweep()
	p.load.settling.Done()
	// What was answered E_UNAVAILABLE is still tried as long as we stay.
	for p.load.frozen.Err() == nil {
		if p.conn != nil {
			p.ping()
		}
		sleep(p.load.frozen, pingEvery)
	}
	if p.conn == nil {
		p.load.freezing.Done()
		return
	}
	p.session.Alive, p.session.End = true, history.Forever
	p.load.freezing.Done()
	<-p.load.hangUp.Done()
	_ = p.conn.Close()
}

func (p *producer) step(ctx context.Context) {
	switch {
	case p.conn == nil:
		if !p.connect() {
			sleep(ctx, backOff)
		}
	case p.isStarter() && !p.registered:
		p.registerInitially(ctx)
	case !p.loyal() && p.rand.IntN(150) == 0, p.isStarter() && p.rand.IntN(30) == 0:
		p.hangUp()
	case time.Since(p.lastPing) > pingEvery:
		p.ping()
	case time.Now().Before(p.restful):
		sleep(ctx, backOff)
	case !p.restful.IsZero():
		p.restful = time.Time{}
		p.hangUp()
	case p.client == restingClient && p.rand.IntN(50) == 0:
		p.restful = time.Now().Add(sweptAfter + pingEvery)
	case p.rand.IntN(5) < 3:
		p.change(history.Register)
	default:
		p.change(history.Unregister)
	}
	for _, name := range p.topics.TakeCreated() {
		if p.conn != nil {
			p.send(history.Register, name)
		}
	}
}

// restingClient declares nothing for a while before it changes its peer, as a real nsqd
// does most of the time. So its peer removes what it has inherited and nsqd did not declare.
const restingClient = 3

// soloClient is a loyal producer that no stranger claims to be, so only one peer knows it at a time.
const soloClient = 2

// loyal producers stay as long as their peer does: only who was there before an
// outage and after it can tell whether what was refused in it was done later.
func (p *producer) loyal() bool { return p.client%2 == 0 }

// sweep gives the peer the time to finish all changes, and to remove what was not declared on this connection.
func (p *producer) sweep() {
	for waited := time.Second; waited <= settleTime && p.conn != nil; waited += time.Second {
		time.Sleep(time.Second)
		if p.ping(); p.conn != nil && waited == sweptAfter+time.Second {
			outcome := p.change(history.Unregister)
			p.session.Swept = outcome == history.OK || outcome == history.Accepted
		}
	}
}

// hangUp ends the connection: politely, or as if the process had died. The peer
// may have ended it before, so End stays where the last answer put it. Half of the time
// the next connection is there first, to another peer or the same.
func (p *producer) hangUp() {
	old := p.conn
	if tcp, ok := old.Conn.(*net.TCPConn); ok && p.rand.IntN(2) == 0 {
		_ = tcp.SetLinger(0) // so that closing resets it
	}
	p.conn = nil
	if p.client == restingClient || p.rand.IntN(2) == 0 {
		p.connect()
	}
	_ = old.Close()
}

// lost gives up a connection that failed. When the peer ended it is not known:
// no earlier than the call of the last thing that it answered, which End holds.
func (p *producer) lost() {
	_ = p.conn.Close()
	p.conn, p.session.Abandoned = nil, true
}

// claim is a stranger, or an nsqd with the wrong settings, who says that he is one of the
// producers, and goes again.
func (l *Load) claim(r *rand.Rand) {
	p := &producer{load: l, client: 1 + r.IntN(l.cfg.Producers), rand: r}
	if p.client != soloClient && p.connect() {
		time.Sleep(time.Duration(r.Int64N(int64(time.Second))))
		_ = p.conn.Close()
	}
}

func (p *producer) connect() bool {
	peer := p.load.pick(p.rand)
	conn, err := v1.Dial(context.Background(), peer.TCP, answerWithin)
	if err != nil {
		return false
	}
	host, port := producerHost(p.client), p.load.ports[p.client]
	s := &history.Session{
		Producer: registry.ProducerID(net.JoinHostPort(host, strconv.Itoa(producerTCP))),
		Peer:     peer.Name, Identify: p.load.rec.Now(),
		IsNSQD: p.kind != script, IsFirewalled: p.kind == firewalledNSQD,
	}
	s.End = s.Identify
	p.load.rec.Open(s)
	hostname := "s" + strconv.Itoa(s.Number)
	s.Label = "1.3.0+" + hostname
	if p.kind != script {
		if hostname = host; p.startTime == 0 || p.rand.IntN(3) == 0 { // The nsqd has restarted.
			p.startTime = max(p.startTime+1, time.Now().Unix())
		}
		p.topics.DeleteUnpaused() // Each connection declares other names.
		port.Set(nsqdinfo.Info{
			BroadcastAddress: host, Hostname: hostname, TCPPort: producerTCP, StartTime: p.startTime, Topics: &p.topics,
		})
	}
	identify := (*v1.Conn).Identify
	if p.kind == reachableNSQD || p.kind == firewalledNSQD {
		identify = (*v1.Conn).IdentifyAsNSQD
	}
	p.conn, p.session, p.changes, p.registered, p.lastPing = conn, s, 0, false, time.Now()
	if err := identify(conn, host, hostname, s.Label, producerTCP, port.Port); err != nil {
		p.lost()
		return false
	}
	// nsqd up to 1.0.0-compat begins with a PING.
	if p.rand.IntN(4) == 0 {
		p.ping()
	}
	return p.conn != nil
}

// endInitialRegistration is called before any command but REGISTER.
func (p *producer) endInitialRegistration() {
	if p.registered && p.session.Established == 0 {
		p.session.Established = p.load.rec.Now()
	}
}

func (p *producer) ping() {
	p.endInitialRegistration()
	p.lastPing = time.Now()
	called := p.load.rec.Now()
	if answer, err := p.conn.Call("PING\n"); err != nil || answer != "OK" {
		p.lost()
		return
	}
	p.session.End = called
}

// change registers or unregisters a random name.
func (p *producer) change(kind history.Kind) history.Outcome {
	n := p.load.names
	name := registry.Name{Topic: n.topic(p.rand), Channel: n.channelOrNone(p.rand)}
	if kind == history.Unregister && name.Channel == "" && p.rand.IntN(3) > 0 { // A whole topic is rarely withdrawn.
		name.Channel = n.channel(p.rand)
	}
	return p.send(kind, name)
}

// send sends a REGISTER or an UNREGISTER and records it.
func (p *producer) send(kind history.Kind, name registry.Name) history.Outcome {
	p.changes++
	word := "REGISTER"
	if kind == history.Unregister {
		word = "UNREGISTER"
		p.endInitialRegistration()
		p.topics.Delete(name)
	} else {
		p.registered = true
		p.topics.Create(name)
		// Without -repair-channels, the leader declines to repair a topic in which no message waits.
		if name.Channel == "" && p.rand.IntN(4) > 0 {
			p.topics.Publish(name.Topic)
		}
	}
	op := &history.Op{
		Client: p.client, Kind: kind, Peer: p.session.Peer, Session: p.session.Number, N: p.changes,
		Topic: name.Topic, Channel: name.Channel,
	}
	op.Call = p.load.rec.Now()
	answer, err := p.conn.Call(strings.TrimSpace(word+" "+op.Topic+" "+op.Channel) + "\n")
	op.Return = p.load.rec.Now()
	switch {
	case err == nil && answer == "OK":
		op.Outcome = history.OK
		p.session.End = op.Call
	case err == nil && answer == "ACCEPTED":
		op.Outcome, op.Queued, op.QueuedAt, op.Return = history.Accepted, true, op.Return, history.Forever
		p.session.End = op.Call
	case err == nil && strings.HasPrefix(answer, "E_UNAVAILABLE"):
		op.Outcome, op.Queued, op.QueuedAt, op.Return = history.Unknown, true, op.Return, history.Forever
		p.session.End = op.Call
		time.Sleep(backOff) // as after any refusal: a minute of them tells no more than a few
	default:
		op.Outcome, op.Return = history.Unknown, history.Forever
		p.lost()
	}
	p.load.rec.Add(op)
	return op.Outcome
}
