package discovery_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
)

const (
	diskFull     = "E_PUB_FAILED PUB failed no space left on device"
	unauthorized = `E_UNAUTHORIZED AUTH failed for PUB on "forbidden" ""`
	tlsRequired  = "E_INVALID cannot PUB in current state (TLS required)"
)

func statusOf(p *discovery.Producer, address string) discovery.NSQDStatus {
	for _, n := range p.NSQDs() {
		if n.Address == address {
			return n
		}
	}
	return discovery.NSQDStatus{}
}

func awaitState(t *testing.T, p *discovery.Producer, state discovery.State, address string) {
	t.Helper()
	eventually(t, "the nsqd is "+string(state), func() bool { return statusOf(p, address).State == state })
}

// publishUntil publishes until each of the nsqds has a state.
func publishUntil(t *testing.T, p *discovery.Producer, state discovery.State, addresses ...string) {
	t.Helper()
	eventually(t, "the nsqds are "+string(state), func() bool {
		mustPublish(t, p)
		return !slices.ContainsFunc(addresses, func(a string) bool { return statusOf(p, a).State != state })
	})
}

// connectedProducer returns a producer and its nsqds, which are all ready.
func connectedProducer(t *testing.T, options discovery.Options, count int) (*discovery.Producer, []*fakeNSQD) {
	t.Helper()
	nsqds, addresses := newNSQDs(t, count)
	p := newProducer(t, options, newLookupd(t, addresses...).URL)
	publishUntil(t, p, discovery.StateReady, addresses...)
	return p, nsqds
}

func wantPublished(t *testing.T, done <-chan *nsq.ProducerTransaction, count int) {
	t.Helper()
	for range count {
		if err := receive(t, done, "a result").Error; err != nil {
			t.Fatal(err)
		}
	}
}

func totalAttempts(nsqds []*fakeNSQD) (total int) {
	for _, n := range nsqds {
		total += n.attemptCount()
	}
	return total
}

func TestNSQDThatFailsGetsOneMessageForEachBackoff(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{diskFull, tlsRequired} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			lines := make(chan string, 100)
			logger := slog.New(slog.NewTextHandler(lineWriter(lines), nil))
			p, nsqds := connectedProducer(t, discovery.Options{Logger: logger}, 2)
			bad := nsqds[0]
			bad.failWith(reason)
			publishUntil(t, p, discovery.StateEjected, bad.address)
			if err := statusOf(p, bad.address).Err; err == nil || err.Error() != reason {
				t.Errorf("the status has the error %v, want nsqd's reason", err)
			}

			awaitState(t, p, discovery.StateRecovering, bad.address)
			tested := make(chan struct{}, 100)
			block, resume := hang(t)
			bad.onPublish(func(string) string { tested <- struct{}{}; block(); return reason })
			done := make(chan *nsq.ProducerTransaction, 50)
			mustPublishAsync(t, p, cap(done), done)
			receive(t, tested, "the message that tests the nsqd")
			wantPublished(t, done, cap(done)-1)
			if state := statusOf(p, bad.address).State; state != discovery.StateRecovering {
				t.Errorf("the nsqd is %s, so other messages have waited for it too", state)
			}
			resume()
			wantPublished(t, done, 1)

			bad.failWith("")
			publishUntil(t, p, discovery.StateReady, bad.address)
			for _, want := range []string{"ejected an nsqd", "has recovered"} {
				if line := receive(t, lines, "a log line"); !strings.Contains(line, want) {
					t.Errorf("got the log line %q, want %q", line, want)
				}
			}
		})
	}
}

func TestRefusedMessageDoesNotCountAsRecovery(t *testing.T) {
	t.Parallel()
	p, nsqds := connectedProducer(t, discovery.Options{}, 2)
	bad := nsqds[0]
	bad.failWith(diskFull)
	publishUntil(t, p, discovery.StateEjected, bad.address)
	awaitState(t, p, discovery.StateRecovering, bad.address)
	bad.failWith("E_BAD_MESSAGE PUB message too big")
	if err := p.Publish("orders", []byte("m")); !errors.Is(err, discovery.ErrInvalid) {
		t.Fatalf("got %v, want ErrInvalid from the recovering nsqd", err)
	}
	if status := statusOf(p, bad.address); status.Err == nil {
		t.Fatalf("the nsqd is %s without an error, although it has taken no message", status.State)
	}
	awaitState(t, p, discovery.StateRecovering, bad.address)
}

// An nsqd whose disk hangs still sends heartbeats, and would pass a handshake.
func TestNSQDThatHangsInPublishCostsOneAttempt(t *testing.T) {
	t.Parallel()
	p, nsqds := connectedProducer(t, discovery.Options{}, 2)
	bad := nsqds[0]
	block, resume := hang(t)
	bad.onPublish(func(string) string { block(); return "" })
	publishUntil(t, p, discovery.StateEjected, bad.address)
	for start := time.Now(); time.Since(start) < 2*time.Second; time.Sleep(time.Millisecond) { // The backoff ends.
		mustPublish(t, p)
		if state := statusOf(p, bad.address).State; state != discovery.StateEjected {
			t.Fatalf("the nsqd is %s although it has not responded", state)
		}
	}
	resume()
	publishUntil(t, p, discovery.StateReady, bad.address)
}

