package front

import (
	"net/http"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
)

// Client is what is known about the other end of a connection. It lasts from one request to the next, and only the
// goroutine that serves the connection may access it.
type Client struct {
	Address string // Address is the client's IP address.
	Network string // Network is the network that the listener selects, if any.

	// The handler sets these two.
	Recorded  bool   // Recorded is true once the view of the clients shows that the connection works.
	LastIndex uint64 // LastIndex is the log index of the last long poll's response, or 0 if that failed.

	uri         string
	fingerprint string // fingerprint holds the method and headers of the last long poll.
	shared      bool   // shared is true if several programs may be using the connection.
}

// add records a request. A connection that is used for different URIs counts as shared.
func (c *Client) add(r *http.Request) {
	c.shared = c.shared || c.uri != "" && c.uri != r.RequestURI
	c.uri = r.RequestURI
}

// Repeats reports whether the client has already received a response to this same request. It returns false if any
// header suggests a proxy, which could be forwarding the request for a different client.
func (c *Client) Repeats(r *http.Request) bool {
	fingerprint := []string{r.Method}
	for name, values := range r.Header {
		switch name {
		case "User-Agent", "Accept", "Accept-Encoding", "Authorization", api.HeaderToken:
			fingerprint = append(fingerprint, name+": "+strings.Join(values, ","))
		default:
			c.shared = true
		}
	}
	slices.Sort(fingerprint)
	now := strings.Join(fingerprint, "\n")
	c.shared = c.shared || !r.ProtoAtLeast(1, 1) || c.fingerprint != "" && c.fingerprint != now
	c.fingerprint = now
	return !c.shared && c.LastIndex > 0
}
