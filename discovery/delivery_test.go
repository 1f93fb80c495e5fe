package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
)

const tooBig = "E_BAD_MESSAGE PUB message too big 9 > 8"

// publishMethod is one way to publish, with what nsqd must receive for the topic "t" and the body "body".
type publishMethod struct {
	name, command string
	hasContext    bool
	call          func(ctx context.Context, topic string, body []byte) error
}

func publishMethods(t *testing.T, p *discovery.Producer) []publishMethod {
	const (
		single   = "PUB t\nbody"
		batch    = "MPUB t\n\x00\x00\x00\x03" + "\x00\x00\x00\x01<" + "\x00\x00\x00\x04body" + "\x00\x00\x00\x01>"
		deferred = "DPUB t 1500\nbody"
		delay    = 1500 * time.Millisecond
	)
	batchWith := func(body []byte) [][]byte { return [][]byte{[]byte("<"), body, []byte(">")} }
	return []publishMethod{
		{"Publish", single, false, func(_ context.Context, topic string, body []byte) error {
			return p.Publish(topic, body)
		}},
		{"PublishContext", single, true, p.PublishContext},
		{"MultiPublish", batch, false, func(_ context.Context, topic string, body []byte) error {
			return p.MultiPublish(topic, batchWith(body))
		}},
		{"MultiPublishContext", batch, true, func(ctx context.Context, topic string, body []byte) error {
			return p.MultiPublishContext(ctx, topic, batchWith(body))
		}},
		{"DeferredPublish", deferred, false, func(_ context.Context, topic string, body []byte) error {
			return p.DeferredPublish(topic, delay, body)
		}},
		{"DeferredPublishContext", deferred, true, func(ctx context.Context, topic string, body []byte) error {
			return p.DeferredPublishContext(ctx, topic, delay, body)
		}},
		{"PublishAsync", single, false, func(_ context.Context, topic string, body []byte) error {
			done := make(chan *nsq.ProducerTransaction, 1)
			if err := p.PublishAsync(topic, body, done); err != nil {
				return err
			}
			clear(body) // The caller may reuse the body before the result has arrived.
			return receive(t, done, "the result").Error
		}},
	}
}

func boundedContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func TestEachMethodRetriesWithItsOwnTopicBodyAndDelay(t *testing.T) {
	t.Parallel()
	nsqd := newNSQD(t, nil)
	nsqd.onPublish(func(string) string {
		if isFirstAttempt := nsqd.attemptCount()%2 == 1; isFirstAttempt {
			return diskFull
		}
		return ""
	})
	p := newProducer(t, discovery.Options{}, newLookupd(t, nsqd.address).URL)
	var want []string
	for _, method := range publishMethods(t, p) {
		if err := method.call(boundedContext(t), "t", []byte("body")); err != nil {
			t.Fatalf("%s: %v", method.name, err)
		}
		want = append(want, method.command)
		if got := nsqd.commands(); !slices.Equal(got, want) {
			t.Fatalf("after %s, nsqd has %q, want %q", method.name, got, want)
		}
	}
}

func TestEachMethodReportsAMessageThatItHasNotPublished(t *testing.T) {
	t.Parallel()
	nsqd := newNSQD(t, nil)
	nsqd.refuseTopic("refused", tooBig)
	lookupd := newLookupd(t, nsqd.address)
	stopped := newProducer(t, discovery.Options{}, lookupd.URL)
	stopped.Stop()
	running := newProducer(t, discovery.Options{MaxMessageSize: len("body")}, lookupd.URL)
	if err := running.Ping(); err != nil {
		t.Fatal(err)
	}
	ctx := boundedContext(t)
	canceled, cancel := context.WithCancel(ctx)
	cancel()

	for name, test := range map[string]struct {
		p           *discovery.Producer
		ctx         context.Context
		topic, body string
		want        error
	}{
		"nsqd refuses it":    {running, ctx, "refused", "body", discovery.ErrInvalid},
		"an invalid topic":   {running, ctx, "two words", "body", discovery.ErrInvalid},
		"an empty body":      {running, ctx, "t", "", discovery.ErrInvalid},
		"a body too large":   {running, ctx, "t", "body+", discovery.ErrInvalid},
		"a canceled context": {running, canceled, "t", "body", context.Canceled},
		"after Stop":         {stopped, ctx, "t", "body", discovery.ErrStopped},
	} {
		for _, method := range publishMethods(t, test.p) {
			if test.ctx == canceled && !method.hasContext {
				continue
			}
			if err := method.call(test.ctx, test.topic, []byte(test.body)); !errors.Is(err, test.want) {
				t.Errorf("%s, %s: got %v, want %v", name, method.name, err, test.want)
			}
		}
	}
	if got := nsqd.commands(); len(got) > 0 {
		t.Errorf("nsqd has got %q", got)
	}
}

