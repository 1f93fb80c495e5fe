package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// PublishTimeout is how long Publish, MultiPublish and DeferredPublish take at most. The
// variants with a context have its deadline instead.
const PublishTimeout = 10 * time.Second

const (
	attemptTimeout = time.Second // for one nsqd to answer
	avoidAfterFail = time.Second
	avoidAfterHang = 5 * time.Second
	retryPause     = 50 * time.Millisecond // when all nsqds have failed
	longestDelay   = time.Hour             // that each nsqd takes, unless its -max-req-timeout is shorter

	defaultMaxPending = 1024

	// nsqd's defaults
	maxMessageSize = 1 << 20
	maxBodySize    = 5 << 20
)

// Errors of publishing.
var (
	// ErrStopped: Stop was called.
	ErrStopped = errors.New("discovery: producer is stopped")
	// ErrNoNSQD: lookupd has named no nsqd yet.
	ErrNoNSQD = errors.New("discovery: no nsqd is known")
	// ErrInvalid: no nsqd takes this message.
	ErrInvalid = errors.New("discovery: invalid message")
)

// Producer publishes to whatever nsqds lookupd knows. It tries another one when one fails or
// hangs, prefers its own zone, and leaves nsqds that are being drained. Its methods may be
// called from any goroutine.
//
// A message whose answer got lost is sent again, so it may arrive more than once, as always with NSQ.
type Producer struct {
	options Options
	config  nsq.Config
	stop    context.CancelFunc
	running sync.WaitGroup // of the search for nsqds, and of the calls that publish
	pending chan struct{}  // A semaphore with a slot for each message that PublishAsync holds.

	mu       sync.Mutex
	stopping <-chan struct{}    // closed by Stop
	targets  map[string]*target // by address
	changed  chan struct{}      // closed when targets changes
	failure  error              // why lookupd could not be asked; nil after an answer
	taken    map[string]bool    // topics of which an nsqd has taken a message
}

// target is an nsqd to publish to.
type target struct {
	NSQD     // guarded by Producer.mu
	producer *nsq.Producer
	// apart has a connection for messages that nsqd may refuse: it closes the connection then, and
	// others that are under way on it would be sent again.
	apart    *nsq.Producer
	attempts sync.WaitGroup
	handing  chan struct{} // holds one while go-nsq connects or takes a message: others can still give up
	open     atomic.Int64  // attempts under way
	avoid    atomic.Int64  // until this time, in Unix nanoseconds
}

// NewProducer returns a Producer that finds its nsqds through the lookupds. The config is for
// the connections to them. Stop ends it.
func NewProducer(config *nsq.Config, lookupds ...string) (*Producer, error) {
	return NewProducerWith(config, Options{}, lookupds...)
}

// NewProducerWith is NewProducer with options.
func NewProducerWith(config *nsq.Config, options Options, lookupds ...string) (*Producer, error) {
	if options.MaxPending < 0 {
		return nil, fmt.Errorf("discovery: MaxPending is %d, want 0 or more", options.MaxPending)
	}
	if config.LookupdAuthorization && options.AuthSecret == "" {
		options.AuthSecret = config.AuthSecret
	}
	options.Filter = nil // Programs share their Options between consumers and publishers.
	watcher, err := NewWatcher("", options, lookupds...)
	if err != nil {
		return nil, err
	}
	p := &Producer{
		options: options, config: *config,
		targets: map[string]*target{}, changed: make(chan struct{}), taken: map[string]bool{},
	}
	p.pending = make(chan struct{}, cmp.Or(options.MaxPending, defaultMaxPending))
	if options.MaxMessageSize == 0 {
		p.options.MaxMessageSize = maxMessageSize
	}
	if options.MaxBodySize == 0 {
		p.options.MaxBodySize = maxBodySize
	}
	// An nsqd that hangs is noticed after 5 s, not after 60.
	p.config.HeartbeatInterval = min(p.config.HeartbeatInterval, 2*time.Second)
	p.config.ReadTimeout = min(p.config.ReadTimeout, 5*time.Second)
	p.config.DialTimeout = min(p.config.DialTimeout, attemptTimeout*3/4)
	if err := p.config.Validate(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p.stop, p.stopping = cancel, ctx.Done()
	p.running.Add(1)
	go func() {
		defer p.running.Done()
		watcher.run(ctx, func(list List) { p.use(list.NSQDs) }, p.noteSearch)
	}()
	return p, nil
}

// noteSearch keeps the reason why no lookupd has responded, for the errors of messages that find no nsqd.
func (p *Producer) noteSearch(found search) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failure = nil
	if found.kind == sourceFailed {
		p.failure = found.reasons()
	}
}

