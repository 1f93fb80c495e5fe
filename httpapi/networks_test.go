package httpapi_test

import (
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// address sends PUT /v1/addresses and checks that the response contains want.
func (p *peer) address(nsqd, query, want string) {
	p.t.Helper()
	a := p.do("PUT /v1/addresses/" + url.PathEscape(nsqd) + "?" + query)
	if got := a.body; a.status == 200 && want != "" || !strings.Contains(got, want) {
		p.t.Errorf("%s, %s: %d %s", nsqd, query, a.status, got)
	}
}

func TestClientsGetTheAddressesOfTheirNetwork(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	one := nsqd("one.inside")
	p.producer(1, one, [2]string{"t"})
	id := string(one.ID())

	wants := func(path, want string) {
		t.Helper()
		for _, path := range []string{
			path, strings.Replace(path, "/lookup?topic=t", "/nodes?", 1),
			strings.Replace(path, "/lookup?topic=t", "/v1/nsqds?zone=z", 1),
			strings.Replace(path, "/lookup?topic=t", "/v1/prometheus/nsqds?", 1),
		} {
			if a := p.do("GET " + path); !strings.Contains(a.body, `"`+want) {
				t.Errorf("%s: %d %s, want %s", path, a.status, a.body, want)
			}
		}
	}
	wants("/lookup?topic=t", "one.inside")
	if a := p.do("GET /lookup?topic=t&network=outside"); a.status != 400 ||
		!strings.Contains(a.body, `UNKNOWN_NETWORK: no nsqd has an address in \"outside\"`) {
		t.Errorf("an unknown network: %d %s", a.status, a.body)
	}
	p.address(id, "network=outside&address=one.example.com:14150&http_port=14151", "")
	wants("/lookup?topic=t&network=outside", "one.example.com")
	wants("/lookup?topic=t", "one.inside")
	if a := p.do("GET /lookup?topic=t&network=outside"); !strings.Contains(a.body,
		`"tcp_port":14150,"http_port":14151`) {
		t.Error(a.body)
	}
	if a := p.do("GET /v1/nsqds?network=outside"); !strings.Contains(a.body, `"id":"`+id+`"`) {
		t.Errorf("the identity changes: %s", a.body)
	}

	// The more specific of two overlapping ranges wins.
	p.address("*", "network=127.0.0.1&address=near", "")
	p.address("*", "network=127.0.0.0/8&address=far", "")
	wants("/lookup?topic=t", "near")
	wants("/lookup?topic=t&network=127.1.2.3/8", "far") // The range need not be canonical.
	wants("/lookup?topic=t&network=outside", "one.example.com")
	p.address("*", "network=127.0.0.1&remove", "")
	wants("/lookup?topic=t", "far")

	// A * stands for the first label of the announced name. An nsqd without a name keeps its IP address.
	p.address("*", "network=127.0.0.0/8&address=*.example.com", "")
	wants("/lookup?topic=t", "one.example.com")
	nameless := nsqd("10.0.0.9")
	nameless.Hostname = ""
	p.producer(2, nameless, [2]string{"t"})
	wants("/lookup?topic=t", "10.0.0.9")

	// nsqadmin names the node as it was shown.
	if a := p.do("POST /topic/tombstone?topic=t&node=one.example.com:4151"); a.status != 200 {
		t.Fatal(a.body)
	}
	if a := p.do("GET /lookup?topic=t"); strings.Contains(a.body, `"one.`) {
		t.Errorf("after a tombstone: %s", a.body)
	}
	if a := p.do("GET /v1/addresses"); strings.Count(a.body, `"network"`) != 2 {
		t.Error(a.body)
	}
}

func TestNetworkOutlivesItsLastAddress(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	p.producer(1, nsqd("announced"), [2]string{"t"})
	p.address("*", "network=127.0.0.0/8&address=far", "")
	for _, network := range []string{"outside", "127.0.0.1/32"} {
		p.address("*", "network="+network+"&address=near", "")
		p.address("*", "network="+network+"&remove", "")
	}
	for query, want := range map[string]string{
		"&network=outside":   `"broadcast_address":"announced"`,
		"&network=127.0.0.1": `"broadcast_address":"announced"`,
		"&network=outsid":    "UNKNOWN_NETWORK",
		"":                   `"broadcast_address":"far"`, // The emptied range does not hide the wider one.
	} {
		if a := p.do("GET /lookup?topic=t" + query); !strings.Contains(a.body, want) {
			t.Errorf("%q: %d %s, want %s", query, a.status, a.body, want)
		}
	}
	p.address("*", "network=outside&address=again", "")
	if a := p.do("GET /lookup?topic=t&network=outside"); !strings.Contains(a.body, `"again"`) {
		t.Errorf("with a new address: %d %s", a.status, a.body)
	}
}

func TestInvalidAddressesAreRejected(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	for _, c := range [][3]string{
		{"one", "network=outside&address=h", "is no nsqd"},
		{"one:4150", "address=h", "is not the name of a network"},
		{"one:4150", "network=10.0.0.0/99&address=h", "is not a range of addresses"},
		{"one:4150", "network=a/b&address=h", "is not a range of addresses"},
		{"one:4150", "network=::ffff:10.0.0.0/104&address=h", "write the IPv4 addresses"},
		{"one:4150", "network=172.18.0&address=h", "is not a range of addresses"},
		{"one:4150", "network=10.0.0.1-10.0.0.9&address=h", "is not a range of addresses"},
		{"one:4150", "network=172.18.0&remove", "has no address in 172.18.0"},
		{"one:4150", "network=outside&address=" + strings.Repeat("h", 300), "longer than 255 bytes"},
		{strings.Repeat("h", 300) + ":4150", "network=outside&address=h", "is no nsqd"},
		{"one:4150", "network=outside&address=h&http_port=x", "give an HTTP port"},
		{"one:4150", "network=outside", "INVALID_ADDRESS"},
		{"one:4150", "network=outside&address=http://h", "a URL cannot stand here"},
		{"one:4150", "network=outside&address=h:99999", "is not a port"},
		{"one:4150", "network=outside&address=h&http_port=0", "INVALID_ARG_PORT"},
		{"one:4150", "network=outside&remove", "one:4150 has no address in outside"},
	} {
		p.address(c[0], c[1], c[2])
	}
	if a := p.do("GET /v1/addresses"); a.body != `{"addresses":[]}` {
		t.Error(a.body)
	}
}

func TestAddressChangeWakesLongPolls(t *testing.T) {
	t.Parallel()
	p, waiting := waitingPeer(t)
	c := p.client(t)
	const target = "/lookup?topic=t&wait=30s&index="
	next := func(query, want string) {
		t.Helper()
		c.ask(target + p.do("GET /lookup?topic=t").header.Get("X-Lookupd-Index"))
		testutil.Eventually(t, waiting(1))
		p.address("*", query, "")
		if status, body, _ := c.answer(); status != 200 || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s", query, status, body)
		}
	}
	next("network=127.0.0.1&address=there", `"there"`)
	next("network=127.0.0.1&remove", `"one"`)
}

