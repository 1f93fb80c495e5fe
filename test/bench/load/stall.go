package load

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// unreadLookups is how many lookups a client sends that never reads. Their responses must overflow the socket buffers,
// while the requests themselves must fit.
const unreadLookups = 128

// stalledClients is the open connections of a Stall job.
type stalledClients struct {
	longPolls, nonReaders []net.Conn
}

// open connects all clients and sends their requests.
func (s *Stall) open(ctx context.Context) (*stalledClients, error) {
	query := "topic=" + s.Topic
	first := lookupConn{address: s.Address, timeout: requestTimeout}
	defer first.close()
	header, err := first.lookup(query)
	if err != nil {
		return nil, err
	}
	longPoll := lookupRequest(s.Address, query+"&wait=60s&index="+header.Get(api.HeaderIndex))
	lookups := bytes.Repeat(lookupRequest(s.Address, query), unreadLookups)

	c := &stalledClients{}
	send := func(conns *[]net.Conn, client int, requests []byte) error {
		deadline := time.Now().Add(requestTimeout)
		dialer := net.Dialer{Deadline: deadline, LocalAddr: ownAddress(client), Control: shrinkBuffers}
		conn, err := dialer.DialContext(ctx, "tcp", s.Address)
		if err != nil {
			return err
		}
		*conns = append(*conns, conn)
		if err := conn.SetDeadline(deadline); err != nil {
			return err
		}
		_, err = conn.Write(requests)
		return err
	}
	for i := range s.Clients {
		if err := errors.Join(send(&c.longPolls, i, longPoll), send(&c.nonReaders, s.Clients+i, lookups)); err != nil {
			c.close()
			return nil, fmt.Errorf("stalled client %d: %w", i, err)
		}
	}
	return c, nil
}

// hold keeps the connections until ctx ends.
func (c *stalledClients) hold(ctx context.Context) (r Result) {
	defer c.close()
	<-ctx.Done()
	for _, conn := range c.longPolls {
		if !isSilent(conn) {
			r.Failed++
		}
	}
	return r
}

func (c *stalledClients) close() {
	for _, conn := range append(c.longPolls, c.nonReaders...) {
		reset(conn)
	}
}