// use publishes to these nsqds from now on. None is no news: those that are known may still work.
func (p *Producer) use(nsqds []NSQD) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// One that is being drained is used only if all are. Its connection ends: nsqd shows whom it waits for.
	if inUse := slices.DeleteFunc(slices.Clone(nsqds), func(n NSQD) bool { return n.Draining }); len(inUse) > 0 {
		nsqds = inUse
	}
	if len(nsqds) == 0 {
		return
	}
	listed := map[string]bool{}
	for _, n := range nsqds {
		address := n.Address
		listed[address] = true
		if t := p.targets[address]; t != nil {
			t.NSQD = n
		} else {
			p.targets[address] = &target{
				NSQD: n, producer: p.connection(address), apart: p.connection(address), handing: make(chan struct{}, 1),
			}
		}
	}
	for address, t := range p.targets {
		if !listed[address] {
			delete(p.targets, address)
			go t.end()
		}
	}
	close(p.changed)
	p.changed = make(chan struct{})
}

// connection returns one to an nsqd, which is made when it is needed.
func (p *Producer) connection(address string) *nsq.Producer {
	producer, _ := nsq.NewProducer(address, &p.config) // the config is valid
	producer.SetLogger(nil, nsq.LogLevelMax)           // errors are returned
	return producer
}

// Publish returns nil once an nsqd has the message, or an error after PublishTimeout at most.
// After an error the message may still arrive.
func (p *Producer) Publish(topic string, body []byte) error {
	return withTimeout(func(ctx context.Context) error { return p.PublishContext(ctx, topic, body) })
}

// PublishContext is Publish until ctx ends.
func (p *Producer) PublishContext(ctx context.Context, topic string, body []byte) error {
	body = slices.Clone(body) // an attempt may outlive the call
	return p.publish(ctx, topic, 0, [][]byte{body}, func(to *nsq.Producer, done chan *nsq.ProducerTransaction) error {
		return to.PublishAsync(topic, body, done)
	})
}

// MultiPublish is Publish for several messages, which one nsqd gets, all or none.
func (p *Producer) MultiPublish(topic string, bodies [][]byte) error {
	return withTimeout(func(ctx context.Context) error { return p.MultiPublishContext(ctx, topic, bodies) })
}

// MultiPublishContext is MultiPublish until ctx ends.
func (p *Producer) MultiPublishContext(ctx context.Context, topic string, bodies [][]byte) error {
	bodies = slices.Clone(bodies)
	for i := range bodies {
		bodies[i] = slices.Clone(bodies[i])
	}
	return p.publish(ctx, topic, 0, bodies, func(to *nsq.Producer, done chan *nsq.ProducerTransaction) error {
		return to.MultiPublishAsync(topic, bodies, done)
	})
}

// DeferredPublish is Publish of a message that consumers get after the delay.
func (p *Producer) DeferredPublish(topic string, delay time.Duration, body []byte) error {
	return withTimeout(func(ctx context.Context) error { return p.DeferredPublishContext(ctx, topic, delay, body) })
}

// DeferredPublishContext is DeferredPublish until ctx ends.
func (p *Producer) DeferredPublishContext(ctx context.Context, topic string, delay time.Duration, body []byte) error {
	body = slices.Clone(body)
	return p.publish(ctx, topic, delay, [][]byte{body}, func(to *nsq.Producer, done chan *nsq.ProducerTransaction) error {
		return to.DeferredPublishAsync(topic, delay, body, done)
	})
}

// PublishAsync is Publish in the background. The result comes through done, with args, unless that
// is nil.
//
// A message is pending until its result has been sent to done. PublishAsync blocks while Options.MaxPending messages
// are pending, and returns an error that wraps context.DeadlineExceeded if that lasts for PublishTimeout.
//
// Unlike go-nsq, it keeps no order: messages may reach nsqd, and results may reach done, in any order.
func (p *Producer) PublishAsync(topic string, body []byte, done chan *nsq.ProducerTransaction, args ...any) error {
	if err := p.validate(topic, [][]byte{body}); err != nil {
		return err
	}
	timeout := time.NewTimer(PublishTimeout)
	defer timeout.Stop()
	select {
	case p.pending <- struct{}{}:
	case <-p.stopping:
		return ErrStopped
	case <-timeout.C:
		return fmt.Errorf("discovery: %d messages are still pending: %w", cap(p.pending), context.DeadlineExceeded)
	}
	if err := p.begin(); err != nil {
		<-p.pending
		return err
	}
	body = slices.Clone(body)
	go func() {
		defer func() { <-p.pending }()
		err := withTimeout(func(ctx context.Context) error {
			return p.attempt(ctx, topic, !p.wasTaken(topic), func(to *nsq.Producer, done chan *nsq.ProducerTransaction) error {
				return to.PublishAsync(topic, body, done)
			})
		})
		p.running.Done() // before the caller has to listen
		if done != nil {
			done <- &nsq.ProducerTransaction{Error: err, Args: args}
		}
	}()
	return nil
}

