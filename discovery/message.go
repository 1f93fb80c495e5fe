package discovery

import (
	"bytes"
	"fmt"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// These are nsqd's defaults for -max-msg-size, -max-body-size and -max-req-timeout.
const (
	defaultMaxMessageSize = 1 << 20
	defaultMaxBodySize    = 5 << 20
	defaultMaxDelay       = time.Hour
)

// message is what one call publishes. It holds a copy of the bodies, because an attempt may outlive the call.
// The zero value is a ping.
type message struct {
	topic   string
	delay   time.Duration
	command []byte
}

// limits are the sizes that the nsqds accept, in bytes. A Producer checks them itself, because nsqd closes the
// connection when it refuses a message, and the others on that connection must be sent again.
type limits struct {
	maxMessageSize, maxBodySize int
}

func (l limits) newMessage(topic string, body []byte) (message, error) {
	if err := l.validate(topic, body); err != nil {
		return message{}, err
	}
	return message{topic: topic, command: encode(nsq.Publish(topic, body))}, nil
}

func (l limits) newDeferredMessage(topic string, delay time.Duration, body []byte) (message, error) {
	if err := l.validate(topic, body); err != nil {
		return message{}, err
	}
	if delay.Milliseconds() < 0 {
		return message{}, fmt.Errorf("%w: the delay is %v, want 0 or more", ErrInvalid, delay)
	}
	return message{topic: topic, delay: delay, command: encode(nsq.DeferredPublish(topic, delay, body))}, nil
}

func (l limits) newBatch(topic string, bodies [][]byte) (message, error) {
	if len(bodies) == 0 {
		return message{}, fmt.Errorf("%w: the batch is empty", ErrInvalid)
	}
	if err := l.validate(topic, bodies...); err != nil {
		return message{}, err
	}
	command, err := nsq.MultiPublish(topic, bodies)
	if err != nil {
		return message{}, err
	}
	if size := len(command.Body); len(bodies) > 1 && size > l.maxBodySize {
		return message{}, fmt.Errorf("%w: the batch has %d bytes, want at most %d (Options.MaxBodySize)",
			ErrInvalid, size, l.maxBodySize)
	}
	return message{topic: topic, command: encode(command)}, nil
}

func (l limits) validate(topic string, bodies ...[]byte) error {
	if !nsq.IsValidTopicName(topic) {
		return fmt.Errorf("%w: %q is not a valid topic name", ErrInvalid, topic)
	}
	for _, body := range bodies {
		if len(body) == 0 {
			return fmt.Errorf("%w: the body is empty", ErrInvalid)
		}
		if len(body) > l.maxMessageSize {
			return fmt.Errorf("%w: the body has %d bytes, want at most %d (Options.MaxMessageSize)",
				ErrInvalid, len(body), l.maxMessageSize)
		}
	}
	return nil
}

func encode(command *nsq.Command) []byte {
	const maxHeaderSize = 96 // This covers the name, a topic, a delay and the size of the body.
	buffer := bytes.NewBuffer(make([]byte, 0, maxHeaderSize+len(command.Body)))
	_, _ = command.WriteTo(buffer) // A bytes.Buffer returns no errors.
	return buffer.Bytes()
}
