package discovery

import (
	"errors"
	"testing"
	"time"
)

func TestOnlyMessagesBeyondTheLimitsOfNSQDAreInvalid(t *testing.T) {
	t.Parallel()
	// A batch has 4 bytes for the count, and 4 for the size of each body.
	l := limits{maxMessageSize: 10, maxBodySize: 16}
	batch := func(sizes ...int) error {
		var bodies [][]byte
		for _, size := range sizes {
			bodies = append(bodies, make([]byte, size))
		}
		_, err := l.newBatch("t", bodies)
		return err
	}
	deferred := func(delay time.Duration) error {
		_, err := l.newDeferredMessage("t", delay, []byte("m"))
		return err
	}
	for name, test := range map[string]struct{ got, want error }{
		"the largest batch":                  {batch(2, 2), nil},
		"a larger batch":                     {batch(2, 3), ErrInvalid},
		"an empty batch":                     {batch(), ErrInvalid},
		"a batch of the largest body alone":  {batch(10), nil},
		"a batch of a larger body alone":     {batch(11), ErrInvalid},
		"no delay":                           {deferred(0), nil},
		"a negative delay":                   {deferred(-time.Millisecond), ErrInvalid},
		"a delay that only some nsqds allow": {deferred(2 * defaultMaxDelay), nil},
	} {
		if !errors.Is(test.got, test.want) {
			t.Errorf("%s: got %v, want %v", name, test.got, test.want)
		}
	}
}

// The topic decides which nsqds a message avoids, and which refusals concern it.
func TestEachKindOfMessageKnowsItsTopic(t *testing.T) {
	t.Parallel()
	l, body := limits{maxMessageSize: 1}, []byte("m")
	single, singleErr := l.newMessage("t", body)
	batch, batchErr := l.newBatch("t", [][]byte{body})
	deferred, deferredErr := l.newDeferredMessage("t", time.Second, body)
	if err := errors.Join(singleErr, batchErr, deferredErr); err != nil {
		t.Fatal(err)
	}
	for _, m := range []message{single, batch, deferred} {
		if m.topic != "t" {
			t.Errorf("%q has the topic %q", m.command, m.topic)
		}
	}
}
