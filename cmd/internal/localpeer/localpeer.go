// Package localpeer tells lookupctl where the peer of a data directory serves HTTP. A container's health check has the
// environment of the daemon, but neither its flags nor its configuration file.
package localpeer

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
)

// addressFile returns the path of the file. A peer empties the state directory at its start, which removes an outdated
// address. Backups and the offline commands do not read that directory.
func addressFile(dataPath string) string { return filepath.Join(dataPath, "state", "http-address") }

// SaveAddress records the address on which the peer listens. Call it after the node has opened its state.
func SaveAddress(dataPath string, listening netip.AddrPort) error {
	ip := listening.Addr().Unmap()
	if ip.IsUnspecified() { // Go's listeners accept IPv4 on either wildcard address.
		ip = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	address := netip.AddrPortFrom(ip, listening.Port())
	return os.WriteFile(addressFile(dataPath), []byte(address.String()+"\n"), 0o600)
}

// LoadAddress returns the address at which this host reaches the peer. It fails until the peer has opened its port.
func LoadAddress(dataPath string) (netip.AddrPort, error) {
	content, err := os.ReadFile(addressFile(dataPath))
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.ParseAddrPort(strings.TrimSpace(string(content)))
}
