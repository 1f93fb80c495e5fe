package lab

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
)

// ConsumerConfig describes a Consumer. Only Topic and Channel are required.
type ConsumerConfig struct {
	Topic, Channel string
	// PollInterval is the time between lookups. The default is so long that a test sees only the first one.
	PollInterval time.Duration
	// Configure adjusts the other settings of go-nsq.
	Configure func(*nsq.Config)
	// Handle is called for each message, after it has been counted.
	Handle nsq.HandlerFunc
}

// Consumer is a go-nsq consumer that counts the messages it receives.
type Consumer struct {
	*nsq.Consumer
	name string

	mu     sync.Mutex
	counts map[string]int // The key is the body.
}

// QuietConfig returns go-nsq's default settings without a log.
func QuietConfig() *nsq.Config {
	config := nsq.NewConfig()
	config.Logger = nil
	return config
}

// NewConsumer returns a consumer that is not connected yet.
func NewConsumer(cfg ConsumerConfig) (*Consumer, error) {
	config := QuietConfig()
	config.LookupdPollInterval = cmp.Or(cfg.PollInterval, 5*time.Minute)
	config.MaxInFlight = 20_000 // With less, go-nsq may leave a new connection without messages for 5 s.
	// An nsqd without a certificate declines TLS.
	config.TlsV1, config.TlsConfig = true, &tls.Config{InsecureSkipVerify: true}
	if cfg.Configure != nil {
		cfg.Configure(config)
	}
	client, err := nsq.NewConsumer(cfg.Topic, cfg.Channel, config)
	if err != nil {
		return nil, err
	}
	c := &Consumer{Consumer: client, name: cfg.Topic + "/" + cfg.Channel, counts: map[string]int{}}
	c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		c.mu.Lock()
		c.counts[string(m.Body)]++
		c.mu.Unlock()
		if cfg.Handle == nil {
			return nil
		}
		return cfg.Handle(m)
	}))
	return c, nil
}

// Close stops the consumer and waits until it has disconnected.
func (c *Consumer) Close() {
	c.Stop()
	<-c.StopChan
}

// Count returns how many messages with the body have arrived.
func (c *Consumer) Count(body string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[body]
}

// Expect returns an error unless a message with each of the bodies has arrived.
func (c *Consumer) Expect(bodies ...string) error {
	for _, body := range bodies {
		if c.Count(body) == 0 {
			return fmt.Errorf("%s has not received %q, one of %d messages", c.name, body, len(bodies))
		}
	}
	return nil
}
