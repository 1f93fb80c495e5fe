package discovery_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/discovery/discoverytest"
)

// slowLinkRate is the initial speed of a slowLink towards its nsqd, in bytes a second.
const slowLinkRate = 200 << 10

// slowLink relays connections to an nsqd. Its small receive buffer keeps it from acknowledging much more than it has
// passed on.
type slowLink struct {
	address string
	// rate is the speed towards the nsqd, in bytes a second.
	rate atomic.Int64
	// generation is increased to make the link forget its connections without closing them, as a NAT may.
	generation atomic.Int64
	// delay is a time for which the link stands still once, after the next read.
	delay atomic.Int64
}

func newSlowLink(t *testing.T, nsqd *fakeNSQD) *slowLink {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	link := &slowLink{address: listener.Addr().String()}
	link.rate.Store(slowLinkRate)
	block, _ := hang(t)
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go link.relay(client.(*net.TCPConn), nsqd.address, block)
		}
	}()
	return link
}

func (l *slowLink) relay(client *net.TCPConn, nsqd string, block func()) {
	const chunk = 16 << 10
	defer client.Close()
	server, err := net.Dial("tcp", nsqd)
	if err != nil || client.SetReadBuffer(chunk) != nil {
		return
	}
	defer server.Close()
	go func() { _, _ = io.Copy(client, server) }()
	buffer := make([]byte, chunk)
	for generation := l.generation.Load(); l.generation.Load() == generation; {
		n, err := client.Read(buffer)
		if _, writeErr := server.Write(buffer[:n]); err != nil || writeErr != nil {
			return
		}
		time.Sleep(time.Duration(n)*time.Second/time.Duration(l.rate.Load()) + time.Duration(l.delay.Swap(0)))
	}
	block()
}

func TestMovingUploadIsNotCopied(t *testing.T) {
	t.Parallel()
	nsqds, _ := newNSQDs(t, 2)
	addresses := []string{newSlowLink(t, nsqds[0]).address, newSlowLink(t, nsqds[1]).address}
	p := newProducer(t, discovery.Options{}, newLookupd(t, addresses...).URL)
	publishUntil(t, p, discovery.StateReady, addresses...)
	before := totalAttempts(nsqds)
	if err := p.Publish("orders", make([]byte, 3*slowLinkRate)); err != nil {
		t.Fatal(err)
	}
	if got := totalAttempts(nsqds) - before; got != 1 {
		t.Errorf("the message was sent %d times", got)
	}
	for _, n := range p.NSQDs() {
		if n.State != discovery.StateReady {
			t.Errorf("%s is %s: %v", n.Address, n.State, n.Err)
		}
	}
}

// slowUploadSize is a size whose upload over a slowLink takes twice as long as discovery.PublishTimeout.
const slowUploadSize = 20 * slowLinkRate

// slowRoute is a Producer whose only nsqd so far is behind a slowLink.
type slowRoute struct {
	producer *discovery.Producer
	lookupd  *discoverytest.Server
	link     *slowLink
	nsqd     *fakeNSQD
}

func newSlowRoute(t *testing.T, config *nsq.Config) *slowRoute {
	t.Helper()
	nsqd := newNSQD(t, nil)
	link := newSlowLink(t, nsqd)
	lookupd := newLookupd(t, link.address)
	p, err := discovery.NewProducerWith(config, discovery.Options{MaxMessageSize: 2 * slowUploadSize}, lookupd.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Stop)
	publishUntil(t, p, discovery.StateReady, link.address)
	return &slowRoute{producer: p, lookupd: lookupd, link: link, nsqd: nsqd}
}

