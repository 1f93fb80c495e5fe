package tcpproto

import (
	"net"
	"strings"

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
	case errBadProtocol:
		reason = api.ReasonBadProtocol
	default:
		return
	}
	if address, _, err := net.SplitHostPort(remote); err == nil {
		s.cfg.Clients.Refuse(api.ClientNSQD, address, reason)
	}
}

// recordWrongPort records a consumer that was given the TCP port instead of the HTTP port. start holds the bytes that
// were read in place of the magic.
func (c *conn) recordWrongPort(start string) {
	rest, _ := c.in.Peek(c.in.Buffered()) // These bytes have arrived, so Peek cannot fail.
	if strings.HasPrefix(start+string(rest), "GET "+api.PathLookup+"?") {
		c.s.cfg.Clients.Refuse(api.ClientHTTP, c.address.String(), api.ReasonWrongPort)
	}
}