func TestHostnameChangeWakesLongPolls(t *testing.T) {
	t.Parallel()
	p, waiting := waitingPeer(t)
	p.address("*", "network=127.0.0.1&address=*.example.com", "")
	container := nsqd("10.0.0.5")
	container.Hostname = "old"
	p.producer(2, container, [2]string{"u"})
	c := p.client(t)
	c.ask("/lookup?topic=u&wait=60s&index=" + p.do("GET /lookup?topic=u").header.Get("X-Lookupd-Index"))
	testutil.Eventually(t, waiting(1))
	container.Hostname = "new"
	p.producer(3, container)
	testutil.Eventually(t, waiting(0))
	if _, body, _ := c.answer(); !strings.Contains(body, "new.example.com") {
		t.Error(body)
	}
}

func TestLaggingPeerTranslatesTombstoneAddress(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		c := newFakeCluster(t, "a", "b")
		a, b := serve(t, c.peers[0], on(network)), serve(t, c.peers[1], on(network))
		a.address("*", "network=127.0.0.1&address=*.example.com", "")
		c.setPaused(c.peers[1], true)
		a.producer(1, nsqd("one"), [2]string{"t"})
		caughtUp := time.AfterFunc(50*time.Millisecond, func() { c.setPaused(c.peers[1], false) })
		defer caughtUp.Stop()
		if got := b.do("POST /topic/tombstone?topic=t&node=one.example.com:4151"); got.status != 200 {
			t.Errorf("%d %s", got.status, got.body)
		}
		if got := a.do("GET /lookup?topic=t"); strings.Contains(got.body, "one.example.com") {
			t.Errorf("after a tombstone: %s", got.body)
		}
	})
}

