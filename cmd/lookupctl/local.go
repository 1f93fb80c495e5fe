package main

import (
	"net/url"
	"strings"

	"github.com/lookupd/lookupd/cmd/internal/localpeer"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/values"
)

// localDataPath returns the data directory of the daemon whose environment lookupctl shares. It returns "" if there is
// none, or if the environment names the peers explicitly.
func localDataPath(getenv func(string) string) string {
	path, err := values.Text(getenv("LOOKUPD_DATA_PATH"))
	if err != nil || strings.TrimSpace(getenv("LOOKUPD_ADDR")) != "" {
		return ""
	}
	return path
}

// localPeer returns the client for --local. Unless the user has given an address, it uses the one that the daemon has
// recorded in its data directory, and otherwise the default address.
func (e *env) localPeer() *client.Client {
	peer := e.lookupd.OnePeer()
	if e.addressGiven || e.localDataPath == "" {
		return peer
	}
	address, err := localpeer.LoadAddress(e.localDataPath)
	if err != nil {
		return peer
	}
	// Readiness needs neither TLS nor a token, so no token is sent in plain text.
	peer.Addresses, peer.Token = []string{(&url.URL{Scheme: "http", Host: address.String()}).String()}, ""
	// Go bypasses HTTP_PROXY only for loopback addresses, but the daemon may listen on another address of this host.
	peer.Transport = peer.Transport.Clone()
	peer.Transport.Proxy = nil
	return peer
}
