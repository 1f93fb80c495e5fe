package discovery_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
)

func mustPublishAsync(t *testing.T, p *discovery.Producer, count int, done chan *nsq.ProducerTransaction) {
	t.Helper()
	for range count {
		if err := p.PublishAsync("orders", []byte("m"), done); err != nil {
			t.Fatal(err)
		}
	}
}

func TestStopPublishesMessagesThatWaitForTheList(t *testing.T) {
	t.Parallel()
	nsqd := newNSQD(t, nil)
	lookupd := newLookupd(t, nsqd.address)
	slow := serve(t, func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(200 * time.Millisecond)
		lookupd.Config.Handler.ServeHTTP(w, r)
	})
	p := newProducer(t, discovery.Options{}, slow)
	mustPublishAsync(t, p, 20, nil)
	p.Stop()
	if got := len(nsqd.received()); got != 20 {
		t.Errorf("%d of 20 messages have arrived", got)
	}
	eventually(t, "the connection is closed", func() bool { return nsqd.connectionCount() == 0 })
}

func TestStopReportsMessagesThatItCannotPublish(t *testing.T) {
	t.Parallel()
	block, _ := hang(t)
	nsqd, lines := newNSQD(t, nil), make(chan string, 100)
	nsqd.onPublish(func(string) string { block(); return "" })
	logger := slog.New(slog.NewTextHandler(lineWriter(lines), &slog.HandlerOptions{Level: slog.LevelError}))
	p := newProducer(t, discovery.Options{Logger: logger}, newLookupd(t, nsqd.address).URL)

	withoutDeadline, done := make(chan error, 1), make(chan *nsq.ProducerTransaction, 3)
	go func() { withoutDeadline <- p.PublishContext(context.Background(), "orders", []byte("m")) }()
	eventually(t, "the first message is pending", func() bool { return nsqd.attemptCount() == 1 })
	mustPublishAsync(t, p, 3, done)
	mustPublishAsync(t, p, 2, nil)
	p.Stop()

	if len(done) != 3 || len(lines) != 2 {
		t.Fatalf("Stop has returned after %d results and %d log lines, want 3 and 2", len(done), len(lines))
	}
	for _, err := range []error{(<-done).Error, receive(t, withoutDeadline, "the error of PublishContext")} {
		if !errors.Is(err, discovery.ErrStopped) || !strings.Contains(err.Error(), nsqd.address+": no response") {
			t.Errorf("got %v, want ErrStopped and the nsqd that has not responded", err)
		}
	}
	if line := <-lines; !strings.Contains(line, "topic=orders") || !strings.Contains(line, nsqd.address) {
		t.Errorf("the log line lacks the topic or the nsqd: %s", line)
	}
}

func TestMessageWithoutAnAttemptFailsWithErrStoppedItself(t *testing.T) {
	t.Parallel()
	p := newProducer(t, discovery.Options{}, newLookupd(t).URL)
	done := make(chan *nsq.ProducerTransaction, 1)
	mustPublishAsync(t, p, 1, done)
	p.Stop()
	for _, err := range []error{receive(t, done, "the result").Error, p.Publish("orders", []byte("m"))} {
		if !errors.Is(err, discovery.ErrStopped) || err.Error() != discovery.ErrStopped.Error() {
			t.Errorf("got %v, want ErrStopped and nothing else", err)
		}
	}
}

// The test is not parallel, because it replaces the default logger.
func TestFailureWithoutChannelOrLoggerReachesDefaultLogger(t *testing.T) {
	lines := replaceDefaultLog(t, slog.LevelInfo)
	nsqd := newNSQD(t, nil)
	nsqd.failWith("E_BAD_MESSAGE PUB message too big")
	p := newProducer(t, discovery.Options{}, newLookupd(t, nsqd.address).URL)
	mustPublishAsync(t, p, 1, nil)
	p.Stop()
	if len(lines) != 1 || !strings.Contains(<-lines, "message too big") {
		t.Error("the failure was not logged once, with its reason")
	}
}

func TestStopWaitsWhileResultsAreBeingReceived(t *testing.T) {
	t.Parallel()
	const count = 150 // Receiving them all takes longer than Stop waits for one.
	p := newProducer(t, discovery.Options{}, newLookupd(t, nsqdThatAgrees(t)).URL)
	done := make(chan *nsq.ProducerTransaction)
	var receives atomic.Int64
	go func() {
		for range count {
			time.Sleep(10 * time.Millisecond)
			receives.Add(1)
			<-done
		}
	}()
	mustPublishAsync(t, p, count, done)
	p.Stop()
	if got := receives.Load(); got != count {
		t.Errorf("Stop has returned after %d of %d results", got, count)
	}
}
