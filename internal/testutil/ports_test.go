package testutil

import "testing"

// Two allocators stand for two test binaries that start in the same block.
func TestAllocatorsNeverShareAPort(t *testing.T) {
	var a, b portAllocator
	seen := map[int]bool{}
	for _, allocator := range []*portAllocator{&a, &b, &a, &b} {
		const n = blockSize * 2 / 3
		ports, err := allocator.allocate(n)
		if err != nil || len(ports) != n {
			t.Fatalf("allocate(%d) = %v, %v", n, ports, err)
		}
		for _, port := range ports {
			if seen[port] {
				t.Errorf("port %d was allocated twice", port)
			}
			seen[port] = true
		}
	}
}
