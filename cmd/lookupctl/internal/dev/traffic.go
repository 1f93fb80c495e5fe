package dev

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
)

const (
	topic         = "orders"
	messagePrefix = "order "

	publishInterval = 100 * time.Millisecond
	publishTimeout  = time.Second
)

// channels are the channels of the topic. Each has one consumer, whose process has the channel's name.
var channels = []string{"archive", "billing"}

// consumerSpec describes an nsq_tail that finds nsqds with long polls, as docs/discovery.md recommends for programs
// that use go-nsq. It prints each message into its log.
func consumerSpec(path, dir, channel string, peers *supervisor.Cluster) supervisor.Spec {
	args := []string{
		"-topic=" + topic, "-channel=" + channel,
		"-consumer-opt=lookupd_poll_interval,1s", "-consumer-opt=lookupd_poll_timeout,1500ms",
	}
	for _, peer := range peers.Peers {
		args = append(args, "-lookupd-http-address="+peer.URL("/?wait=800ms"))
	}
	return supervisor.Spec{Name: channel, Path: path, Args: args, Log: filepath.Join(dir, channel+".log")}
}

// traffic publishes numbered messages to every nsqd that runs.
type traffic struct {
	nsqds     []destination
	consumers []*supervisor.Process

	cancel    context.CancelFunc // cancel is nil before start.
	publisher sync.WaitGroup

	mu        sync.Mutex // mu is held while a message is published.
	published int        // published counts the messages that an nsqd has acknowledged.
	recording *batch     // If recording is not nil, it gets each acknowledged message.
}

// destination is an nsqd, with the URL that publishes to it.
type destination struct {
	*supervisor.Process
	url string
}

func (t *traffic) addNSQD(nsqd *supervisor.Process, ports supervisor.NSQPorts) {
	t.nsqds = append(t.nsqds, destination{nsqd, "http://" + supervisor.Address(ports.HTTP) + "/pub?topic=" + topic})
}

// indexOf returns the index of a process in t.nsqds, or -1.
func (t *traffic) indexOf(p *supervisor.Process) int {
	return slices.IndexFunc(t.nsqds, func(d destination) bool { return d.Process == p })
}

func (t *traffic) publishesTo(p *supervisor.Process) bool { return t.indexOf(p) >= 0 }

// start publishes in the background until stop.
func (t *traffic) start() {
	ctx, cancel := context.WithCancel(context.Background())
	t.cancel = cancel
	t.publisher.Go(func() {
		ticker := time.NewTicker(publishInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				t.publishToAll(ctx)
			}
		}
	})
}

func (t *traffic) stop() {
	if t.cancel != nil {
		t.cancel()
		t.publisher.Wait()
	}
}

func (t *traffic) publishToAll(ctx context.Context) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, nsqd := range t.nsqds {
		if nsqd.Running() {
			// The user may be killing the nsqd. A message that it has not acknowledged is not counted.
			_ = t.publishLocked(ctx, nsqd, t.recording)
		}
	}
}

// publishLocked publishes one message. If nsqd acknowledges it and b is not nil, it adds the message to b.
func (t *traffic) publishLocked(ctx context.Context, nsqd destination, b *batch) error {
	// The time keeps a message distinct from those of an earlier run with the same --dir.
	message := fmt.Sprintf("%s%d through %s at %s", messagePrefix, t.published+1, nsqd.Name(),
		time.Now().Format("15:04:05.000"))
	if err := post(ctx, nsqd.url, message); err != nil {
		return err
	}
	t.published++
	if b != nil {
		b.messages, b.publishedAt = append(b.messages, message), time.Now()
	}
	return nil
}

// record returns the messages that are published while action runs.
func (t *traffic) record(action func() error) (*batch, error) {
	b, err := newBatch(t.consumers)
	if err != nil {
		return nil, err
	}
	t.setRecording(b)
	defer t.setRecording(nil)
	return b, action()
}

func (t *traffic) setRecording(b *batch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recording = b
}

// startNSQD starts an nsqd, and returns a batch with its first message. Like a publisher with a backlog, it sends that
// message as soon as nsqd listens, which is usually before nsqd has connected to lookupd.
func (t *traffic) startNSQD(ctx context.Context, nsqd *supervisor.Process) (*batch, error) {
	const retryInterval = time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	t.mu.Lock() // The background publisher must not send the first message.
	defer t.mu.Unlock()
	first, err := newBatch(t.consumers)
	if err != nil {
		return nil, err
	}
	if err := nsqd.Start(); err != nil {
		return nil, err
	}
	for {
		err := t.publishLocked(ctx, t.nsqds[t.indexOf(nsqd)], first)
		if err == nil {
			return first, nil
		}
		if !nsqd.Running() || ctx.Err() != nil {
			return nil, fmt.Errorf("%s accepts no message: %w\n%s", nsqd.Name(), err, nsqd.LogTail())
		}
		time.Sleep(retryInterval)
	}
}

// post sends a POST request, and fails unless the response has status 200.
func post(ctx context.Context, url, body string) error {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Close = true // An idle connection to a killed process would fail the next request.
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("POST %s: %s", url, response.Status)
	}
	return errors.Join(err, response.Body.Close())
}
