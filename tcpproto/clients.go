package tcpproto

import (
	"net"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
)

// recordRefusal adds a refusal to the view of the clients. kind is as for noteRefused.
func (s *Server) recordRefusal(kind, remote string) {
	var reason api.RefusalReason
	switch kind {
	case "network":
		reason = api.ReasonAddressRange
	case "memory", "connections", "rate", "disk", errLimit:
		reason = api.ReasonLimit
	case errInvalid, errBadBody, errBadTopic, errBadChannel:
		reason = api.ReasonBadRequest
	default:
		return
	}
	if address, _, err := net.SplitHostPort(remote); err == nil {
		s.cfg.Clients.Refuse(api.ClientNSQD, address, reason)
	}
}

// recordBadMagic records a client that has sent other bytes in place of the magic, and describes it for the log.
func (c *conn) recordBadMagic(start []byte) string {
	rest, _ := c.in.Peek(c.in.Buffered()) // These bytes have arrived, so Peek cannot fail.
	if err := c.s.cfg.Clients.CheckPort(api.ClientNSQD, c.nc.RemoteAddr(), slices.Concat(start, rest)); err != nil {
		return err.Error()
	}
	c.s.cfg.Clients.Refuse(api.ClientNSQD, c.address.String(), api.ReasonBadProtocol)
	return string(start)
}
