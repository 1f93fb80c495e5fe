package testutil

import (
	"net/http"
	"net/netip"

	"github.com/lookupd/lookupd/internal/localtoken"
)

// Operator is an HTTP client with the access that lookupctl has on a peer's host.
var Operator = &http.Client{Transport: AsOperator(http.DefaultTransport)}

// AsOperator returns a transport that adds the local token to each request for the IP address and port of a peer on
// this host. It leaves a request that has a token of its own unchanged.
func AsOperator(next http.RoundTripper) http.RoundTripper { return operator{next} }

type operator struct{ next http.RoundTripper }

func (o operator) RoundTrip(request *http.Request) (*http.Response, error) {
	address, err := netip.ParseAddrPort(request.URL.Host)
	if err != nil || request.Header.Get("Authorization") != "" {
		return o.next.RoundTrip(request)
	}
	if grant, err := localtoken.Fetch(request.Context(), address); err == nil {
		request = request.Clone(request.Context())
		request.Header.Set("Authorization", "Bearer "+grant.Token)
	}
	return o.next.RoundTrip(request)
}
