package httpapi_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// The test counts allocations, which do not depend on the load of the machine. It must not run in parallel with others.
func TestPageCostDoesNotGrowWithTheRegistry(t *testing.T) {
	measure := func(topics int, path string) float64 {
		c := newFakeCluster(t, "a")
		var used [][2]string
		var commands []registry.Command
		for i := range topics / 2 {
			name := fmt.Sprintf("t%05d", i)
			used = append(used, [2]string{name})
			commands = append(commands,
				registry.Tombstone{Topic: name, Node: "n1:4151"}, registry.CreateTopic{Topic: name + "-unused"})
		}
		c.peers[0].producer(1, nsqd("n1"), used...)
		c.propose(c.peers[0].id, commands...)
		p := serve(t, c.peers[0])
		return testing.AllocsPerRun(5, func() {
			if a := p.do("GET " + path); a.status != 200 {
				t.Fatalf("%s: %d %s", path, a.status, a.body)
			}
		})
	}
	for _, path := range []string{"/v1/topics?limit=10", "/v1/topics?prefix=t0000&part=x", "/v1/unused?limit=10"} {
		if small, large := measure(100, path), measure(2000, path); large > 2*small {
			t.Errorf("%s: %.0f allocations with 100 topics, and %.0f with 2000", path, small, large)
		}
	}
}

// Like the test above, this one counts allocations and must not run in parallel.
func TestCostOfAnNSQDDoesNotGrowWithTheAddressesOfOthers(t *testing.T) {
	const path = api.PathProducers + "/n0:4150"
	measure := func(nsqds int) float64 {
		c := newFakeCluster(t, "a")
		c.peers[0].producer(1, nsqd("n0"), [2]string{"t"})
		p := serve(t, c.peers[0])
		var page api.ProducerTopics
		p.get(t, path, &page) // This fills the cache before the network exists.
		var commands []registry.Command
		for i := range nsqds {
			id := nsqd(fmt.Sprintf("n%d", i)).ID()
			commands = append(commands, registry.SetAddress{NSQD: id, Network: "outside", Host: "gateway"})
		}
		c.propose(c.peers[0].id, commands...)
		allocations := testing.AllocsPerRun(5, func() { p.get(t, path, &page) })
		want := []api.SeenAddress{{Network: "outside", Address: "gateway:4150"}}
		if !slices.Equal(page.Addresses, want) {
			t.Errorf("got addresses %v, want %v", page.Addresses, want)
		}
		return allocations
	}
	if small, large := measure(100), measure(2000); large > 2*small {
		t.Errorf("%.0f allocations with 100 addresses, and %.0f with 2000", small, large)
	}
}

func TestPageMayStartAfterAnInvalidName(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.producer(1, nsqd("n1"), [2]string{"a", "c"}, [2]string{"b"})
	var page api.TopicsPage
	p.get(t, "/v1/topics?after=a%00a", &page)
	if len(page.Topics) != 1 || page.Topics[0].Name != "b" {
		t.Errorf("got %+v, want only topic b", page.Topics)
	}
}
