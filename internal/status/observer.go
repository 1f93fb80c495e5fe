package status

import (
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/internal/health"
)

const (
	slowWrite  = 500 * time.Millisecond
	slowWindow = 10 * time.Minute
)

// Observer records the local events that reports describe: log writes, and connections to the ports for other peers.
// It is safe for concurrent use.
type Observer struct {
	clients *clients.Recorder

	mu         sync.Mutex
	slowWrites []time.Time // slowWrites has the times of the writes that took longer than slowWrite.
	writes     health.WriteWindow
}

var _ cluster.Observer = (*Observer)(nil)

// NewObserver returns an Observer that adds connections to recorder.
func NewObserver(recorder *clients.Recorder) *Observer {
	return &Observer{clients: recorder}
}

// RecordWrite records how long a write to the Raft log took.
func (o *Observer) RecordWrite(took time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	o.writes.Add(now, took)
	if took > slowWrite {
		o.slowWrites = append(o.slowWrites, now)
	}
}

// summarizeWrites returns the number of slow writes within slowWindow, and the average of all recent writes.
func (o *Observer) summarizeWrites() (int, *api.LogWrites) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.slowWrites = slices.DeleteFunc(o.slowWrites, func(at time.Time) bool { return time.Since(at) > slowWindow })
	return len(o.slowWrites), o.writes.Summary(time.Now())
}

// WrapInbound wraps a connection to the peer or gossip port, so that it fails if an NSQ program has opened it.
func (o *Observer) WrapInbound(conn net.Conn) net.Conn {
	return clients.Sniff(conn, func(start []byte) error {
		return o.clients.CheckPort(api.ClientPeer, conn.RemoteAddr(), start)
	})
}

// RecordHandshake records the outcome of an inbound handshake on the peer port.
func (o *Observer) RecordHandshake(from net.Addr, err error) {
	is := func(sentinels ...error) bool {
		return slices.ContainsFunc(sentinels, func(sentinel error) bool { return errors.Is(err, sentinel) })
	}
	address, _, _ := net.SplitHostPort(from.String()) // A TCP address always has a port.
	reason := clients.HandshakeReason(err)
	switch {
	case err == nil:
		o.clients.Admit(api.ClientPeer, address)
		return
	case is(transport.ErrNoCluster, transport.ErrClosed): // One of the two peers is starting or stopping.
		return
	case is(clients.ErrWrongPort): // CheckPort has recorded it.
		return
	case is(transport.ErrCertificate):
		reason = api.ReasonCertificate
	case is(transport.ErrForeignCluster):
		reason = api.ReasonOtherCluster
	case is(transport.ErrRemoved, transport.ErrDuplicateID, transport.ErrOldCopy, transport.ErrOldEpoch):
		reason = api.ReasonIdentity
	case is(transport.ErrWrongPeer):
		reason = api.ReasonWrongPeer
	case is(transport.ErrProtocolVersion):
		reason = api.ReasonBadRequest
	case is(transport.ErrBusy):
		reason = api.ReasonLimit
	}
	o.clients.Refuse(api.ClientPeer, address, reason)
}