func TestSlowNSQDGetsNoDuplicate(t *testing.T) {
	t.Parallel()
	p, nsqds := connectedProducer(t, discovery.Options{}, 1)
	slow := nsqds[0]
	before := len(slow.received())
	slow.onPublish(func(string) string { time.Sleep(1200 * time.Millisecond); return "" })
	for range 2 { // The second message goes to an nsqd that has been ejected.
		mustPublish(t, p)
		if state := statusOf(p, slow.address).State; state == discovery.StateReady {
			t.Error("a late response has made the nsqd ready")
		}
	}
	p.Stop()
	if got := len(slow.received()) - before; got != 2 {
		t.Errorf("the nsqd has %d messages, want 2", got)
	}
}

// The other nsqd is ejected while the queue forms, and no new message arrives to test it.
func TestMessagesLeaveTheQueueOfSlowNSQD(t *testing.T) {
	t.Parallel()
	p, nsqds := connectedProducer(t, discovery.Options{}, 2)
	slow, other := nsqds[0], nsqds[1]
	other.failWith(diskFull)
	publishUntil(t, p, discovery.StateEjected, other.address)
	slow.onPublish(func(string) string { time.Sleep(200 * time.Millisecond); return "" })
	done := make(chan *nsq.ProducerTransaction, 100) // The slow nsqd would need 20 s.
	mustPublishAsync(t, p, cap(done), done)
	wantPublished(t, done, 1)
	other.failWith("")
	wantPublished(t, done, cap(done)-1)
}

func TestEquallySlowNSQDsGetNoDuplicates(t *testing.T) {
	t.Parallel()
	p, nsqds := connectedProducer(t, discovery.Options{}, 2)
	before, slowUntil := totalAttempts(nsqds), time.Now().Add(1400*time.Millisecond)
	for _, n := range nsqds {
		n.onPublish(func(string) string { time.Sleep(min(200*time.Millisecond, time.Until(slowUntil))); return "" })
	}
	mustPublishAsync(t, p, 60, nil)
	p.Stop()
	if got := totalAttempts(nsqds) - before; got != 60 {
		t.Errorf("60 messages took %d attempts", got)
	}
}

func TestStalledFirstMessageOfTopicDoesNotBlockOtherTopics(t *testing.T) {
	t.Parallel()
	nsqd, config := newNSQD(t, nil), nsq.NewConfig()
	config.AuthSecret = "secret"
	p, err := discovery.NewProducer(config, newLookupd(t, nsqd.address).URL)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop()
	mustPublish(t, p)
	block, resume := hang(t)
	defer resume()
	nsqd.onPublish(func(topic string) string {
		if topic == "new" {
			block()
		}
		return ""
	})
	if err := p.PublishAsync("new", []byte("m"), nil); err != nil {
		t.Fatal(err)
	}
	awaitState(t, p, discovery.StateEjected, nsqd.address)
	mustPublish(t, p)
}

func TestSlowHandshakesDoNotMakeOneMessageDialTheFleet(t *testing.T) {
	t.Parallel()
	var handshakes atomic.Int64
	var addresses []string
	for range 200 {
		n := newNSQD(t, func() { handshakes.Add(1); time.Sleep(1200 * time.Millisecond) })
		addresses = append(addresses, n.address)
	}
	mustPublish(t, newProducer(t, discovery.Options{}, newLookupd(t, addresses...).URL))
	if got := handshakes.Load(); got > 100 {
		t.Errorf("one message has made %d handshakes", got)
	}
}

func TestMessagesAvoidNSQDsThatNeverCompleteTheHandshake(t *testing.T) {
	t.Parallel()
	block, _ := hang(t)
	addresses := []string{nsqdThatAgrees(t)}
	for range 40 { // One second for each would exceed PublishTimeout.
		addresses = append(addresses, newNSQD(t, block).address)
	}
	p := newProducer(t, discovery.Options{}, newLookupd(t, addresses...).URL)
	for range 100 {
		mustPublish(t, p)
	}
}

func TestMessagesTryEjectedNSQDsIfThereIsNoOther(t *testing.T) {
	t.Parallel()
	p, nsqds := connectedProducer(t, discovery.Options{}, 8)
	for _, n := range nsqds {
		n.failWith(diskFull)
	}
	before, done := totalAttempts(nsqds), make(chan *nsq.ProducerTransaction, 1)
	mustPublishAsync(t, p, 1, done)
	eventually(t, "an ejected nsqd was tried", func() bool { return totalAttempts(nsqds) > before+len(nsqds) })
	nsqds[5].failWith("")
	if err := receive(t, done, "the result").Error; err != nil {
		t.Errorf("full disks have failed the message for good: %v", err)
	}
}

