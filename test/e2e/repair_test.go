package e2e_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// A repair has 2 s before consumers find the nsqd. The tests with consumers therefore do not run in parallel.

var repairFull = flag.Bool("repair-full", false, "run the tests of -repair-channels with hundreds of trials")

func repairTrials(usual, full int) int {
	if *repairFull {
		return full
	}
	return usual
}

// lookupServers are three lookupd peers or three nsqlookupds.
type lookupServers struct {
	tcp, http []string            // http omits a frozen server.
	last      *supervisor.Process // last is not the leader.
}

func (w *world) lookupPeers(flags ...string) (s lookupServers) {
	c := w.cluster(3, append(flags, stableLeader)...)
	l := leader(w.t, c)
	for _, p := range append([]*supervisor.Peer{l}, without(c.Peers, l)...) {
		s.tcp, s.http, s.last = append(s.tcp, p.TCPAddress()), append(s.http, p.HTTPAddress()), p.Process
	}
	return s
}

func (w *world) nsqlookupds() (s lookupServers) {
	for i := range 3 {
		p, tcp, http := w.nsqlookupd(fmt.Sprint("nsqlookupd", i))
		s.last, s.tcp, s.http = p, append(s.tcp, tcp), append(s.http, http)
	}
	return s
}

// TestRepairLosesNoMessageAtStart starts nsqds while a publisher waits. nsqlookupd's losses are only reported.
func TestRepairLosesNoMessageAtStart(t *testing.T) {
	servers := map[string]lookupServers{
		"default":    newWorld(t).lookupPeers(),
		repairFlag:   newWorld(t).lookupPeers(repairFlag),
		"nsqlookupd": newWorld(t).nsqlookupds(),
	}
	for _, scenario := range []struct {
		name          string
		starts, limit int
	}{
		{"eager", repairTrials(8, 200), 4},
		{"cutoff", repairTrials(4, 50), 4},
		{"frozen", repairTrials(3, 50), 10}, // These nsqds mostly wait.
	} {
		for kind, s := range servers {
			t.Run(scenario.name+"/"+kind, func(t *testing.T) {
				switch scenario.name {
				case "cutoff":
					s.tcp = cutOff(t, s.tcp...)
				case "frozen":
					must(t, s.last.Signal(syscall.SIGSTOP))
					s.http = s.http[:2]
				}
				var lossy atomic.Int64
				concurrently(t, scenario.starts, scenario.limit, func(t *testing.T, i int) {
					topic := fmt.Sprint(scenario.name, i)
					for _, address := range s.http {
						createChannels(t, address, topic)
					}
					n := newWorld(t).newNSQD(supervisor.NSQDConfig{
						Name: "nsqd", Lookupds: slices.Concat(s.tcp[i%3:], s.tcp[:i%3]),
					})
					check := func() {
						if n.lacksMessages(t, topic) {
							lossy.Add(1)
						}
					}
					if kind != "nsqlookupd" {
						check = subscribeAll(t, topic, s.http...)
					} else {
						// nsqlookupd has no long polls, so these consumers poll every 50 ms.
						for _, channel := range repairedChannels {
							consume(t, topic, channel, s.http...)
						}
					}
					must(t, n.Start())
					n.publishBacklog(t, topic)
					check()
				})
				if !t.Failed() {
					t.Logf("%s, %s: a channel lacks messages after %d of %d starts",
						kind, scenario.name, lossy.Load(), scenario.starts)
				}
			})
		}
	}
}

// lacksMessages reports whether a channel has missed a part of the backlog.
func (n *nsqd) lacksMessages(t *testing.T, name string) bool {
	t.Helper()
	n.waitRepaired(t, name)
	// This request returns once nsqd has copied the last message to all channels.
	mustPost(t, n.url("/topic/pause?topic="+name))
	topic, _, err := statsClient.Topic(within(t, patience), targetOf(n), name)
	must(t, err)
	return slices.ContainsFunc(topic.Channels, func(c nsqstats.Channel) bool { return c.Messages < backlogSize })
}

var repairSteps = []repairStep{
	{"/stats", "never"},
	{"/stats", "before"},
	{"/topic/pause", "never"},
	{"/topic/pause", "late"},
	{"/topic/pause", "before"},
	{"/channel/create", "before"},
	{"/topic/unpause", "never"},
	{"/topic/unpause", "before"},
}

