package testutil

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// Ports come from below the kernel's ephemeral range, so that no outgoing connection takes
// one before the daemon binds it. The range is divided into blocks. A process reserves a
// block by listening on its first port, which keeps concurrent test binaries apart.
const (
	firstPort = 10000
	blockSize = 100
	numBlocks = 220
)

var allocator = portAllocator{next: blockSize * rand.IntN(numBlocks)}

type portAllocator struct {
	mu       sync.Mutex
	next     int                     // offset from firstPort
	reserved [numBlocks]net.Listener // open until the process exits
}

func (a *portAllocator) allocate(n int) ([]int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var ports []int
	for tried := 0; len(ports) < n; tried++ {
		if tried == blockSize*numBlocks {
			return nil, fmt.Errorf("%w: found %d of %d", supervisor.ErrNoPorts, len(ports), n)
		}
		port, block := firstPort+a.next, a.next/blockSize
		if a.next%blockSize == 0 && a.reserved[block] == nil {
			// An error means that another process has the block.
			a.reserved[block], _ = net.Listen("tcp", supervisor.Address(port))
		}
		if a.reserved[block] != nil && supervisor.PortFree(port) {
			ports = append(ports, port)
		}
		a.next = (a.next + 1) % (blockSize * numBlocks)
	}
	return ports, nil
}

// FreePorts returns n free loopback ports. It does not return a port again until the whole
// range is used up, because the daemon that has the port may only be restarting.
func FreePorts(n int) ([]int, error) { return allocator.allocate(n) }

// FreeAddress returns a loopback address at which nothing listens. Unlike a released ephemeral port,
// it is not given to another test.
func FreeAddress(t testing.TB) string {
	t.Helper()
	ports, err := FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	return supervisor.Address(ports[0])
}

// FreePeerPorts returns free ports for n peers.
func FreePeerPorts(n int) ([]supervisor.PeerPorts, error) {
	ports, err := FreePorts(4 * n)
	if err != nil {
		return nil, err
	}
	peers := make([]supervisor.PeerPorts, n)
	for i := range peers {
		p := ports[4*i:]
		peers[i] = supervisor.PeerPorts{TCP: p[0], HTTP: p[1], Peer: p[2], Gossip: p[3]}
	}
	return peers, nil
}