// One nsqd fails in the middle of its pipeline, and both refuse the messages of one topic.
func TestEachAsyncMessageGetsOneResultThatIsTrue(t *testing.T) {
	t.Parallel()
	const count = 200
	p, nsqds := connectedProducer(t, discovery.Options{MaxPending: count / 4}, 2)
	var attempts atomic.Int64
	for i, n := range nsqds {
		n.onPublish(func(topic string) string {
			switch {
			case topic == "t0":
				return tooBig
			case i == 0 && attempts.Add(1)%5 == 0:
				return diskFull
			}
			return ""
		})
	}
	done := make(chan *nsq.ProducerTransaction, 2*count)
	for i := range count {
		if err := p.PublishAsync(fmt.Sprint("t", i%20), fmt.Append(nil, i), done, i); err != nil {
			t.Fatal(err)
		}
	}
	p.Stop()

	stored, reported := slices.Concat(nsqds[0].commands(), nsqds[1].commands()), map[int]bool{}
	for range count {
		result := receive(t, done, "a result")
		i := result.Args[0].(int)
		if reported[i] {
			t.Errorf("message %d has a second result", i)
		}
		reported[i] = true
		isStored, isValid := slices.Contains(stored, fmt.Sprintf("PUB t%d\n%d", i%20, i)), i%20 != 0
		if isStored != isValid || (result.Error == nil) != isValid {
			t.Errorf("message %d is valid: %v, is stored: %v, and has the error %v", i, isValid, isStored, result.Error)
		}
	}
	if len(done) > 0 {
		t.Errorf("there are %d results too many", len(done))
	}
}

// holdPublish makes the next PUB of an nsqd wait for the reason with which it ends. Later ones fail.
func holdPublish(t *testing.T, n *fakeNSQD) (arrived <-chan struct{}, reason chan<- string) {
	arrivals, reasons := make(chan struct{}, 1), make(chan string, 1)
	t.Cleanup(func() { close(reasons) })
	n.onPublish(func(string) string {
		n.failWith(diskFull)
		arrivals <- struct{}{}
		return <-reasons
	})
	return arrivals, reasons
}

func startPublish(ctx context.Context, p *discovery.Producer) <-chan error {
	result := make(chan error, 1)
	go func() { result <- p.PublishContext(ctx, "orders", []byte("m")) }()
	return result
}

// The message stalls at one nsqd and is copied to another.
func TestMessageAtTwoNSQDsIsPublishedByTheOneThatAcknowledgesIt(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		working    int
		otherFails bool
	}{
		"the first, while the second is silent":  {0, false},
		"the first, after the second has failed": {0, true},
		"the second, after the first has failed": {1, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nsqds, addresses := newNSQDs(t, 2)
			lookupd := newLookupd(t, addresses[0])
			p := newProducer(t, discovery.Options{}, lookupd.URL)
			atFirst, endFirst := holdPublish(t, nsqds[0])
			atSecond, endSecond := holdPublish(t, nsqds[1])
			result := startPublish(boundedContext(t), p)
			receive(t, atFirst, "the message")
			lookupd.Set("orders", addresses...)
			receive(t, atSecond, "the copy")

			ends := []chan<- string{endFirst, endSecond}
			if other := 1 - test.working; test.otherFails {
				ends[other] <- diskFull
				eventually(t, "the failure is known", func() bool {
					return errors.As(statusOf(p, addresses[other]).Err, new(nsq.ErrProtocol))
				})
			}
			if len(result) > 0 {
				t.Fatalf("got %v before an nsqd has acknowledged the message", <-result)
			}
			ends[test.working] <- ""
			if err := receive(t, result, "the result"); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestStopWaitsForARetryAtAnNSQDThatIsListedMeanwhile(t *testing.T) {
	t.Parallel()
	nsqds, addresses := newNSQDs(t, 2)
	lookupd := newLookupd(t, addresses[0])
	p := newProducer(t, discovery.Options{}, lookupd.URL)
	arrived, end := holdPublish(t, nsqds[0])
	result := startPublish(boundedContext(t), p)
	receive(t, arrived, "the message")

	storedAtStop := make(chan []string, 2)
	for range cap(storedAtStop) { // A second call must wait too.
		go func() {
			p.Stop()
			storedAtStop <- nsqds[1].commands()
		}()
	}
	eventually(t, "Stop has begun", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		defer cancel()
		return errors.Is(p.PublishContext(ctx, "probe", []byte("m")), discovery.ErrStopped)
	})
	lookupd.Set("orders", addresses[1])
	eventually(t, "the first nsqd has left", func() bool { return statusOf(p, addresses[0]).State == "" })
	end <- diskFull

	for range cap(storedAtStop) {
		if got := receive(t, storedAtStop, "the end of Stop"); !slices.Equal(got, []string{"PUB orders\nm"}) {
			t.Errorf("Stop has returned while the new nsqd has %q, want the message", got)
		}
	}
	if err := receive(t, result, "the result"); err != nil {
		t.Error(err)
	}
}