func TestRefusedMessageIsFinalAndSparesTheOthers(t *testing.T) {
	t.Parallel()
	p, nsqds := connectedProducer(t, discovery.Options{}, 2)
	for _, n := range nsqds {
		n.refuseTopic("large", "E_BAD_MESSAGE PUB message too big 2000 > 1024")
	}
	before, done := totalAttempts(nsqds), make(chan *nsq.ProducerTransaction, 200)
	for i := range cap(done) {
		topic := "orders"
		if i%20 == 0 {
			topic = "large"
		}
		if err := p.PublishAsync(topic, []byte("m"), done, topic); err != nil {
			t.Fatal(err)
		}
	}
	for range cap(done) {
		result := receive(t, done, "a result")
		if result.Args[0] == "large" && !errors.Is(result.Error, discovery.ErrInvalid) {
			t.Errorf("a large message: got %v, want ErrInvalid", result.Error)
		}
		if result.Args[0] == "orders" && result.Error != nil {
			t.Errorf("a good message: %v", result.Error)
		}
	}
	if got := totalAttempts(nsqds) - before; got != cap(done) {
		t.Errorf("the nsqds have processed %d attempts, want one for each of the %d messages", got, cap(done))
	}
	for _, n := range p.NSQDs() {
		if n.Err != nil {
			t.Errorf("%s is %s: %v", n.Address, n.State, n.Err)
		}
	}
}

func TestBriefFailureOfAuthServerFailsOnlyOneMessage(t *testing.T) {
	t.Parallel()
	p, nsqds := connectedProducer(t, discovery.Options{}, 1)
	var hasFailed atomic.Bool
	nsqds[0].onPublish(func(string) string {
		if hasFailed.Swap(true) {
			return ""
		}
		time.Sleep(200 * time.Millisecond) // The other messages queue behind this one.
		return "E_AUTH_FAILED AUTH failed"
	})
	done, failed := make(chan *nsq.ProducerTransaction, 100), 0
	mustPublishAsync(t, p, cap(done), done)
	for range cap(done) {
		if receive(t, done, "a result").Error != nil {
			failed++
		}
	}
	if failed > 1 {
		t.Errorf("%d messages have failed, but nsqd has refused one", failed)
	}
}

func TestRefusedTopicAvoidsNSQDWithoutEjectingIt(t *testing.T) {
	t.Parallel()
	p, nsqds := connectedProducer(t, discovery.Options{}, 2)
	strict := nsqds[0]
	strict.refuseTopic("forbidden", unauthorized)
	before := strict.attemptCount()
	for range 50 {
		if err := p.Publish("forbidden", []byte("m")); err != nil {
			t.Fatal(err)
		}
		if err := statusOf(p, strict.address).Err; err != nil {
			t.Fatalf("the nsqd is ejected: %v", err)
		}
	}
	if got := strict.attemptCount() - before; got != 1 {
		t.Errorf("the topic was sent %d times to the nsqd that refuses it, want once", got)
	}
	before = len(strict.received())
	eventually(t, "it gets other topics", func() bool { mustPublish(t, p); return len(strict.received()) > before })
}

func TestRefusalIsFinalOnlyIfEveryNSQDRefuses(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{unauthorized, tlsRequired} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			p, nsqds := connectedProducer(t, discovery.Options{}, 20)
			for _, n := range nsqds[1:] {
				n.failWith(reason)
			}
			mustPublish(t, p)

			nsqds[0].failWith(diskFull)
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			err := p.PublishContext(ctx, "orders", []byte("m"))
			if errors.Is(err, discovery.ErrInvalid) || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("one nsqd has only failed: got %v, want a timeout", err)
			}

			nsqds[0].failWith(reason)
			err = p.Publish("orders", []byte("m"))
			if !errors.Is(err, discovery.ErrInvalid) || !errors.As(err, new(nsq.ErrProtocol)) {
				t.Errorf("all refuse: got %v, want ErrInvalid with nsqd's reason", err)
			}

			for _, n := range nsqds {
				n.failWith("")
			}
			mustPublish(t, p) // Remembered refusals alone never fail a message.
		})
	}
}

func TestForbiddenTopicDoesNotVisitTheWholeFleetAgain(t *testing.T) {
	t.Parallel()
	p, nsqds := connectedProducer(t, discovery.Options{}, 30)
	for _, n := range nsqds {
		n.refuseTopic("forbidden", unauthorized)
	}
	for _, want := range []int{len(nsqds), 3, 3} {
		before := totalAttempts(nsqds)
		if err := p.Publish("forbidden", []byte("m")); !errors.Is(err, discovery.ErrInvalid) {
			t.Fatalf("got %v, want ErrInvalid", err)
		}
		if got := totalAttempts(nsqds) - before; got != want {
			t.Errorf("the message was sent %d times, want %d", got, want)
		}
	}
}

func TestServerThatIsNoNSQDIsEjected(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			t.Cleanup(func() { _ = conn.Close() })
			_, _ = conn.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
		}
	}()
	other := listener.Addr().String()
	p := newProducer(t, discovery.Options{}, newLookupd(t, other, nsqdThatAgrees(t)).URL)
	publishUntil(t, p, discovery.StateEjected, other)
	if err := statusOf(p, other).Err; !strings.Contains(err.Error(), "no nsqd") {
		t.Errorf("got %v, want a hint that the server is no nsqd", err)
	}
}
