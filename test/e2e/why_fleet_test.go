package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// TestWhyOnLargeFleet examines 10,000 topics, each on two of 200 simulated nsqds. One nsqd hangs, one channel is
// abandoned, and 30 have lost their consumers.
func TestWhyOnLargeFleet(t *testing.T) {
	if _, err := exec.LookPath("script"); err != nil {
		testutil.SkipMissing(t, "script")
	}
	const nsqds, topics, hanging = 200, 10_000, 100
	w := newWorld(t)
	c := w.cluster(3, stableLeader)
	stats := make([]nsqstats.Stats, nsqds)
	for i := range topics {
		channel := nsqstats.Channel{Name: "work", Clients: []nsqstats.Client{{RemoteAddress: "c:1", Ready: 10}}}
		if i == 7777 {
			channel = nsqstats.Channel{Name: "forgotten", Depth: 500_000, OnDisk: 490_000}
		} else if i < 30 {
			channel = nsqstats.Channel{Name: "work", Depth: 5}
		}
		for _, n := range []int{i % nsqds, (i + 1) % nsqds} {
			topic := nsqstats.Topic{Name: fmt.Sprintf("topic%04d", i), Channels: []nsqstats.Channel{channel}}
			stats[n].Topics = append(stats[n].Topics, topic)
		}
	}
	f := fleet{conns: make([]*v1Conn, nsqds)}
	t.Cleanup(f.close)
	infos, errs := make([]registry.ProducerInfo, nsqds), make(chan error, nsqds)
	for i := range nsqds {
		infos[i] = simulateNSQD(t, stats[i], i == hanging)
		conn, err := dialV1(c.Peers[i%len(c.Peers)].TCPAddress())
		must(t, err)
		f.conns[i] = conn
		must(t, conn.Identify(supervisor.Loopback, infos[i].Hostname, "1.3.0", infos[i].TCPPort, infos[i].HTTPPort))
		var registers strings.Builder
		for _, topic := range stats[i].Topics {
			fmt.Fprintf(&registers, "REGISTER %s %s\n", topic.Name, topic.Channels[0].Name)
		}
		go func() { errs <- f.declare(conn, registers.String()) }()
	}
	for range nsqds {
		must(t, <-errs)
	}
	testutil.Eventually(t, func() error {
		var status struct{ Counts registry.Counts }
		err := getJSON(t.Context(), c.Peers[0], "/v1/status", &status)
		if err == nil && status.Counts.Registrations != 4*topics {
			err = fmt.Errorf("%d registrations", status.Counts.Registrations)
		}
		return err
	})

	start := time.Now()
	screen := w.mustShell("script -qec 'lookupctl why --no-color -a " + c.Peers[0].HTTPAddress() + "' /dev/null")
	took := time.Since(start)
	if budget := 10 * time.Second; took > budget {
		overBudget(t, "why took %v, want at most %v", took, budget)
	}
	const eraseLine = "\r\x1b[K"
	if !strings.Contains(screen, eraseLine+fmt.Sprintf("Examined %d of %d nsqds", nsqds-1, nsqds)) {
		t.Fatalf("no progress in %q", screen)
	}
	result := screen[strings.LastIndex(screen, eraseLine)+len(eraseLine):]
	t.Logf("took %v:\n%s", took, result)
	for _, want := range []string{
		`^Messages in 2s.*\nCHANNEL.*\ntopic7777/forgotten +0 +0 +0 +0 +1000000 +0 +0 +none`,
		`\ntopic7777/forgotten +warn +channel_abandoned +2 +1000000`,
		regexp.QuoteMeta(string(infos[hanging].ID()) + " accepts connections, but does not respond"),
		`More findings: 29 no_consumer\.`,
	} {
		if !regexp.MustCompile(want).MatchString(result) {
			t.Errorf("the output does not match %s", want)
		}
	}
	if lines := strings.Count(result, "\n"); lines > 24 {
		t.Errorf("the output has %d lines, more than one screen", lines)
	}
}

// simulateNSQD serves fixed statistics and accepts IDENTIFY. If it hangs, it only accepts connections.
func simulateNSQD(t *testing.T, stats nsqstats.Stats, hangs bool) registry.ProducerInfo {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = tcp.Close() })
	mux := http.NewServeMux()
	server := httptest.NewUnstartedServer(mux)
	t.Cleanup(server.Close)
	info := registry.ProducerInfo{
		BroadcastAddress: supervisor.Loopback, Hostname: "simulated",
		TCPPort: tcp.Addr().(*net.TCPAddr).Port, HTTPPort: server.Listener.Addr().(*net.TCPAddr).Port,
	}
	if hangs {
		return info
	}
	stats.Health = nsqstats.Healthy
	for path, document := range map[string]any{"/info": info, "/stats": stats} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(document) })
	}
	server.Start()
	go func() {
		for conn, err := tcp.Accept(); err == nil; conn, err = tcp.Accept() {
			_, _ = io.WriteString(conn, "\x00\x00\x00\x06\x00\x00\x00\x00OK")
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	return info
}

func TestWhyWhenAnNSQDCrashesBetweenTheSamples(t *testing.T) {
	t.Parallel()
	s := newScene(t, 1)
	s.topic, s.flags = "orders", []string{"--interval=5s"}
	s.offer(s.a)
	killed := make(chan error, 1)
	time.AfterFunc(time.Second, func() { killed <- s.a.Kill() })
	d := s.why(s.topic)
	must(t, <-killed)
	if d.Cause != "nsqd_gone" || len(d.Findings) != 1 {
		t.Errorf("want only nsqd_gone, got %+v", d.Findings)
	}
}
