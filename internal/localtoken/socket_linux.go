package localtoken

import (
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
)

// overflowUID stands for all users that have no ID in the user namespace of this process.
const overflowUID = 65534

// socketPath returns an abstract address. Like a port, it belongs to the network namespace and ends with the process,
// so it needs no directory that both programs know and can write.
func socketPath(name string) string { return "@" + name }

func listen(path string) (*net.UnixListener, error) {
	return net.ListenUnix("unix", &net.UnixAddr{Name: path})
}

// identify returns the user of the client of conn, and whether that is root or the user of this process.
func identify(conn *net.UnixConn) (uid int, isOperator bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return -1, false
	}
	var client *syscall.Ucred
	_ = raw.Control(func(fd uintptr) { // If Control fails, client stays nil.
		client, err = syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED)
	})
	if err != nil || client == nil {
		return -1, false
	}
	uidMap, _ := os.ReadFile("/proc/self/uid_map") // Without it, some users may lack an ID.
	return int(client.Uid), isOperatorUID(int(client.Uid), os.Geteuid(), string(uidMap))
}

func isOperatorUID(client, own int, uidMap string) bool {
	allUsersHaveAnID := slices.Equal(strings.Fields(uidMap), []string{"0", "0", "4294967295"})
	if client == overflowUID && !allUsersHaveAnID {
		return false
	}
	return client == 0 || client == own
}
