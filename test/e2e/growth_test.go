package e2e_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lookupd/lookupd/internal/supervisor"
	bench "github.com/lookupd/lookupd/test/bench/target"
)

// fleetShape says what the nsqds of a fleet register in each of their topics.
type fleetShape struct {
	name     string
	channel  func(n int) string
	departed bool // departed is set if the other nsqds have disconnected.
}

// BenchmarkNSQDAmongOthers measures the CPU time that a peer takes for one new nsqd, which connects, registers ten
// topics with a channel each, and disconnects. It subtracts what the peer takes meanwhile for the idle others. The
// fleets take turns, so that the machine's noise meets all of them. growth is the ratio of the largest fleet to the
// smallest, for which the goal is 1.5 at most. Use it with -benchtime=20x.
func BenchmarkNSQDAmongOthers(b *testing.B) {
	for _, shape := range []fleetShape{
		{name: "shared channels", channel: func(int) string { return "shared" }},
		{name: "a channel each", channel: func(n int) string { return fmt.Sprint("host", n) }},
		{name: "departed", channel: func(int) string { return "tail#ephemeral" }, departed: true},
	} {
		b.Run(shape.name, func(b *testing.B) {
			var fleets []*simulatedFleet
			for _, others := range []int{100, 1000, 10_000} {
				fleets = append(fleets, newSimulatedFleet(b, shape, others))
			}
			time.Sleep(15 * time.Second) // The peers take their snapshots.
			for b.Loop() {
				for _, f := range fleets {
					f.takeTurn(b)
				}
			}
			var each []float64
			for _, f := range fleets {
				idle := f.idleLoad() * f.elapsed.Seconds()
				each = append(each, (f.used.Seconds()-idle)*1000/float64(f.measured))
				b.ReportMetric(each[len(each)-1], fmt.Sprint("cpu-ms-among-", f.others))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(each[len(each)-1]/each[0], "growth")
		})
	}
}

const (
	simulatedTopics = 10
	nsqdsPerTurn    = 25
	// markerTopic is registered last, and only by the nsqd that is being measured.
	markerTopic = "zz"
)

// simulatedFleet has nsqds that identify as nsqd does and serve /info, each at a loopback address of its own.
type simulatedFleet struct {
	peer     *supervisor.Peer
	shape    fleetShape
	httpPort int
	others   int

	// These sum up the turns.
	measured      int
	used, elapsed time.Duration
}

// simulatedInfo is the IDENTIFY data of an nsqd, with its keys sorted. /info adds the start time.
type simulatedInfo struct {
	BroadcastAddress string `json:"broadcast_address"`
	Hostname         string `json:"hostname"`
	HTTPPort         int    `json:"http_port"`
	StartTime        int64  `json:"start_time,omitzero"`
	TCPPort          int    `json:"tcp_port"`
	Version          string `json:"version"`
}

func (f *simulatedFleet) info(host string) simulatedInfo {
	return simulatedInfo{
		BroadcastAddress: host, Hostname: "nsqd-" + host, HTTPPort: f.httpPort, TCPPort: fakePort, Version: "1.3.0",
	}
}

// newSimulatedFleet starts a peer and the other nsqds.
func newSimulatedFleet(b *testing.B, shape fleetShape, others int) *simulatedFleet {
	listener, err := net.Listen("tcp4", ":0")
	must(b, err)
	// The default allows a topic only 10,000 channels.
	c := newWorld(b).cluster(1, "-max-registrations=4000000", "-log-level=warn")
	f := &simulatedFleet{peer: c.Peers[0], shape: shape, others: others}
	f.httpPort = listener.Addr().(*net.TCPAddr).Port
	started := time.Now().Unix()
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		info := f.info(r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr).IP.String())
		info.StartTime = started
		_ = json.NewEncoder(w).Encode(info) // The peer retries.
	})}
	server.SetKeepAlivesEnabled(false)
	go func() { _ = server.Serve(listener) }() // It fails only when it is closed.
	b.Cleanup(func() { _ = server.Close() })

	conns := make([]*v1Conn, others)
	var starts errgroup.Group
	starts.SetLimit(16)
	for n := range conns {
		starts.Go(func() (err error) {
			conns[n], err = f.connect(n)
			return err
		})
	}
	must(b, starts.Wait())
	f.waitForRegistrations(b, 2*simulatedTopics*others)
	for _, conn := range conns {
		if shape.departed {
			must(b, conn.Close())
		} else {
			b.Cleanup(func() { _ = conn.Close() })
		}
	}
	if shape.departed {
		f.waitForRegistrations(b, 0)
	}
	return f
}

// connect starts nsqd number n, which registers its names and then the further topics.
func (f *simulatedFleet) connect(n int, further ...string) (*v1Conn, error) {
	host := netip.AddrFrom4([4]byte{127, 1, byte(n / 250), byte(1 + n%250)})
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: host.AsSlice()}}
	raw, err := dialer.Dial("tcp", f.peer.TCPAddress())
	if err != nil {
		return nil, err
	}
	commands := []string{"  V1" + identifyCommand(mustJSON(f.info(host.String())))}
	for topic := range simulatedTopics {
		commands = append(commands, fmt.Sprintf("REGISTER t%d %s\n", topic, f.shape.channel(n)))
	}
	for _, topic := range further {
		commands = append(commands, "REGISTER "+topic+"\n")
	}
	conn := newV1Conn(raw)
	for _, command := range commands {
		if response, err := conn.call(command); err != nil || strings.HasPrefix(response, "E_") {
			return nil, fmt.Errorf("%q: response %q, error %w", command, response, err)
		}
	}
	return conn, nil
}

func (f *simulatedFleet) waitForRegistrations(b *testing.B, want int) {
	var status struct{ Counts struct{ Registrations int } }
	for ctx := within(b, 10*time.Minute); ; time.Sleep(time.Second) {
		must(b, ctx.Err())
		if err := f.peer.GetJSON(ctx, "/v1/status", &status); err == nil && status.Counts.Registrations == want {
			return
		}
	}
}

// takeTurn measures some nsqds, one after another.
func (f *simulatedFleet) takeTurn(b *testing.B) {
	before, began := bench.CPUTime(f.peer.PID()), time.Now()
	for range nsqdsPerTurn {
		f.startAndStop(b, f.others+f.measured)
		f.measured++
	}
	f.used += bench.CPUTime(f.peer.PID()) - before
	f.elapsed += time.Since(began)
}

func (f *simulatedFleet) startAndStop(b *testing.B, n int) {
	waitUntilListed := func(want bool) {
		for ctx := within(b, patience); ; time.Sleep(2 * time.Millisecond) {
			_, body, err := supervisor.Get(ctx, f.peer.URL("/lookup?topic="+markerTopic))
			must(b, err)
			if strings.Contains(string(body), "broadcast_address") == want {
				return
			}
		}
	}
	conn, err := f.connect(n, markerTopic)
	must(b, err)
	waitUntilListed(true)
	must(b, conn.Close())
	waitUntilListed(false)
}

// idleLoad returns the share of a core that the peer takes while nothing changes.
func (f *simulatedFleet) idleLoad() float64 {
	time.Sleep(2 * time.Second)
	before, began := bench.CPUTime(f.peer.PID()), time.Now()
	time.Sleep(5 * time.Second)
	return float64(bench.CPUTime(f.peer.PID())-before) / float64(time.Since(began))
}
