package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery/internal/nsqconn"
)

// PublishTimeout is the maximum time for which a Producer tries to publish a message, unless the method takes a
// context or is [Producer.PublishAsync]. It also limits how long [Producer.Stop] waits for pending messages.
const PublishTimeout = 10 * time.Second

const defaultMaxPending = 1024

// The errors of a Producer wrap these. Test for them with [errors.Is].
var (
	// ErrStopped means that Stop was called before the message was published.
	ErrStopped = errors.New("discovery: producer is stopped")
	// ErrNoNSQD means that no lookupd has listed an nsqd that the Producer may use.
	ErrNoNSQD = errors.New("discovery: no nsqd is known")
	// ErrInvalid means that the message breaks a rule, such as the maximum size, or that every nsqd refuses it, for
	// example for lack of TLS or of a permission. A retry helps only if nsqd's reason is E_AUTH_FAILED, which it also
	// gives while its auth server is down. The error wraps that reason as an [nsq.ErrProtocol].
	ErrInvalid = errors.New("discovery: invalid message")
)

// Producer publishes to the nsqds that lookupd lists. It is safe for concurrent use.
//
// By default, it spreads the messages of each topic over every listed nsqd, including those of other teams.
// [Options.PublishFilter] selects the nsqds. The MaxInFlight of each consumer must be at least their number.
//
// If an nsqd fails, or does not respond for a second, the Producer ejects it and sends the message to another one. A
// message may therefore arrive more than once, as always with NSQ. That second begins only when the message's upload
// has ended or stands still. A slow upload also goes to another nsqd if it has used half of the time until its
// deadline, and a later large message has been many times faster. [State] describes how an nsqd returns.
//
// An nsqd that gets a new topic while it cannot reach lookupd does not learn the topic's channels, and those without a
// connected consumer miss messages. By default, lookupd repairs that only on an nsqd that has just started.
type Producer struct {
	pool       *pool
	limits     limits
	logger     *slog.Logger  // logger is nil unless the program has chosen one.
	slots      chan struct{} // slots is a semaphore for the messages of PublishAsync.
	unreported atomic.Int64  // unreported counts the accepted ones among them whose result has not been sent.
	reported   chan struct{} // reported receives a value when unreported has decreased.
	stopOnce   sync.Once

	mu       sync.Mutex
	stopping chan struct{}  // stopping is closed by Stop, under mu.
	pending  sync.WaitGroup // pending counts the accepted messages that have no result yet. Add requires mu.

	lastWarning time.Time // lastWarning is when overdue messages were last logged. It is guarded by mu.
}

// NewProducer returns a Producer that gets its nsqds from the lookupds. It does not wait for them: the first message
// does, or [Producer.Ping]. The caller must call [Producer.Stop].
//
// The config applies to the connections to the nsqds, for example its TLS settings and its AuthSecret. An upload has at
// least its WriteTimeout, so the Producer asks nsqd for fewer heartbeats than HeartbeatInterval if that is necessary.
//
// The Producer logs to the config's Logger, which [nsq.NewConfig] sets to [slog.Default]. [Options.Logger] overrides
// that, and describes what is logged.
func NewProducer(config *nsq.Config, lookupds ...string) (*Producer, error) {
	return NewProducerWith(config, Options{}, lookupds...)
}

// NewProducerWith is [NewProducer] with options.
func NewProducerWith(config *nsq.Config, options Options, lookupds ...string) (*Producer, error) {
	if config == nil {
		return nil, errors.New("discovery: the config is nil: pass nsq.NewConfig()")
	}
	if err := options.validateLimits(); err != nil {
		return nil, err
	}
	connConfig := withHeartbeats(*config)
	if err := connConfig.Validate(); err != nil {
		return nil, err
	}

	if config.LookupdAuthorization && options.AuthSecret == "" {
		options.AuthSecret = config.AuthSecret
	}
	asyncLogger := chosenLogger(config, options)
	options.Logger = cmp.Or(options.Logger, config.Logger)
	options.Filter = nil // Programs share their Options between consumers and publishers.
	watcher, err := NewWatcher("", options, lookupds...)
	if err != nil {
		return nil, err
	}
	watcher.prefersStaleToNone = true

	p := &Producer{
		pool: newPool(&connConfig, options),
		limits: limits{
			maxMessageSize: cmp.Or(options.MaxMessageSize, defaultMaxMessageSize),
			maxBodySize:    cmp.Or(options.MaxBodySize, defaultMaxBodySize),
		},
		logger:   asyncLogger,
		slots:    make(chan struct{}, cmp.Or(options.MaxPending, defaultMaxPending)),
		reported: make(chan struct{}, 1),
		stopping: make(chan struct{}),
	}
	p.pool.follow(watcher)
	return p, nil
}

