package lab_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// A busy machine can only prolong a round trip, so the upper limit is left to the test of the relay in virtual time.
func TestFleetRoundTrip(t *testing.T) {
	lab.InOwnNetwork(t, func(t *testing.T, n *lab.Network) {
		lab.NewFleet(n, nil, lab.FleetConfig{})
		from := addHost(t, n, "first")
		for i := range 7 {
			to := addHost(t, n, fmt.Sprint("h", i))
			out, err := program(t.Context(), from, modeRoundTrip, listenAddress(to)).Output()
			must(t, err)
			got, err := time.ParseDuration(strings.Fields(string(out))[0])
			must(t, err)
			want := from.Delay + to.Delay
			t.Logf("the shortest round trip with a delay of %v takes %v", want, got)
			if got < want || want < time.Millisecond || want > 10*time.Millisecond {
				t.Error("want a delay of 1 to 10 ms, and no shorter round trip")
			}
			checkReach(t, from, to, reached) // This sends frames of the full size.
			from = to
		}
	})
}

// printRoundTrip prints the duration of the fastest of several TCP handshakes.
func printRoundTrip(address string) error {
	shortest := testutil.Timeout
	for range 20 {
		start := time.Now()
		conn, err := net.DialTimeout("tcp", address, testutil.Timeout)
		if err != nil {
			return err
		}
		shortest = min(shortest, time.Since(start))
		conn.Close()
	}
	fmt.Println(shortest)
	return nil
}

func TestFleetKinds(t *testing.T) {
	nsqd, nsqlookupd := lab.MustBuild(t, lab.NSQCommand("nsqd")), lab.MustBuild(t, lab.NSQCommand("nsqlookupd"))
	lab.InOwnNetwork(t, func(t *testing.T, n *lab.Network) {
		g, dir := lab.NewGroup(t)
		fleet := lab.NewFleet(n, g, lab.FleetConfig{NSQD: nsqd, Dir: dir})
		host, err := n.AddHost("server")
		must(t, err)
		server, err := lab.NewNSQLookupd(g, lab.NSQLookupdConfig{
			Name: "server", Path: nsqlookupd, Dir: dir, Host: host,
		})
		must(t, err)
		must(t, lab.Start(t.Context(), server))
		for _, kind := range lab.Kinds() {
			t.Run(string(kind), func(t *testing.T) { testKind(t, fleet, server, kind) })
		}
	})
}

// testKind restarts an nsqd that has a message, and checks how a server and a consumer see it.
func testKind(t *testing.T, fleet *lab.Fleet, server *lab.NSQLookupd, kind lab.Kind) {
	d, err := fleet.NewNSQD(kind, []string{server.TCPAddress})
	must(t, err)
	topic, firstHost := d.Name(), d.Host
	must(t, d.Start())
	must(t, d.Publish(t.Context(), topic, "stored"))
	checkSourceAddress(t, server, d, kind)

	must(t, d.Stop(testutil.Timeout))
	must(t, lab.Start(t.Context(), d))
	if moved := d.Host != firstHost; moved != (kind == lab.Moving) {
		t.Errorf("the address was %s, and is %s after a restart", firstHost, d.Host)
	}

	consumer, err := lab.NewConsumer(lab.ConsumerConfig{Topic: topic, Channel: "c", PollInterval: time.Second / 10})
	must(t, err)
	defer consumer.Close()
	must(t, consumer.ConnectToNSQLookupd(server.HTTPAddress))
	testutil.Eventually(t, func() error { return consumer.Expect("stored") })
}

// checkSourceAddress checks what a server finds at the address that an nsqd connects from, on the announced port.
func checkSourceAddress(t *testing.T, server *lab.NSQLookupd, d *lab.NSQD, kind lab.Kind) {
	url := "http://" + server.HTTPAddress + "/lookup?topic=" + d.Name()
	testutil.Eventually(t, func() error { return supervisor.WantOK(t.Context(), url) })
	_, body, err := supervisor.Get(t.Context(), url)
	must(t, err)
	var lookup struct {
		Producers []struct {
			Hostname      string `json:"hostname"`
			RemoteAddress string `json:"remote_address"`
			HTTPPort      int    `json:"http_port"`
		}
	}
	must(t, json.Unmarshal(body, &lookup))
	if len(lookup.Producers) != 1 || lookup.Producers[0].Hostname != d.Name() {
		t.Fatalf("the lookup returns %s, want only %s", body, d.Name())
	}
	source, _, _ := strings.Cut(lookup.Producers[0].RemoteAddress, ":")
	_, body, err = supervisor.Get(t.Context(), fmt.Sprintf("http://%s:%d/ping", source, lookup.Producers[0].HTTPPort))
	ok := string(body) == "OK"
	switch kind {
	case lab.Published, lab.SNAT:
		ok = errors.Is(err, syscall.ECONNREFUSED)
	case lab.TLS:
		ok = strings.Contains(string(body), "TLS_REQUIRED")
	}
	if !ok {
		t.Errorf("unexpected response at the source address and announced port: %q, error %v", body, err)
	}
}