// startUpload publishes a message of slowUploadSize, and then makes the nsqd at another address ready. It returns a
// channel for the result of the message.
func (r *slowRoute) startUpload(t *testing.T, timeout time.Duration, other string) <-chan error {
	t.Helper()
	before, result := r.nsqd.attemptCount(), make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		result <- r.producer.PublishContext(ctx, "orders", make([]byte, slowUploadSize))
	}()
	eventually(t, "the upload has begun", func() bool { return r.nsqd.attemptCount() > before })
	r.lookupd.Set("orders", r.link.address, other)
	awaitState(t, r.producer, discovery.StateIdle, other)
	publishUntil(t, r.producer, discovery.StateReady, other)
	return result
}

// publishUntilResult publishes messages of a size until there is a result, which it returns.
func publishUntilResult(t *testing.T, p *discovery.Producer, size int, result <-chan error) error {
	t.Helper()
	for {
		if err := p.Publish("orders", make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-result:
			return err
		case <-time.After(time.Second / 2):
		}
	}
}

func TestOvertakenUploadIsCopiedBeforeItsDeadline(t *testing.T) {
	t.Parallel()
	route := newSlowRoute(t, nsq.NewConfig())
	result := route.startUpload(t, discovery.PublishTimeout, newNSQD(t, nil).address)
	if err := publishUntilResult(t, route.producer, slowUploadSize*2/3, result); err != nil {
		t.Error(err)
	}
}

func TestEarlierLargerMessageDoesNotHideThatAnUploadWasOvertaken(t *testing.T) {
	t.Parallel()
	route := newSlowRoute(t, nsq.NewConfig())
	route.link.rate.Store(math.MaxInt64)
	if err := route.producer.Publish("orders", make([]byte, slowUploadSize+1)); err != nil {
		t.Fatal(err)
	}
	route.link.rate.Store(slowLinkRate)

	// The upload needs 20 s. A timeout close to that lets the later message overtake it even on a busy machine.
	result := route.startUpload(t, 18*time.Second, newNSQD(t, nil).address)
	if err := route.producer.Publish("orders", make([]byte, slowUploadSize)); err != nil {
		t.Fatal(err)
	}
	if err := <-result; err != nil {
		t.Error(err)
	}
}

// On the publisher's own slow link, a later message can also take less than a second, because it is small or gets more
// than its share. That does not show a better way.
func TestUploadIsNotCopiedUnlessLaterMessagesAreMuchFaster(t *testing.T) {
	t.Parallel()
	for name, later := range map[string]struct {
		size int
		rate int64
	}{
		"they are much smaller": {size: slowUploadSize / 100, rate: slowLinkRate},
		// At this rate, a copy would take two thirds of a second, which is too much of the 5 s that the upload waits.
		"they are not fast enough": {size: slowUploadSize * 3 / 5, rate: slowUploadSize * 3 / 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			other := newNSQD(t, nil)
			link := newSlowLink(t, other)
			link.rate.Store(later.rate)
			route := newSlowRoute(t, nsq.NewConfig())
			result := route.startUpload(t, 5*time.Second, link.address)
			err := publishUntilResult(t, route.producer, later.size, result)
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want a timeout", err)
			}
			if slices.ContainsFunc(other.received(), func(body string) bool { return len(body) == slowUploadSize }) {
				t.Error("the message was copied")
			}
		})
	}
}

// A message that compresses well is fast even on the publisher's own slow link, where a copy would only compete with
// the upload. The fake nsqd declines compression, so a fast link stands in for that here.
func TestUploadIsNotCopiedAfterAFastMessageThatMayHaveBeenCompressed(t *testing.T) {
	t.Parallel()
	for _, compression := range []string{"deflate", "snappy"} {
		t.Run(compression, func(t *testing.T) {
			t.Parallel()
			config := nsq.NewConfig()
			if err := config.Set(compression, true); err != nil {
				t.Fatal(err)
			}
			other, route := newNSQD(t, nil), newSlowRoute(t, config)
			result := route.startUpload(t, 5*time.Second, other.address)
			err := publishUntilResult(t, route.producer, slowUploadSize*2/3, result)
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want a timeout", err)
			}
			if slices.ContainsFunc(other.received(), func(body string) bool { return len(body) == slowUploadSize }) {
				t.Error("the message was copied")
			}
		})
	}
}

