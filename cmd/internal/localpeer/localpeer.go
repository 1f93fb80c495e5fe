// Package localpeer tells lookupctl where the peer of a data directory serves HTTP. lookupctl has neither the
// flags nor the configuration file of the daemon.
package localpeer

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// maxAddressSize is in bytes.
const maxAddressSize = 128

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
//
// Root reads this file, but the peer's user can replace it. So it may be a pipe or endless, and may hold any address.
func LoadAddress(dataPath string) (netip.AddrPort, error) {
	file, err := os.OpenFile(addressFile(dataPath), os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return netip.AddrPort{}, err
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return netip.AddrPort{}, fmt.Errorf("%s is no regular file", file.Name())
	}
	content, err := io.ReadAll(io.LimitReader(file, maxAddressSize))
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.ParseAddrPort(strings.TrimSpace(string(content)))
}