// withHeartbeats returns a config whose heartbeats leave an upload its WriteTimeout. nsqd closes a connection two
// intervals after its last command, which may have been the response to a heartbeat, so only one interval is certain.
func withHeartbeats(config nsq.Config) nsq.Config {
	const nsqdDefault = 30 * time.Second
	isShortened := config.HeartbeatInterval > 0 && config.HeartbeatInterval < nsqdDefault
	switch {
	case config.WriteTimeout > nsqdDefault:
		config.HeartbeatInterval = nsqconn.NoHeartbeats // nsqd may refuse a longer interval, but never this.
	case isShortened && config.HeartbeatInterval >= config.WriteTimeout:
		config.ReadTimeout = max(config.ReadTimeout, 2*config.HeartbeatInterval)
	default:
		config.HeartbeatInterval = 0 // This selects nsqd's default, even if its -max-heartbeat-interval is lower.
		config.ReadTimeout = max(config.ReadTimeout, 2*nsqdDefault)
	}
	return config
}

// Publish returns nil once an nsqd has the message. It retries at other nsqds for up to [PublishTimeout], and then
// returns an error that wraps [context.DeadlineExceeded]. After an error, the message may still arrive.
//
// The caller may reuse body after the call. That applies to all methods.
func (p *Producer) Publish(topic string, body []byte) error {
	m, err := p.limits.newMessage(topic, body)
	if err != nil {
		return err
	}
	return p.publishWithTimeout(m)
}

// PublishContext is [Producer.Publish], but retries until ctx is done. Allow it a few seconds, because a Producer waits
// a second for an nsqd before it tries another.
func (p *Producer) PublishContext(ctx context.Context, topic string, body []byte) error {
	m, err := p.limits.newMessage(topic, body)
	if err != nil {
		return err
	}
	return p.publish(ctx, newDelivery(m))
}

// MultiPublish is [Producer.Publish] for several messages. It returns nil once one nsqd has all of them.
func (p *Producer) MultiPublish(topic string, bodies [][]byte) error {
	m, err := p.limits.newBatch(topic, bodies)
	if err != nil {
		return err
	}
	return p.publishWithTimeout(m)
}

// MultiPublishContext is [Producer.MultiPublish], but retries until ctx is done.
func (p *Producer) MultiPublishContext(ctx context.Context, topic string, bodies [][]byte) error {
	m, err := p.limits.newBatch(topic, bodies)
	if err != nil {
		return err
	}
	return p.publish(ctx, newDelivery(m))
}

// DeferredPublish is [Producer.Publish] for a message that consumers get after a delay.
func (p *Producer) DeferredPublish(topic string, delay time.Duration, body []byte) error {
	m, err := p.limits.newDeferredMessage(topic, delay, body)
	if err != nil {
		return err
	}
	return p.publishWithTimeout(m)
}

// DeferredPublishContext is [Producer.DeferredPublish], but retries until ctx is done.
func (p *Producer) DeferredPublishContext(ctx context.Context, topic string, delay time.Duration, body []byte) error {
	m, err := p.limits.newDeferredMessage(topic, delay, body)
	if err != nil {
		return err
	}
	return p.publish(ctx, newDelivery(m))
}

// Ping returns nil once there is a connection to an nsqd, or an error after [PublishTimeout]. It does not show that
// nsqd would take a message: nsqd checks TLS, permissions and its disk only when it gets one.
func (p *Producer) Ping() error { return p.publishWithTimeout(message{}) }

// NSQDs returns the nsqds that pass [Options.PublishFilter] with their states, sorted by address. The result is empty
// until a lookupd has responded, and after Stop.
func (p *Producer) NSQDs() []NSQDStatus { return p.pool.statuses() }

// Stop publishes the pending messages, and closes all connections. Later calls to publish fail with [ErrStopped].
//
// Stop waits for up to [PublishTimeout]. A message that is not published by then fails with ErrStopped, which is
// wrapped with the reason if an attempt has failed. Stop also waits until the results of [Producer.PublishAsync] have
// been sent, unless the program receives none for a second. The rest are sent later, so their channels must stay open.
//
// It is safe to call Stop more than once.
func (p *Producer) Stop() {
	p.stopOnce.Do(func() {
		p.mu.Lock()
		close(p.stopping)
		p.mu.Unlock()

		timeout := time.AfterFunc(PublishTimeout, p.pool.close)
		p.pending.Wait()
		timeout.Stop()
		p.pool.close()
		p.awaitResults()
	})
}

func (p *Producer) isStopping() bool {
	select {
	case <-p.stopping:
		return true
	default:
		return false
	}
}

// accept counts a message as pending, unless Stop has been called.
func (p *Producer) accept() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isStopping() {
		return ErrStopped
	}
	p.pending.Add(1)
	return nil
}

// publishWithTimeout gives a message up after PublishTimeout.
func (p *Producer) publishWithTimeout(m message) error {
	d := newDelivery(m)
	d.expires = true
	return p.publish(context.Background(), d)
}

func (p *Producer) publish(ctx context.Context, d *delivery) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := p.accept(); err != nil {
		return err
	}
	defer p.pending.Done()
	return p.deliver(ctx, d)
}

// deliver publishes an accepted message.
func (p *Producer) deliver(ctx context.Context, d *delivery) error {
	err := d.run(ctx, p.pool)
	switch {
	case err == nil, errors.Is(err, ErrInvalid), !p.isStopping():
		return err
	case d.hasFailedAttempt():
		return fmt.Errorf("%w: %w", ErrStopped, err)
	default:
		return ErrStopped // Programs that come from go-nsq compare its counterpart with ==.
	}
}