// On a shared link, one upload can take all the bandwidth while another waits for its retransmissions.
func TestUploadThatWaitsForAnotherHasNotStalled(t *testing.T) {
	t.Parallel()
	nsqds, _ := newNSQDs(t, 2)
	moving, waiting := newSlowLink(t, nsqds[0]), newSlowLink(t, nsqds[1])
	lines := make(chan string, 100)
	options := discovery.Options{Logger: slog.New(slog.NewTextHandler(lineWriter(lines), nil))}
	p := newProducer(t, options, newLookupd(t, moving.address, waiting.address).URL)
	publishUntil(t, p, discovery.StateReady, moving.address, waiting.address)
	waiting.delay.Store(int64(2 * time.Second))
	done := make(chan *nsq.ProducerTransaction, 2)
	for range cap(done) {
		if err := p.PublishAsync("orders", make([]byte, 3*slowLinkRate), done); err != nil {
			t.Fatal(err)
		}
	}
	wantPublished(t, done, cap(done))
	if len(lines) > 0 {
		t.Error(<-lines)
	}
}

func TestQueuedMessagesAreNotCopiedWhileSeveralUploadsAreSlow(t *testing.T) {
	t.Parallel()
	nsqds, _ := newNSQDs(t, 3)
	addresses := []string{newSlowLink(t, nsqds[0]).address, newSlowLink(t, nsqds[1]).address}
	lookupd := newLookupd(t, addresses...)
	p := newProducer(t, discovery.Options{}, lookupd.URL)
	publishUntil(t, p, discovery.StateReady, addresses...)
	done := make(chan *nsq.ProducerTransaction, 10)
	for range cap(done) {
		if err := p.PublishAsync("orders", make([]byte, slowLinkRate), done); err != nil {
			t.Fatal(err)
		}
	}
	wantPublished(t, done, 1)
	lookupd.Set("orders", append(addresses, nsqds[2].address)...)
	wantPublished(t, done, cap(done)-1)
	if got := nsqds[2].attemptCount(); got > 0 {
		t.Errorf("%d messages were copied to the idle nsqd", got)
	}
}

// The link goes on acknowledging the second message, like the kernel of a frozen nsqd.
func TestLaterUploadDoesNotHideAStall(t *testing.T) {
	t.Parallel()
	nsqd := newNSQD(t, nil)
	link := newSlowLink(t, nsqd)
	p := newProducer(t, discovery.Options{}, newLookupd(t, link.address).URL)
	publishUntil(t, p, discovery.StateReady, link.address)
	block, resume := hang(t)
	defer resume()
	nsqd.onPublish(func(string) string { block(); return "" })
	before, started := nsqd.attemptCount(), time.Now()
	const uploadTime = 5
	for _, size := range []int{16 << 10, uploadTime * slowLinkRate} {
		if err := p.PublishAsync("orders", make([]byte, size), make(chan *nsq.ProducerTransaction, 1)); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the first message has arrived", func() bool { return nsqd.attemptCount() > before })
	}
	awaitState(t, p, discovery.StateEjected, link.address)
	if took := time.Since(started); took > (uploadTime-1)*time.Second {
		t.Errorf("the nsqd was ejected only after %v", took)
	}
}

func TestConnectionThatTakesNoMoreBytesIsReplaced(t *testing.T) {
	t.Parallel()
	link := newSlowLink(t, newNSQD(t, nil))
	p := newProducer(t, discovery.Options{}, newLookupd(t, link.address).URL)
	publishUntil(t, p, discovery.StateReady, link.address)
	link.generation.Add(1)
	if err := p.Publish("orders", make([]byte, slowLinkRate)); err != nil {
		t.Error(err)
	}
}
