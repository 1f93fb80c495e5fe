package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// nameServerOfTest is what this process asks in place of the machine's name server, unless its address is "".
var nameServerOfTest struct {
	sync.Mutex
	address   string
	questions []net.Conn
}

func init() {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		own := &nameServerOfTest
		own.Lock()
		defer own.Unlock()
		if own.address == "" {
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		question, err := new(net.Dialer).DialContext(ctx, "udp", own.address)
		if err == nil {
			own.questions = append(own.questions, question)
		}
		return question, err
	}}
}

// slowLookup is longer than a starting peer waits for DNS, and shorter than the resolver's default timeout of 5 s.
const slowLookup = 2500 * time.Millisecond

// dnsZone controls the responses of nameServer.
type dnsZone struct {
	down  atomic.Bool
	slow  atomic.Bool // slow delays each response by slowLookup.
	hosts sync.Map    // Maps the first label of a name to its IPv4 address, as a string.
}

// nameServer resolves each name that is not in the zone to 127.0.0.1.
func nameServer(t *testing.T) *dnsZone {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	zone := &dnsZone{}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for query := make([]byte, 512); ; {
			n, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			const header, typeA = 12, 1
			end := bytes.IndexByte(query[header:n], 0)
			if end < 0 || zone.down.Load() {
				continue
			}
			question := query[header : header+end+5] // name, type, class
			answers := byte(0)
			if question[end+2] == typeA {
				answers = 1
			}
			answer := append([]byte{query[0], query[1], 0x81, 0x80, 0, 1, 0, answers, 0, 0, 0, 0}, question...)
			if answers == 1 { // for the name at offset 12, class IN, to be kept for 1 s
				ip, _ := zone.hosts.LoadOrStore(string(question[1:1+question[0]]), "127.0.0.1")
				answer = append(answer, 0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 1, 0, 4)
				answer = append(answer, net.ParseIP(ip.(string)).To4()...)
			}
			respond := func() { _, _ = conn.WriteTo(answer, from) } // The resolver retries if this fails.
			if zone.slow.Load() {
				time.AfterFunc(slowLookup, respond)
			} else {
				respond()
			}
		}
	}()
	own := &nameServerOfTest
	own.Lock()
	own.address = conn.LocalAddr().String()
	own.Unlock()
	t.Cleanup(func() {
		own.Lock()
		defer own.Unlock()
		own.address = ""
		for _, question := range own.questions { // else who asked waits for some time
			_ = question.Close()
		}
		_ = conn.Close()
		<-ended
	})
	return zone
}

// TestNameServerDown: peers know each other by name. They elect a leader without a name server, and one
// that starts meanwhile finds the others.
func TestNameServerDown(t *testing.T) {
	zone := nameServer(t)
	ports, err := testutil.FreePorts(3)
	if err != nil {
		t.Fatal(err)
	}
	peers := startCluster(t, kernel, 3, func(c *cluster.Config) {
		port := strconv.Itoa(ports[0])
		ports = ports[1:]
		c.PeerAddress, c.PeerAdvertise = "127.0.0.1:"+port, "peer-"+port+".example.:"+port
	})
	peers[0].propose(registry.CreateTopic{Topic: "before"})
	zone.down.Store(true)
	leader, followers := leaderOf(t, peers)
	leader.stop()
	followers[0].propose(registry.CreateTopic{Topic: "meanwhile"})
	leader.start()
	leader.waitReady()
	leader.propose(registry.CreateTopic{Topic: "back"})
}

func TestNewPeersFormAClusterWhileDNSIsSlow(t *testing.T) {
	nameServer(t).slow.Store(true)
	ports, err := testutil.FreePorts(4)
	if err != nil {
		t.Fatal(err)
	}
	nameOf := func(port int) string { return fmt.Sprintf("port-%d.example.:%d", port, port) }
	var peers []*testPeer
	for i, name := range []string{"a", "b"} {
		peerPort, gossipPort := ports[2+i], ports[i]
		peers = append(peers, startPeer(t, kernel, name, func(c *cluster.Config) {
			c.PeerAddress, c.PeerAdvertise = fmt.Sprint("127.0.0.1:", peerPort), nameOf(peerPort)
			c.GossipAddress, c.GossipAdvertise = fmt.Sprint("127.0.0.1:", gossipPort), nameOf(gossipPort)
			c.BootstrapExpect, c.Join = 2, []string{nameOf(ports[0]), nameOf(ports[1])}
		}))
	}
	for _, p := range peers {
		p.waitReady()
	}
}
