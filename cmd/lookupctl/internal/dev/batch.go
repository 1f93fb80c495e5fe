package dev

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// deliveryTimeout is how long a batch may take to arrive. It covers the 5 s after which go-nsq retries if it could not
// give a new connection its share of max-in-flight.
const deliveryTimeout = 10 * time.Second

// batch is a set of acknowledged messages whose delivery is checked in the consumers' logs.
type batch struct {
	messages    []string
	publishedAt time.Time // publishedAt is when the last message was acknowledged.
	logs        []consumerLog
}

// consumerLog is the part of a consumer's log that was written since a batch began.
type consumerLog struct {
	channel, path string
	offset        int64
}

// delivery is what the consumer of one channel has received of a batch.
type delivery struct {
	channel  string
	received int
	delay    time.Duration // delay is the time from the batch's publishedAt until received had its value.
}

func newBatch(consumers []*supervisor.Process) (*batch, error) {
	b := &batch{}
	for _, consumer := range consumers {
		info, err := os.Stat(consumer.LogPath())
		if err != nil {
			return nil, err
		}
		b.logs = append(b.logs, consumerLog{channel: consumer.Name(), path: consumer.LogPath(), offset: info.Size()})
	}
	return b, nil
}

// awaitDelivery waits until every consumer has received every message, or until deliveryTimeout has passed.
func (b *batch) awaitDelivery(ctx context.Context) ([]delivery, error) {
	const pollInterval = 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, deliveryTimeout)
	defer cancel()
	deliveries := make([]delivery, len(b.logs))
	for {
		complete := true
		for i, log := range b.logs {
			received, err := log.count(b.messages)
			if err != nil {
				return nil, err
			}
			d := &deliveries[i]
			d.channel = log.channel
			if received > d.received {
				d.received, d.delay = received, time.Since(b.publishedAt)
			}
			complete = complete && received == len(b.messages)
		}
		if complete || ctx.Err() != nil {
			return deliveries, nil
		}
		time.Sleep(pollInterval)
	}
}

// count returns how many of the messages the log has. A message that was delivered twice counts once.
func (l consumerLog) count(messages []string) (found int, err error) {
	file, err := os.Open(l.path)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	printed, err := io.ReadAll(io.NewSectionReader(file, l.offset, math.MaxInt64))
	if err != nil {
		return 0, err
	}
	// nsq_tail writes a message and its newline separately, so a line of its own log can come between them.
	for _, message := range messages {
		if bytes.Contains(printed, []byte(message)) {
			found++
		}
	}
	return found, nil
}