func TestRepairSurvivesTheNSQD(t *testing.T) {
	t.Parallel()
	c := newWorld(t).cluster(3, repairFlag)
	lookupds := cutOff(t, c.TCPAddresses()...)
	concurrently(t, len(repairSteps), len(repairSteps), func(t *testing.T, i int) {
		w := newWorld(t)
		n := w.proxiedNSQD(t, "nsqd", lookupds...)
		w.start(n)
		for round := range repairTrials(2, 20) {
			topic := fmt.Sprintf("orders%d-%d", i, round)
			createChannels(t, c.Peers[0].HTTPAddress(), topic)
			held := n.holdAt(topic, repairSteps[i])
			n.publishBacklog(t, topic)
			held.wait(t)
			killed := round%2 == 1
			if killed {
				must(t, n.Kill())
			} else {
				must(t, n.Stop(patience))
			}
			w.start(n)
			if held.release(); killed { // It has lost its messages, and perhaps the topic.
				mustPost(t, n.url("/topic/create?topic="+topic))
				n.waitRepaired(t, topic)
			} else {
				n.wantBacklog(t, topic)
			}
		}
	})
}

// TestRepairOf covers the kinds of nsqds, with one peer.
func TestRepairOf(t *testing.T) {
	peer := newWorld(t).cluster(1, repairFlag).Peers[0]
	lookupds, ctl := cutOff(t, peer.TCPAddress()), "lookupctl -a "+peer.HTTPAddress()+" "
	run := func(topic string, test func(t *testing.T, w *world, topic string)) {
		t.Run(topic, func(t *testing.T) {
			createChannels(t, peer.HTTPAddress(), topic)
			test(t, newWorld(t), topic)
		})
	}
	wantDelivery := func(t *testing.T, n *nsqd, topic string) {
		t.Helper()
		waitForBacklog := subscribeAll(t, topic, peer.HTTPAddress())
		n.publishBacklog(t, topic)
		waitForBacklog()
	}

	run("plain", func(t *testing.T, w *world, topic string) {
		wantDelivery(t, w.nsqd("nsqd", lookupds...), topic)
		testutil.Eventually(t, func() error {
			count := metric(t, peer, `lookupd_channel_repairs_total{result="repaired"}`)
			history := mustGet(t, peer.URL("/v1/history"))
			if count != 1 || !strings.Contains(history, "channels_repaired") {
				return fmt.Errorf("the metric counts %v repairs, and the history is %s", count, history)
			}
			return nil
		})
	})
	for _, version := range []string{"1.2.0", "1.2.1"} {
		run("nsq-"+version, func(t *testing.T, w *world, topic string) {
			path := buildOldNSQ(t, version, "nsqd")
			n := w.newNSQD(supervisor.NSQDConfig{Name: "nsqd", Path: path, Lookupds: lookupds})
			w.start(n)
			wantDelivery(t, n, topic)
		})
	}
	run("tls-required", func(t *testing.T, w *world, topic string) {
		dir, https := filepath.Join(w.dir, "tls"), supervisor.Address(ports(t, 1)[0].HTTP)
		must(t, secrets.Create(dir, "nsq", secrets.Hosts{Names: []string{"localhost"}}, time.Now()))
		n := w.newNSQD(supervisor.NSQDConfig{Name: "nsqd", Lookupds: lookupds, Args: []string{
			"-tls-required=true", "-https-address=" + https,
			"-tls-cert=" + filepath.Join(dir, "http.pem"), "-tls-key=" + filepath.Join(dir, "http-key.pem"),
		}})
		must(t, n.Start())
		waitSession(t, peer, n.id(), "open", peer)
		waitForBacklog := subscribeAll(t, topic, peer.HTTPAddress())
		postBacklog(t, &http.Transport{}, "https://"+https, topic)
		waitForBacklog()
	})
	run("draining", func(t *testing.T, w *world, topic string) {
		n := w.nsqd("nsqd", lookupds...)
		n.publish(t, "unread", "This message keeps the drain from finishing.")
		showEverywhere(t, []*supervisor.Peer{peer}, "unread", n.id())
		w.mustShell(ctl + "nsqd drain " + n.id())
		wantDelivery(t, n, topic)
	})
	run("mapped", func(t *testing.T, w *world, topic string) {
		n := w.nsqd("nsqd", lookupds...)
		waitSession(t, peer, n.id(), "open", peer)
		// The mapping is for consumers, although its network includes the peer.
		w.mustShell(ctl + fmt.Sprintf("nsqd address %s 127.0.0.0/8 localhost:%d --http-port=%d",
			n.id(), n.ports.TCP, deadEnd(t)))
		wantDelivery(t, n, topic)
		showEverywhere(t, []*supervisor.Peer{peer}, topic, producerID("localhost", n.ports.TCP))
	})
	run("migrating", func(t *testing.T, w *world, topic string) {
		oldTCP, oldHTTP := oracle(t)
		wantDelivery(t, w.nsqd("nsqd", append([]string{oldTCP}, lookupds...)...), topic)
		testutil.Eventually(t, func() error {
			got := mustGet(t, "http://"+oldHTTP+"/channels?topic="+topic)
			if slices.ContainsFunc(repairedChannels, func(c string) bool { return !strings.Contains(got, c) }) {
				return fmt.Errorf("nsqlookupd has %s", got)
			}
			return nil
		})
	})
	run("paused", func(t *testing.T, w *world, topic string) {
		n := w.proxiedNSQD(t, "nsqd", lookupds...)
		w.storeTopics(t, n.nsqd, true, topic)
		w.start(n)
		n.publishBacklog(t, topic)
		var stats nsqstats.Topic
		eventually(t, func(ctx context.Context) (err error) {
			history := mustGet(t, peer.URL("/v1/history?topic="+topic))
			if !strings.Contains(history, "channels_repaired") {
				return fmt.Errorf("the history is %s", history)
			}
			stats, _, err = statsClient.Topic(ctx, targetOf(n.nsqd), topic)
			return err
		})
		if requests := n.requestsWith("pause?"); !stats.Paused || len(requests) > 0 {
			t.Errorf("the topic is %+v after %v", stats, requests)
		}
		mustPost(t, n.url("/topic/unpause?topic="+topic))
		n.wantBacklog(t, topic)
	})
}

