package clients

import (
	"bytes"
	"errors"
	"fmt"
	"net"

	"github.com/lookupd/lookupd/internal/api"
)

// ErrWrongPort means that an NSQ program has connected to a port that does not speak its protocol.
var ErrWrongPort = errors.New("wrong port")

var wrongPortHints = map[api.ClientKind]string{
	api.ClientNSQD:     "an nsqd needs the port of -tcp-address",
	api.ClientHTTP:     "a consumer or nsqadmin needs the port of -http-address",
	api.ClientConsumer: "a consumer or publisher takes lookupd for an nsqd",
}

// openings lists what NSQ programs send first. Other HTTP requests may be health checks or port scans.
var openings = []struct {
	prefix string
	kind   api.ClientKind
}{
	{"  V1", api.ClientNSQD},
	{"  V2", api.ClientConsumer},
	{"GET " + api.PathLookup + "?", api.ClientHTTP},
	{"GET " + api.PathChannels + "?", api.ClientHTTP},
	{"GET " + api.PathTopics, api.ClientHTTP},
	{"GET " + api.PathNodes, api.ClientHTTP},
	{"GET " + api.PathNSQDs, api.ClientHTTP},
}

// maxOpening is at least the length of each prefix in openings.
const maxOpening = 16

// CheckPort examines the first bytes of a connection to the port for clients of the expected kind. If they come from
// another kind of NSQ program, it records a refusal and returns ErrWrongPort.
func (r *Recorder) CheckPort(expected api.ClientKind, from net.Addr, start []byte) error {
	for _, o := range openings {
		if o.kind != expected && bytes.HasPrefix(start, []byte(o.prefix)) {
			address, _, _ := net.SplitHostPort(from.String()) // A TCP address always has a port.
			r.Refuse(o.kind, address, api.ReasonWrongPort)
			return fmt.Errorf("%w: %s", ErrWrongPort, wrongPortHints[o.kind])
		}
	}
	return nil
}

// Sniff returns a connection whose first Read passes the received bytes to check. If check returns an error, every Read
// fails with it. Sniff never waits for further bytes, because clients send their opening in one write.
func Sniff(conn net.Conn, check func(start []byte) error) net.Conn {
	return &sniffedConn{Conn: conn, check: check}
}

type sniffedConn struct {
	net.Conn
	check  func([]byte) error // This is nil once it has run.
	err    error
	unread []byte
}

func (c *sniffedConn) Read(p []byte) (int, error) {
	if c.check != nil {
		start := p
		if len(p) < maxOpening {
			start = make([]byte, maxOpening)
		}
		n, err := c.Conn.Read(start)
		if n == 0 {
			return 0, err
		}
		c.unread, c.err, c.check = start[:n], c.check(start[:n]), nil
	}
	if c.err != nil {
		return 0, c.err
	}
	if len(c.unread) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}