// lateNode applies an entry just before it is read.
type lateNode struct {
	*fakeNode
	before atomic.Pointer[func()]
}

func (l *lateNode) View(fn func(*store.View) error) error {
	if do := l.before.Swap(nil); do != nil {
		(*do)()
	}
	return l.fakeNode.View(fn)
}

func TestNetworkAndResponseComeFromOneIndex(t *testing.T) {
	t.Parallel()
	late := &lateNode{}
	p, _ := waitingPeer(t, func(c *httpapi.Config) { late.fakeNode, c.Cluster = c.Cluster.(*fakeNode), late })
	set := func() {
		p.cluster.propose(p.id, registry.SetAddress{NSQD: registry.AllNSQDs, Network: "127.0.0.1/32", Host: "there"})
	}
	late.before.Store(&set)
	if a := p.do("GET /lookup?topic=t"); a.header.Get("X-Lookupd-Index") != "2" || !strings.Contains(a.body, "there") {
		t.Errorf("at index %s: %s", a.header.Get("X-Lookupd-Index"), a.body)
	}
}

func TestNetworkListenerSelectsItsNetworkAndRequiresTokens(t *testing.T) {
	t.Parallel()
	ports, err := testutil.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	address := fmt.Sprint("127.0.0.1:", ports[0])
	inside := serveRemote(t, func(c *httpapi.Config) {
		c.NetworkListeners = []httpapi.NetworkListener{{Network: "outside", Address: address}}
		c.Tokens.Lookup = fixedTokens(goodToken)
	})
	outside := &peer{t: t, stack: inside.stack, addr: address}
	inside.producer(1, nsqd("announced"), [2]string{"t"})
	want := func(p *peer, query, host string) {
		t.Helper()
		for _, path := range []string{"/lookup?topic=t&", "/nodes?", "/v1/nsqds?"} {
			a := p.do("GET "+path+query, "Authorization: Bearer "+goodToken)
			if !strings.Contains(a.body, `"broadcast_address":"`+host+`"`) {
				t.Errorf("%s: %d %s, want %s", path+query, a.status, a.body, host)
			}
		}
	}
	want(outside, "", "announced")
	for network, host := range map[string]string{"outside": "public", "other": "third", "127.0.0.0/8": "local"} {
		inside.cluster.propose(inside.id, registry.SetAddress{NSQD: registry.AllNSQDs, Network: network, Host: host})
	}
	want(inside, "", "local")
	want(outside, "", "public")
	want(outside, "network=other", "third")
	if a := outside.do("GET /lookup?topic=t"); a.status != 401 {
		t.Errorf("without a token: %d %s", a.status, a.body)
	}
}

// overtakenView calls during once, after it has opened a view and before that is read.
type overtakenView struct {
	*fakeNode
	during atomic.Pointer[func()]
}

func (n *overtakenView) View(fn func(*store.View) error) error {
	return n.fakeNode.View(func(v *store.View) error {
		if do := n.during.Swap(nil); do != nil {
			(*do)()
		}
		return fn(v)
	})
}

func TestOlderViewDoesNotUseNewerAddresses(t *testing.T) {
	t.Parallel()
	n := &overtakenView{fakeNode: newFakeCluster(t, "a").peers[0]}
	p := serve(t, n.fakeNode, func(c *httpapi.Config) { c.Cluster = n })
	p.producer(1, nsqd("one"), [2]string{"t"})
	n.during.Store(new(func() {
		p.cluster.propose(p.id, registry.SetAddress{NSQD: "one:4150", Network: "127.0.0.0/8", Host: "gateway"})
		p.do("GET /nodes")
	}))
	if a := p.do("GET /lookup?topic=t"); a.header.Get("X-Lookupd-Index") != "1" || contains(a.body, "gateway") {
		t.Errorf("got %s %v, want the address as of index 1", a.body, a.header)
	}
}
