package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/registry"
)

// processOf returns what a peek needs to know of an nsqd.
func processOf(t *testing.T, n *nsqd) nsqapi.Process {
	t.Helper()
	address := net.JoinHostPort(n.host, strconv.Itoa(n.ports.HTTP))
	return nsqapi.Process{NSQD: nsqapi.NSQD{Address: address}, TCPAddress: n.id(), StartTime: statsOf(t, n).StartTime}
}

func statsOf(t *testing.T, n *nsqd) nsqstats.Stats {
	t.Helper()
	stats, err := nsqstats.Parse([]byte(mustGet(t, n.url("/stats?format=json"))), "")
	must(t, err)
	return stats
}

func TestDrainWaitRevealsUncountedMessages(t *testing.T) {
	t.Parallel()
	s := newScene(t, 1)
	s.topic = "orders"
	n := s.crashWithUncountedMessages()
	drain := "lookupctl -a " + s.cluster.Peers[0].HTTPAddress() + " nsqd drain --wait " + n.id()
	result := make(chan string, 1)
	go func() {
		out, err := s.shell(within(t, 3*patience), drain)
		result <- fmt.Sprint(out, err)
	}()
	s.awaitChannel(n, func(c nsqstats.Channel) bool { return c.Miscounted && c.Requeued == 1 && len(c.Clients) == 0 })

	var attempts atomic.Int64
	s.consumer(nil, func(m *nsq.Message) error { attempts.Add(int64(m.Attempts)); return nil })
	if out := <-result; !strings.Contains(out, "You can stop it.\n") || attempts.Load() != uncounted+1 {
		t.Errorf("%d messages have had %d attempts:\n%s", uncounted, attempts.Load(), out)
	}
}

func TestPeekLeavesEvidenceOnAnNSQDWithoutAMemoryQueue(t *testing.T) {
	t.Parallel()
	s := scene{world: newWorld(t), t: t, topic: "orders", channel: sceneChannel}
	n := s.startNSQD(supervisor.NSQDConfig{Name: "nsqd", Args: []string{"-mem-queue-size=0", "-sync-timeout=1h"}})
	s.on(n, "/topic/create")
	s.on(n, "/channel/create")
	must(t, n.Stop(patience)) // From now on the channel has a file with its depth.
	s.start(n)
	s.publish(n, uncounted)
	s.awaitChannel(n, func(c nsqstats.Channel) bool { return c.Depth == uncounted })
	must(t, n.Kill())
	// The topic would deliver its messages again, unless it had synced its own queue before the crash.
	must(t, os.Remove(filepath.Join(s.dir, "nsqd", s.topic+".diskqueue.000000.dat")))
	s.start(n)
	s.awaitChannel(n, func(c nsqstats.Channel) bool { return c.MayHideMessages() })

	names := []registry.Name{{Topic: s.topic, Channel: s.channel}}
	found, errs := nsqapi.New(nil).Peek(t.Context(), processOf(t, n), names)
	if c := statsOf(t, n).Channels("")[0]; !found[0] || !c.Miscounted || c.Deferred != 1 || c.InFlight != 0 {
		t.Errorf("Peek() = %v, %v, and the channel is %+v", found, errs, c)
	}
}

func TestPeekCreatesAndRemovesNoName(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n, other := w.nsqd("nsqd"), w.nsqd("other")
	mustPost(t, n.url("/topic/create?topic=t%23ephemeral"))
	mustPost(t, n.url("/channel/create?topic=t%23ephemeral&channel=durable"))
	mustPost(t, n.url("/channel/create?topic=t%23ephemeral&channel=c%23ephemeral"))
	names := []registry.Name{
		{Topic: "t#ephemeral", Channel: "durable"},
		{Topic: "t#ephemeral", Channel: "c#ephemeral"},
		{Topic: "t#ephemeral", Channel: "deleted"},
		{Topic: "deleted", Channel: "c"},
	}
	client, process := nsqapi.New(nil), processOf(t, n)
	found, errs := client.Peek(t.Context(), process, names)
	if found[0] || errs[0] != nil || errs[1] == nil || errs[2] == nil || errs[3] == nil {
		t.Errorf("Peek() = %v, %v", found, errs)
	}
	if stats := statsOf(t, n); len(stats.Topics) != 1 || len(stats.Channels("")) != 2 {
		t.Errorf("the nsqd has %+v", stats.Topics)
	}

	restarted := process
	restarted.StartTime--
	if _, errs := client.Peek(t.Context(), restarted, names[:1]); errs[0] == nil {
		t.Error("the peek at another process counts")
	}

	process.TCPAddress = other.id()
	if _, errs := client.Peek(t.Context(), process, names[:1]); errs[0] == nil || len(statsOf(t, other).Topics) > 0 {
		t.Errorf("Peek() = %v, and the other nsqd has %+v", errs, statsOf(t, other).Topics)
	}
}

func TestPeekRecognizesADemandForCredentials(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	tlsArgs, _ := w.requireTLS()
	for name, args := range map[string][]string{"tls": tlsArgs, "auth": w.requireAuth("t")} {
		n := w.startNSQD(supervisor.NSQDConfig{Name: name, Args: args})
		mustPost(t, n.url("/topic/create?topic=t"))
		mustPost(t, n.url("/channel/create?topic=t&channel=c"))
		_, errs := nsqapi.New(nil).Peek(t.Context(), processOf(t, n), []registry.Name{{Topic: "t", Channel: "c"}})
		if !errors.Is(errs[0], nsqapi.ErrNeedsCredentials) {
			t.Errorf("%s: got %v", name, errs[0])
		}
	}
}
