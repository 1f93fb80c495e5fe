package nsqapi

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/netstack"
)

const (
	maxPools        = 4096
	idleConnTimeout = 10 * time.Second // This outlasts the interval between the probes of a drain.
)

// pinnedTransport sends requests to URLs of the form scheme://[name@]ip:port. It dials the IP address, so a second DNS
// response cannot lead to an address that was not checked. The name is used for the Host header and for TLS.
type pinnedTransport struct {
	tls  *tls.Config
	dial func(ctx context.Context, network, address string) (net.Conn, error)

	mu    sync.Mutex
	pools map[string]*http.Transport // A TLS connection is valid for one name, so each name has its own pool.
}

func newPinnedTransport(stack netstack.Stack, config *tls.Config) *pinnedTransport {
	dial := netstack.DialFunc(stack, net.Dialer{Timeout: requestTimeout})
	return &pinnedTransport{tls: config, dial: dial, pools: map[string]*http.Transport{}}
}

// RoundTrip implements http.RoundTripper.
func (t *pinnedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	name := request.URL.User.Username()
	t.mu.Lock()
	pool := t.pools[name]
	if pool == nil {
		if len(t.pools) == maxPools {
			clear(t.pools) // Their connections close after idleConnTimeout.
		}
		pool = t.newPool(name)
		t.pools[name] = pool
	}
	t.mu.Unlock()
	return pool.RoundTrip(withHostHeader(request))
}

func (t *pinnedTransport) newPool(serverName string) *http.Transport {
	config := t.tls.Clone()
	config.ServerName = serverName
	return &http.Transport{
		DialContext: t.dial, TLSClientConfig: config, TLSHandshakeTimeout: requestTimeout,
		MaxIdleConnsPerHost: maxConcurrency, MaxIdleConns: 4 * maxConcurrency, IdleConnTimeout: idleConnTimeout,
		MaxResponseHeaderBytes: maxVerifyBytes, DisableCompression: true,
	}
}

// withHostHeader returns a request that has the name of a pinned URL in its Host header.
func withHostHeader(request *http.Request) *http.Request {
	name := request.URL.User.Username()
	if name == "" {
		return request
	}
	request = request.Clone(request.Context())
	request.Host = net.JoinHostPort(name, request.URL.Port())
	request.Header.Del("Authorization") // http.Client has taken the name for a user.
	return request
}