// Ping returns nil if there is a connection to an nsqd, or one can be made.
func (p *Producer) Ping() error {
	return withTimeout(func(ctx context.Context) error {
		return p.deliver(ctx, "", false, func(to *nsq.Producer, done chan *nsq.ProducerTransaction) error {
			done <- &nsq.ProducerTransaction{Error: to.Ping()}
			return nil
		})
	})
}

func withTimeout(publish func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), PublishTimeout)
	defer cancel()
	return publish(ctx)
}

// Stop returns when the messages under way are answered, or have failed once. After it,
// publishing fails with ErrStopped.
func (p *Producer) Stop() {
	p.mu.Lock() // no call begins meanwhile
	p.stop()
	p.mu.Unlock()
	p.running.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	for address, t := range p.targets {
		delete(p.targets, address)
		go t.end()
	}
}

// begin notes a call that publishes, unless Stop was called.
func (p *Producer) begin() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.stopping:
		return ErrStopped
	default:
		p.running.Add(1)
		return nil
	}
}

// sender publishes a message through go-nsq.
type sender func(to *nsq.Producer, done chan *nsq.ProducerTransaction) error

// outcome is what became of an attempt.
type outcome struct {
	of  *target
	err error
}

func (p *Producer) publish(ctx context.Context, topic string, delay time.Duration, bodies [][]byte, send sender) error {
	if err := p.validate(topic, bodies); err != nil {
		return err
	}
	return p.deliver(ctx, topic, delay > longestDelay || !p.wasTaken(topic), send)
}

// deliver tries one nsqd. When that fails, or takes too long, it tries another one, and goes on
// until one has the message.
func (p *Producer) deliver(ctx context.Context, topic string, apart bool, send sender) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := p.begin(); err != nil {
		return err
	}
	defer p.running.Done()
	return p.attempt(ctx, topic, apart, send)
}

func (p *Producer) attempt(ctx context.Context, topic string, apart bool, send sender) error {
	outcomes, over := make(chan outcome), make(chan struct{})
	defer close(over)
	failed, open, authFailed := map[*target]bool{}, map[*target]bool{}, map[*target]bool{}
	last, stopping, pause := error(nil), p.stopping, retryPause
	for {
		var t *target
		var changed <-chan struct{}
		if stopping != nil {
			t, changed = p.pick(func(t *target) bool { return !failed[t] && !open[t] })
		} else if len(open) == 0 {
			return ErrStopped
		}
		patience := pause
		if t != nil {
			open[t], patience = true, attemptTimeout
			go t.try(send, apart, outcomes, over)
		} else {
			clear(failed) // all have: begin again
			pause = min(2*pause, time.Second)
		}
		timer := time.NewTimer(patience)
		select {
		case o := <-outcomes:
			if o.err == nil {
				o.of.avoid.Store(0)
				p.note(topic, true)
				return nil
			}
			// E_AUTH_FAILED means a wrong secret, or that this nsqd cannot reach its auth server. Only the other
			// nsqds can tell which.
			authFailed[o.of] = strings.Contains(o.err.Error(), "E_AUTH_FAILED")
			if isRefusal(o.err) && (!authFailed[o.of] || p.coversAllTargets(authFailed)) {
				p.note(topic, false)
				return fmt.Errorf("%w: %s says %w", ErrInvalid, o.of.producer, o.err)
			}
			if !apart || authFailed[o.of] { // else another refused message may have ended the connection
				o.of.avoidFor(avoidAfterFail)
			}
			delete(open, o.of)
			failed[o.of] = true
			last = fmt.Errorf("discovery: %s: %w", o.of.producer, o.err)
		case <-timer.C:
			if t != nil { // it may still answer; another one is tried besides
				t.avoidFor(avoidAfterHang)
				last = fmt.Errorf("discovery: %s does not answer", t.producer)
			}
		case <-changed:
		case <-stopping:
			stopping = nil // what is under way may still succeed
		case <-ctx.Done():
			if t != nil && last == nil {
				last = fmt.Errorf("discovery: %s has not answered", t.producer)
			}
			return fmt.Errorf("%w (%w)", cmp.Or(last, p.noNSQD()), ctx.Err())
		}
		timer.Stop()
	}
}