func TestRepairOfManyTopicsDoesNotDelayAnotherNSQD(t *testing.T) {
	w := newWorld(t)
	peer := w.cluster(1, repairFlag).Peers[0]
	topics := make([]string, repairTrials(100, 1000))
	for i := range topics {
		topics[i] = fmt.Sprint("many", i)
		createChannels(t, peer.HTTPAddress(), topics[i])
	}
	createChannels(t, peer.HTTPAddress(), "orders")
	waitForBacklog := subscribeAll(t, "orders", peer.HTTPAddress())
	small, large := w.nsqd("small", cutOff(t, peer.TCPAddress())...), w.proxiedNSQD(t, "large", peer.TCPAddress())
	w.storeTopics(t, large.nsqd, false, topics...)
	w.start(large)
	testutil.Eventually(t, func() error {
		if len(large.requestsWith("/topic/pause")) == 0 {
			return errors.New("no repair has begun")
		}
		return nil
	})
	start := time.Now()
	small.publishBacklog(t, "orders")
	waitForBacklog()
	t.Logf("the consumers had all messages after %v, when %d of the other nsqd's %d topics were repaired",
		time.Since(start), len(large.requestsWith("/topic/unpause")), len(topics))
	for _, topic := range slices.Sorted(slices.Values(topics)) {
		large.waitRepaired(t, topic)
	}
	t.Logf("all were repaired after %v", time.Since(start))
}

// BenchmarkRepairDiscovery measures the time from the first PUB of a topic until a long poll returns the nsqd, which
// fetches its channels itself. The flag should add at most 50 ms to the median. Use it with -benchtime=50x.
func BenchmarkRepairDiscovery(b *testing.B) {
	for _, on := range []bool{false, true} {
		b.Run(fmt.Sprint("repair-channels=", on), func(b *testing.B) {
			w := newWorld(b)
			c := w.cluster(3, fmt.Sprint(repairFlag, "=", on))
			n := w.nsqd("nsqd", c.TCPAddresses()...)
			var times []time.Duration
			for b.Loop() {
				topic := fmt.Sprint("orders", len(times))
				createChannels(b, c.Peers[0].HTTPAddress(), topic)
				time.Sleep(200 * time.Millisecond) // Peers commit a burst of an nsqd's changes more slowly.
				times = append(times, timeDiscovery(b, c.Peers[len(times)%3], topic, n))
			}
			q := quantilesOf(times)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(q.p50.Seconds()*1000, "p50-ms")
			b.ReportMetric(q.max.Seconds()*1000, "max-ms")
		})
	}
}
