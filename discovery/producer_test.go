package discovery_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/discovery/discoverytest"
	nsq "github.com/nsqio/go-nsq"
)

// TestPublishAsync: the result comes with its arguments, whichever nsqd lookupd names meanwhile.
func TestPublishAsync(t *testing.T) {
	lookupd := discoverytest.NewServer()
	defer lookupd.Close()
	p, err := discovery.NewProducer(nsq.NewConfig(), lookupd.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop()
	done := make(chan *nsq.ProducerTransaction)
	if err := p.PublishAsync("orders", []byte("one"), done, "first", 1); err != nil {
		t.Fatal(err)
	}
	if err := p.PublishAsync("no topic", []byte("one"), done); !errors.Is(err, discovery.ErrInvalid) {
		t.Errorf("a bad topic: %v", err)
	}
	lookupd.Set("payments", nsqdThatAgrees(t)) // publishers use each nsqd
	select {
	case d := <-done:
		if d.Error != nil || len(d.Args) != 2 || d.Args[0] != "first" {
			t.Errorf("%+v", d)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("no result")
	}
	if err := p.Ping(); err != nil {
		t.Error(err)
	}
}

// TestStopWaitsForAsyncMessages: as go-nsq's own does.
func TestStopWaitsForAsyncMessages(t *testing.T) {
	nsqd := newNSQD(t, nil)
	p := producerOf(t, nsqd.address)
	if err := p.Publish("orders", []byte("first")); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		if err := p.PublishAsync("orders", []byte("x"), nil); err != nil {
			t.Fatal(err)
		}
	}
	p.Stop()
	if n := len(nsqd.received()); n != 101 {
		t.Errorf("%d of 101 messages have arrived", n)
	}
}

// The body is larger than the socket's buffers, so the attempt is still writing it when the call returns. The
// test is not parallel, because the race detector can pause the whole process while it copies that body.
func TestBodyMayBeUsedAgain(t *testing.T) {
	const size = 8 << 20
	config := nsq.NewConfig()
	config.WriteTimeout = time.Minute
	nsqd := newNSQD(t, nil)
	options := discovery.Options{MaxMessageSize: size}
	p, err := discovery.NewProducerWith(config, options, newLookupd(t, nsqd.address).URL)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	resume := make(chan struct{})
	nsqd.onPublish(func(string) string {
		cancel()
		<-resume
		return ""
	})
	body := bytes.Repeat([]byte("a"), size)
	if err := p.PublishContext(ctx, "orders", body); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
	clear(body)
	close(resume)
	eventually(t, "the message has arrived", func() bool { return len(nsqd.received()) == 1 })
	if got := strings.Count(nsqd.received()[0], "a"); got != size {
		t.Errorf("%d of %d bytes are those that were published", got, size)
	}
}

func TestNewProducerRefusesBadSettings(t *testing.T) {
	t.Parallel()
	if _, err := discovery.NewProducer(nil, "127.0.0.1:1"); err == nil {
		t.Error("a nil config is accepted")
	}
	for _, options := range []discovery.Options{{MaxPending: -1}, {MaxMessageSize: -1}, {MaxBodySize: -1}} {
		if _, err := discovery.NewProducerWith(nsq.NewConfig(), options, "127.0.0.1:1"); err == nil {
			t.Errorf("%+v is accepted", options)
		}
	}
}

// producerOf publishes to one nsqd.
func producerOf(t *testing.T, nsqd string) *discovery.Producer {
	t.Helper()
	lookupd := discoverytest.NewServer()
	t.Cleanup(lookupd.Close)
	lookupd.Set("orders", nsqd)
	p, err := discovery.NewProducer(nsq.NewConfig(), lookupd.URL)
	if err != nil {
		t.Fatal(err)
	}
	return p
}
