package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/registry"
)

// The first two bytes of a TLS connection.
const (
	tlsAlert     = 0x15
	tlsHandshake = 0x16
	tlsMajor     = 0x03
)

// certificateRequired is the TLS alert record of that name. crypto/tls sends none to a client that does not speak TLS.
const certificateRequired = "\x15\x03\x03\x00\x02\x02\x74"

// proof is what the other side of a connection has shown. It is empty without
// certificates.
type proof struct {
	name  secrets.Name
	chain []*x509.Certificate
	by    *secrets.Certificates // that it was checked with
}

// checkNode makes sure that a certificate for one peer is shown by that peer.
func (p proof) checkNode(node registry.NodeID) error {
	if p.name.Node == "" || p.name.Node == node.Name() {
		return nil
	}
	return fmt.Errorf("%w: %w: %s shows a certificate of %s", ErrCertificate, ErrWrongPeer, node, p.name)
}

// secure does the TLS handshake as one end, tls.Server or tls.Client, if TLS is on. The other one must have
// a certificate for usage. The caller bounds it by a deadline or by closing c. Nothing is read
// or written after it unless the other side has shown a certificate of a peer of this cluster.
func (n *Network) secure(
	c net.Conn, end func(net.Conn, *tls.Config) *tls.Conn, usage x509.ExtKeyUsage,
) (net.Conn, proof, error) {
	if n.cfg.Certificates == nil {
		return c, proof{}, nil
	}
	p := proof{by: n.cfg.Certificates()}
	secured := end(c, &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{p.by.Own()},
		// A certificate names a role in a cluster and no host, so that peers may
		// change address. VerifyConnection does what crypto/tls leaves out then,
		// for both ends alike.
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) (err error) {
			p.chain = state.PeerCertificates
			if p.name, err = p.by.Check(p.chain, usage, time.Now()); err != nil {
				err = fmt.Errorf("%w: %w", ErrCertificate, err)
			}
			return err
		},
		// Who was let in once is asked again.
		SessionTicketsDisabled: true,
	})
	if err := secured.Handshake(); err != nil {
		return nil, proof{}, explainTLS(err)
	}
	return tlsConn{secured}, p, nil
}

// explainTLS says what an operator can do about the failures that are not
// plain from their text.
func explainTLS(err error) error {
	var record tls.RecordHeaderError
	switch {
	case errors.Is(err, ErrCertificate):
		return err
	case errors.As(err, &record) && strings.HasPrefix(string(record.RecordHeader[:]), helloMagic):
		if record.Conn != nil {
			_, _ = record.Conn.Write([]byte(certificateRequired)) // The other side learns why, if it still listens.
		}
		return fmt.Errorf("%w: the other peer has no certificate: start it with -peer-tls-cert or -secrets-dir",
			ErrCertificate)
	}
	return fmt.Errorf("%w: %w", ErrHandshake, err)
}

// explainAlert says what an alert after the handshake means: only then does the
// side that listens look at a certificate.
func explainAlert(err error) error {
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return fmt.Errorf("%w: %w", errOwnCertificate, err)
	}
	return err
}

// tlsConn is closed at once, as TCP is: the alert that crypto/tls would send
// first may wait for a peer that reads nothing, and what is sent here has its
// length, so that nobody takes a cut for an end.
type tlsConn struct{ *tls.Conn }

// Close closes the TCP connection.
func (c tlsConn) Close() error { return c.NetConn().Close() }

// renewLoop looks for connections that are too old or were made with old certificates, until Disconnect.
func (n *Network) renewLoop() {
	periodic.Run(n.ctx, renewInterval, func(context.Context) { n.recycle() })
}

// recycle ends connections that are too old, or were made before the latest
// change of certificates. Those that this peer has dialled are replaced first.
// Of the others, which their peers replace, those end whose peer would not be let
// in now.
func (n *Network) recycle() {
	left, raft := n.conns.recycle(n.cfg.Certificates(), time.Now())
	if raft {
		n.transport.CloseStreams() // those that are idle now; the others have their turn
	}
	for _, c := range left {
		n.cfg.Logger.Debug("closed a connection of an old certificate or age", "peer", c.node, "inbound", c.inbound)
		_ = c.Close() // whatever is under way on it
	}
}

// recycle retires connections. It returns those that must end now, and whether
// any that raft has dialled should.
func (cs *conns) recycle(current *secrets.Certificates, now time.Time) (left []*conn, raft bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for c := range cs.open {
		old := now.Sub(c.born)
		switch {
		case c.inbound:
			if old > maxConnectionAge || !c.provenLocked(current, now) {
				left = append(left, c)
			}
		case c.retired.Load():
			if now.After(c.due) {
				left = append(left, c)
			}
			raft = raft || c.kind == peerpb.Kind_KIND_RAFT
		case c.proof.by != current || old > maxConnectionAge-maxConnectionAge/6: // before the other side closes it
			c.due = now.Add(retireGrace)
			c.retired.Store(true)
		}
	}
	return left, raft
}

// provenLocked reports whether the peer of a connection that came in would be let
// in with the certificates of now.
func (c *conn) provenLocked(current *secrets.Certificates, now time.Time) bool {
	if c.proof.by != current {
		if _, err := current.Check(c.proof.chain, x509.ExtKeyUsageClientAuth, now); err != nil {
			return false
		}
		c.proof.by = current
	}
	return true
}
