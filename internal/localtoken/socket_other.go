//go:build !linux

package localtoken

import (
	"net"
	"os"
)

// socketPath does not use os.TempDir, which on macOS differs between root and the peer's user.
func socketPath(name string) string { return "/tmp/" + name }

func listen(path string) (*net.UnixListener, error) {
	_ = os.Remove(path) // This process has the HTTP port, so such a file is that of a peer that was killed.
	return net.ListenUnix("unix", &net.UnixAddr{Name: path})
}

// identify relies on the mode of the socket. With the daemon's umask, only its user and root can connect, and both
// count as its user.
func identify(*net.UnixConn) (uid int, isOperator bool) { return os.Geteuid(), true }
