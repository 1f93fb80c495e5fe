package nsqconn

import (
	"bufio"
	"compress/flate"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net"
	"net/http/httptest"
	"testing"

	"github.com/golang/snappy"
	nsq "github.com/nsqio/go-nsq"
)

// negotiate completes a handshake in which nsqd enables what the client asks for.
func (n *nsqdSide) negotiate(tlsConfig *tls.Config, secret string) (features nsq.IdentifyResponse) {
	n.t.Helper()
	must(n.t, json.Unmarshal(n.expectCommand("  V2IDENTIFY"), &features))
	features.AuthRequired = secret != ""
	body, err := json.Marshal(features)
	must(n.t, err)
	n.send(response(string(body)))

	transport := n.socket
	if features.TLSv1 {
		transport = tls.Server(n.socket, tlsConfig)
		n.reader, n.writer = transport, bufio.NewWriter(transport)
		n.send(okFrame)
	}
	if features.Snappy {
		n.reader, n.writer = snappy.NewReader(transport), snappy.NewBufferedWriter(transport)
		n.send(okFrame)
	}
	if features.Deflate {
		n.reader = flate.NewReader(transport)
		n.writer, err = flate.NewWriter(transport, flate.BestSpeed)
		must(n.t, err)
		n.send(okFrame)
	}
	if features.AuthRequired {
		if got := string(n.expectCommand("AUTH")); got != secret {
			n.t.Fatalf("got the secret %q, want %q", got, secret)
		}
		n.send(heartbeatFrame + response(`{"permission_count":1}`))
	}
	return features
}

// forEachHandshake runs a test for each combination of features, with a new connection and a function that completes
// its handshake.
func forEachHandshake(t *testing.T, test func(t *testing.T, c *testConn, negotiate func())) {
	t.Helper()
	server := httptest.NewTLSServer(nil) // Only its certificate is used.
	server.Close()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())

	for name, want := range map[string]nsq.IdentifyResponse{
		"plain":                {},
		"auth":                 {AuthRequired: true},
		"TLS":                  {TLSv1: true},
		"snappy":               {Snappy: true},
		"deflate":              {Deflate: true},
		"TLS and deflate":      {TLSv1: true, Deflate: true},
		"TLS, snappy and auth": {TLSv1: true, Snappy: true, AuthRequired: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := nsq.NewConfig()
			config.TlsV1, config.Snappy, config.Deflate = want.TLSv1, want.Snappy, want.Deflate
			config.TlsConfig = &tls.Config{RootCAs: roots}
			if want.AuthRequired {
				config.AuthSecret = "secret"
			}
			c := startConn(t, config, nil)
			test(t, c, func() {
				if got := c.nsqd.negotiate(server.TLS, config.AuthSecret); got != want {
					t.Fatalf("the handshake has enabled %+v, want %+v", got, want)
				}
			})
		})
	}
}

// A response of the handshake that is left unread would acknowledge the first message.
func TestMessagesArriveIntactAndWaitForTheirOwnOKAfterEachHandshake(t *testing.T) {
	t.Parallel()
	forEachHandshake(t, func(t *testing.T, c *testConn, negotiate func()) {
		var requests []*request
		for _, body := range []string{"first", numbers(2 * maxWriteSize), "last"} {
			requests = append(requests, publish(c.Conn, "a", body))
		}
		negotiate()
		c.nsqd.expectRequests(requests...)
		for i, r := range requests {
			c.nsqd.exchangeHeartbeat()
			wantPending(t, requests[i:]...)
			c.nsqd.send(okFrame)
			must(t, r.result(t))
		}
	})
}

// No message has been written yet, so none may count as published or as invalid.
func TestFailedHandshakeFailsEveryRequestAlike(t *testing.T) {
	t.Parallel()
	needsAuth := response(`{"auth_required":true}`)
	for name, test := range map[string]struct{ secret, responses, want string }{
		"no response":       {"", "", "failed"},
		"no nsqd":           {"", "HTTP/1.1 400 Bad Request\r\n\r\n", "failed"},
		"no JSON":           {"", response("welcome"), "failed"},
		"no TLS":            {"", response(`{"tls_v1":true}`) + okFrame, "failed"},
		"no compression":    {"", response(`{"snappy":true}`) + okFrame, "failed"},
		"a refused setting": {"", errorFrame("E_BAD_BODY IDENTIFY heartbeat interval is invalid"), "client refused"},
		"no secret":         {"", needsAuth, "client refused"},
		"a wrong secret":    {"wrong", needsAuth + errorFrame("E_UNAUTHORIZED AUTH none found"), "client refused"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := nsq.NewConfig()
			config.AuthSecret = test.secret
			c := startConn(t, config, nil)
			requests := []*request{publish(c.Conn, "a", "first"), publish(c.Conn, "b", "second"), ping(c.Conn)}
			c.nsqd.expectCommand("  V2IDENTIFY")
			c.nsqd.send(test.responses)
			_ = c.nsqd.socket.(*net.TCPConn).CloseWrite() // This fails if the client has reset the connection.
			for _, r := range requests {
				if err := r.result(t); verdict(err) != test.want {
					t.Errorf("%q: got %s (%v), want %s", r.Command, verdict(err), err, test.want)
				}
			}
			if c.Established() {
				t.Error("the connection counts as established")
			}
		})
	}
}
