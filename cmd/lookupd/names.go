package main

import (
	"context"
	"net/netip"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

// nameLister reads the topics and channels of a connecting nsqd from its HTTP port.
type nameLister struct{ client *nsqapi.Client }

func (l nameLister) ListNames(ctx context.Context, nsqd registry.ProducerInfo) (map[string][]string, error) {
	address, err := sourceHTTPAddress(nsqd)
	if err != nil {
		return nil, err
	}
	return l.client.ListNames(ctx, address)
}

// sourceHTTPAddress returns nsqd's HTTP port on the host that it has connected from. Any client can
// announce any broadcast address, so that address is used only to choose between loopback addresses.
func sourceHTTPAddress(nsqd registry.ProducerInfo) (netip.AddrPort, error) {
	remote, err := netip.ParseAddrPort(nsqd.RemoteAddress)
	if err != nil {
		return netip.AddrPort{}, err
	}
	host := remote.Addr().Unmap()
	announced, err := netip.ParseAddr(nsqd.BroadcastAddress)
	if err == nil && announced.IsLoopback() && host.IsLoopback() {
		host = announced
	}
	return netip.AddrPortFrom(host, uint16(nsqd.HTTPPort)), nil
}
