package nsqapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/netip"
	"net/url"
	"syscall"

	"github.com/lookupd/lookupd/registry"
)

// maxVerifyBytes limits the headers and the body of a response to Verify. nsqd's /info has about 300 bytes.
const maxVerifyBytes = 8 << 10

// Verify checks that a client of the TCP port is the nsqd that it claims to be, and returns that nsqd's start time in
// Unix seconds. It requests /info from the announced HTTP port of the client's host.
//
// Any client can cause this call, so it uses no DNS and no proxy, follows no redirect, and leaves no connection open.
// The caller limits its duration with ctx. Errors are short enough to show to an operator.
func (c *Client) Verify(ctx context.Context, client registry.ProducerInfo) (startTime int64, err error) {
	address, err := SourceHTTPAddress(client)
	if err != nil {
		return 0, err
	}
	var info struct {
		registry.ProducerInfo
		StartTime int64 `json:"start_time"`
	}
	target := url.URL{Scheme: "http", Host: address.String(), Path: "/info"}
	err = c.getUntrusted(ctx, target, &info)
	if refusal, ok := errors.AsType[StatusError](err); ok && isPort(refusal.HTTPSPort) { // nsqd has -tls-required.
		target.Scheme, target.Host = "https", netip.AddrPortFrom(address.Addr(), uint16(refusal.HTTPSPort)).String()
		err = c.getUntrusted(ctx, target, &info)
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %s", &target, describeFailure(err))
	}
	if info.BroadcastAddress == "" {
		return 0, fmt.Errorf("%s: %w", &target, errNotNSQD)
	}
	sameHost := info.BroadcastAddress == client.BroadcastAddress && info.Hostname == client.Hostname
	if sameHost && info.TCPPort != client.TCPPort {
		// /info has the port on which nsqd listens. Since version 1.2.1 it can announce another one, and earlier
		// versions reject the request for that setting.
		setting := target
		setting.Path = "/config/broadcast_tcp_port"
		err := c.getUntrusted(ctx, setting, &info.TCPPort)
		if err != nil && !HasStatus(err, http.StatusBadRequest) {
			return 0, fmt.Errorf("%s: %s", &setting, describeFailure(err))
		}
	}
	if !sameHost || info.TCPPort != client.TCPPort {
		return 0, fmt.Errorf("%s: belongs to another nsqd, %.80q on host %.64q", &target, info.ID(), info.Hostname)
	}
	return info.StartTime, nil
}

// SourceHTTPAddress returns the client's HTTP port on the host that it has connected from. Any client can
// announce any broadcast address, so that address is used only to choose between loopback addresses.
func SourceHTTPAddress(client registry.ProducerInfo) (netip.AddrPort, error) {
	remote, err := netip.ParseAddrPort(client.RemoteAddress)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("source address: %w", err)
	}
	if !isPort(client.HTTPPort) {
		return netip.AddrPort{}, fmt.Errorf("the announced HTTP port %d is invalid", client.HTTPPort)
	}
	host := remote.Addr().Unmap()
	announced, err := netip.ParseAddr(client.BroadcastAddress)
	if err == nil && announced.IsLoopback() && host.IsLoopback() {
		host = announced
	}
	return netip.AddrPortFrom(host, uint16(client.HTTPPort)), nil
}

func isPort(n int) bool { return n > 0 && n <= math.MaxUint16 }

var errNotNSQD = errors.New("the response is not an nsqd's")

// getUntrusted sends one request on a connection of its own, and decodes the JSON response into document.
func (c *Client) getUntrusted(ctx context.Context, target url.URL, document any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return err
	}
	request.Header.Set("Accept", acceptV1)
	transport := &http.Transport{
		DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: maxVerifyBytes,
		TLSClientConfig: c.upgradeTLS,
	}
	defer transport.CloseIdleConnections() // This also aborts a dial or a handshake, which would outlive ctx.
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxVerifyBytes+1))
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusForbidden:
		refusal := StatusError{Status: response.StatusCode}
		_ = json.Unmarshal(body, &refusal) // If the body is not JSON, the status is enough.
		return refusal
	case response.StatusCode != http.StatusOK:
		return StatusError{Status: response.StatusCode}
	case len(body) > maxVerifyBytes || json.Unmarshal(body, document) != nil:
		return errNotNSQD
	}
	return nil
}

// describeFailure shortens an error of getUntrusted, which may repeat the address or quote the response.
func describeFailure(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return "timeout"
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if refusal, ok := errors.AsType[StatusError](err); ok {
		return fmt.Sprint("status ", refusal.Status)
	}
	return fmt.Sprintf("%.120s", err)
}