// refusals are errors of nsqd after which it closes the connection, and of go-nsq when it connects.
// Every nsqd would say the same, except for E_AUTH_FAILED.
var refusals = regexp.MustCompile(`\b(E_BAD_|E_INVALID|E_UNAUTHORIZED|E_AUTH_)|^Auth Required$`)

func isRefusal(err error) bool { return refusals.MatchString(err.Error()) }

// coversAllTargets reports whether every known nsqd is in the set.
func (p *Producer) coversAllTargets(set map[*target]bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.targets {
		if !set[t] {
			return false
		}
	}
	return true
}

// wasTaken reports whether an nsqd has taken a message of the topic, so that others may, too. Only
// nsqds with authorization refuse topics.
func (p *Producer) wasTaken(topic string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.config.AuthSecret == "" || p.taken[topic]
}

func (p *Producer) note(topic string, taken bool) {
	if p.config.AuthSecret == "" || taken && p.wasTaken(topic) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if taken {
		p.taken[topic] = true
	} else {
		delete(p.taken, topic)
	}
}

// noNSQD is the error of a message for which there was no nsqd.
func (p *Producer) noNSQD() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failure != nil {
		return fmt.Errorf("%w: %w", ErrNoNSQD, p.failure)
	}
	return ErrNoNSQD
}

// validate finds what makes nsqd close the connection, on which other messages are under way.
func (p *Producer) validate(topic string, bodies [][]byte) error {
	if !nsq.IsValidTopicName(topic) {
		return fmt.Errorf("%w: topic %q", ErrInvalid, topic)
	}
	total := 4
	for _, body := range bodies {
		if len(body) == 0 || len(body) > p.options.MaxMessageSize {
			return fmt.Errorf("%w: %d bytes, want 1 to %d", ErrInvalid, len(body), p.options.MaxMessageSize)
		}
		total += 4 + len(body)
	}
	if len(bodies) == 0 || len(bodies) > 1 && total > p.options.MaxBodySize {
		return fmt.Errorf("%w: %d messages of %d bytes, want at most %d", ErrInvalid, len(bodies), total, p.options.MaxBodySize)
	}
	return nil
}

// pick returns the nsqd to try next, of those that may be, or nil and what is closed when there
// are others. It takes the less busy of two that work, in this zone if there are some.
func (p *Producer) pick(may func(*target) bool) (*target, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := slices.Collect(maps.Values(p.targets))
	prefer := func(better func(*target) bool) {
		if some := slices.DeleteFunc(slices.Clone(all), func(t *target) bool { return !better(t) }); len(some) > 0 {
			all = some
		}
	}
	all = slices.DeleteFunc(all, func(t *target) bool { return !may(t) })
	if len(all) == 0 {
		return nil, p.changed
	}
	now := time.Now().UnixNano()
	prefer(func(t *target) bool { return t.avoid.Load() <= now })
	prefer(func(t *target) bool { return p.options.Zone == "" || t.Zone == p.options.Zone })
	t, other := all[rand.IntN(len(all))], all[rand.IntN(len(all))]
	if other.open.Load() < t.open.Load() {
		t = other
	}
	if t.avoid.Load() != 0 { // one tries whether it works again
		t.avoidFor(attemptTimeout)
	}
	t.attempts.Add(1)
	t.open.Add(1)
	return t, nil
}

// try makes an attempt, which may take long, and tells of it unless the call is over.
func (t *target) try(send sender, apart bool, outcomes chan<- outcome, over <-chan struct{}) {
	done := make(chan *nsq.ProducerTransaction, 1) // without room, go-nsq would wait for us
	to := t.producer
	if apart {
		to = t.apart
	}
	select {
	case t.handing <- struct{}{}:
	case <-over: // not sent
		t.open.Add(-1)
		t.attempts.Done()
		return
	}
	err := send(to, done)
	<-t.handing
	if err == nil {
		err = (<-done).Error
	}
	t.open.Add(-1)
	t.attempts.Done()
	select {
	case outcomes <- outcome{t, err}:
	case <-over:
	}
}

// end closes the connection once nothing is under way on it: go-nsq would fail that.
func (t *target) end() {
	t.attempts.Wait()
	t.producer.Stop()
	t.apart.Stop()
}

func (t *target) avoidFor(d time.Duration) { t.avoid.Store(time.Now().Add(d).UnixNano()) }
