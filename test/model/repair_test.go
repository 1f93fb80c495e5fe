package model_test

import (
	"context"
	"errors"
	"time"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/repair"
	"github.com/lookupd/lookupd/registry"
)

// requestTimeout limits each request of a leader to an nsqd.
const requestTimeout = time.Second

// repairMode says which peers have -repair-channels.
type repairMode string

const (
	repairOff   repairMode = "off"
	repairOn    repairMode = "on"
	repairMixed repairMode = "drawn at each start"
)

var (
	errRefused = errors.New("connection refused")
	errNoTopic = errors.New("TOPIC_NOT_FOUND")
)

// pause is the pause of a topic on an nsqd. nsqd does not know who asked for it, but the oracle does.
type pause struct {
	byOperator bool
	seenAt     time.Duration // When a leader first read it, or 0.
	// ambiguous is set if an operator's pause fell within a repair's own, so that no leader can tell them apart.
	ambiguous bool
	// anonymous is set if lookupd knew another nsqd with the same host name, and so cannot follow it to a new address.
	anonymous bool
}

// nsqdClient is a leader's HTTP client. The address of an nsqd is its ID.
type nsqdClient struct{ *node }

var _ repair.NSQDs = nsqdClient{}

// request has the process at an address handle a request. A fault of the link loses the request or the response.
func (c nsqdClient) request(ctx context.Context, address string, handle func(*process) error) error {
	w := c.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.dead || ctx.Err() != nil {
		return context.Canceled
	}
	target := w.nsqd(registry.ProducerID(address))
	travel := func() bool {
		w.repairTraffic.notify()
		w.sleep(w.between(100*time.Microsecond, 3*time.Millisecond, address))
		return target.httpBlocks == 0 && target.links[c.peer].up()
	}
	if travel() {
		p := target.process
		if p == nil || p.exiting {
			return errRefused
		}
		if err := handle(p); travel() {
			if p.exited {
				return errRefused
			}
			return err
		}
	}
	w.outside(func() {
		select {
		case <-ctx.Done():
		case <-time.After(requestTimeout):
		}
	})
	return context.DeadlineExceeded
}

func (c nsqdClient) Locate(ctx context.Context, nsqd registry.ProducerInfo) (string, error) {
	return string(nsqd.ID()), c.request(ctx, string(nsqd.ID()), func(p *process) error {
		if p.info.Hostname != nsqd.Hostname {
			return errors.New("another nsqd responds")
		}
		return nil
	})
}

func (c nsqdClient) Topic(ctx context.Context, address, topic string) (nsqstats.Topic, bool, error) {
	var stats nsqstats.Topic
	err := c.request(ctx, address, func(p *process) error {
		for _, name := range p.sortedNames() {
			if name.Topic == topic && name.Channel != "" {
				stats.Channels = append(stats.Channels, nsqstats.Channel{Name: name.Channel})
			} else if name.Topic == topic {
				stats.Name = topic
			}
		}
		c.w.oracle.topicRead(p, topic)
		if pause := p.pauses[topic]; pause != nil {
			if stats.Paused = true; pause.seenAt == 0 {
				pause.seenAt = c.w.now()
			}
		}
		return nil
	})
	if err != nil {
		return nsqstats.Topic{}, false, err
	}
	return stats, stats.Name != "", nil
}

func (c nsqdClient) SetPaused(ctx context.Context, address, topic string, paused bool) error {
	return c.request(ctx, address, func(p *process) error {
		c.w.oracle.checkWrite(c, address)
		if p.names[registry.Name{Topic: topic}] == nil {
			return errNoTopic
		}
		c.w.notef("%s sets %s on %s to paused: %t", c.id, topic, p.address, paused)
		if !paused {
			c.w.oracle.checkUnpause(p, topic)
			delete(p.pauses, topic)
			p.pump(topic, byLookupd)
			c.w.oracle.checkRepaired()
			return nil
		}
		c.w.oracle.checkPause(p, topic)
		if p.pauses[topic] == nil {
			p.pauses[topic] = &pause{anonymous: p.hasNamesake}
		}
		return nil
	})
}

func (c nsqdClient) CreateChannel(ctx context.Context, address string, name registry.Name) error {
	c.w.mu.Lock()
	c.w.oracle.checkWrite(c, address)
	c.w.oracle.checkCreation(c, c.w.nsqd(registry.ProducerID(address)), name)
	c.w.mu.Unlock()
	return c.request(ctx, address, func(p *process) error {
		if p.names[registry.Name{Topic: name.Topic}] == nil {
			return errNoTopic
		}
		c.w.notef("%s requests %v on %s", c.id, name, p.address)
		p.add(name, byLookupd)
		return nil
	})
}
