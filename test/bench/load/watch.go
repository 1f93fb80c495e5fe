package load

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"time"
)

// WatchPath is the route of a watch. The name of a topic follows it.
const WatchPath = "/v1/watch?topic="

// These are the settings of package discovery.
const (
	watchTimeout    = 2500 * time.Millisecond // How long a peer may send nothing.
	minWatchBackoff = 100 * time.Millisecond
	maxWatchBackoff = 5 * time.Second
)

// maxWatchLine is the maximum size in bytes of a line in a stream. A list of 2,000 nsqds takes about 80 KB.
const maxWatchLine = 16 << 20

// run runs the watchers until ctx ends.
func (w *Watch) run(ctx context.Context) Result {
	start, nsqds := time.Now(), w.Rollout.Fleet.numbers()
	tallies := each(w.Consumers, func(i int, t *tally) {
		time.Sleep(w.Ramp * time.Duration(i) / time.Duration(w.Consumers))
		newWatcher(w, w.First+i, nsqds, t).run(ctx)
	})
	return sum(tallies, time.Since(start))
}

// numbers maps the TCP address of each nsqd to its number.
func (f *Fleet) numbers() map[string]int {
	numbers := make(map[string]int, f.NSQDs)
	for i := range f.NSQDs {
		numbers[net.JoinHostPort(ProducerHost("fleet", i), strconv.Itoa(tcpPort))] = i
	}
	return numbers
}

// watcher is one consumer's watch. Like lookupConn, it does without http.Client.
type watcher struct {
	job       *Watch
	id, topic int
	nsqds     map[string]int // The result of Fleet.numbers, which all watchers share.
	listed    []bool         // Whether each nsqd is in the current list.
	synced    bool           // Whether a stream is open and has sent its list.
	tally     *tally
}

func newWatcher(job *Watch, id int, nsqds map[string]int, t *tally) *watcher {
	return &watcher{job: job, id: id, topic: id % job.Topics, nsqds: nsqds, listed: make([]bool, len(nsqds)), tally: t}
}

// run follows one peer until its stream fails, and then the next, until ctx ends.
func (w *watcher) run(ctx context.Context) {
	backoff := minWatchBackoff
	for peer := w.id; ctx.Err() == nil; peer++ {
		err := w.follow(ctx, w.job.Addresses[peer%len(w.job.Addresses)])
		if ctx.Err() != nil {
			break
		}
		w.tally.again(fmt.Errorf("watch of %s: %w", Topic(w.topic), err))
		if w.synced {
			backoff = minWatchBackoff
		}
		w.synced = false
		select {
		case <-ctx.Done():
		case <-time.After(backoff/2 + rand.N(backoff)):
		}
		backoff = min(2*backoff, maxWatchBackoff)
	}
	if err := w.checkList(); err != nil {
		w.tally.wrongLists++
		w.tally.add(0, err)
	} else if w.tally.retried > 0 {
		w.tally.failed++
	}
}

// follow opens a stream and applies its messages. It returns the reason why the stream ended, which is never nil.
func (w *watcher) follow(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: watchTimeout, LocalAddr: ownAddress(w.id)}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()

	_, err = fmt.Fprintf(conn, "GET %s%s HTTP/1.1\r\nHost: %s\r\n\r\n", WatchPath, Topic(w.topic), address)
	if err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(idleTimeoutReader{conn}), nil)
	if err != nil {
		return err
	}
	// The body is not closed, because that would read the stream to its end. Closing conn releases it.
	if response.StatusCode != http.StatusOK {
		return readStatusError(response)
	}
	if err := w.read(response.Body); err != nil {
		return err
	}
	return errors.New("the peer has ended the stream")
}

// idleTimeoutReader fails a read if no byte arrives within watchTimeout.
type idleTimeoutReader struct{ conn net.Conn }

func (r idleTimeoutReader) Read(p []byte) (int, error) {
	if err := r.conn.SetReadDeadline(time.Now().Add(watchTimeout)); err != nil {
		return 0, err
	}
	return r.conn.Read(p)
}

// read applies server-sent events until the stream ends. A peer sends the data of an event in one line.
func (w *watcher) read(stream io.Reader) error {
	lines := bufio.NewScanner(stream)
	lines.Buffer(nil, maxWatchLine)
	var event string
	for lines.Scan() {
		field, value, _ := bytes.Cut(lines.Bytes(), []byte(": "))
		switch string(field) {
		case "event":
			event = string(value)
		case "data":
			if err := w.apply(event, value); err != nil {
				// The scanner also returns the partial line before a read error, which is then the cause.
				return errors.Join(lines.Err(), err)
			}
		}
	}
	return lines.Err()
}

// watchMessage is the data of a list or a change.
type watchMessage struct {
	NSQDs   []watchedNSQD `json:"nsqds"`
	Updated []watchedNSQD `json:"updated"`
	Removed []string      `json:"removed"`
}

type watchedNSQD struct {
	Address string `json:"address"`
}

func (w *watcher) apply(event string, data []byte) error {
	switch event {
	case "list":
		clear(w.listed)
		w.synced = true
	case "change":
		if !w.synced {
			return errors.New("a change came before the list")
		}
	default:
		return nil
	}
	var message watchMessage
	if err := json.Unmarshal(data, &message); err != nil {
		return fmt.Errorf("decode a %s: %w", event, err)
	}
	for _, nsqd := range append(message.NSQDs, message.Updated...) {
		i, ok := w.nsqds[nsqd.Address]
		if !ok {
			return fmt.Errorf("a %s has the unknown nsqd %q", event, nsqd.Address)
		}
		w.listed[i] = true
	}
	for _, address := range message.Removed {
		i, ok := w.nsqds[address]
		if !ok {
			return fmt.Errorf("a %s removes the unknown nsqd %q", event, address)
		}
		w.listed[i] = false
		if delay := time.Since(w.job.Rollout.Restart.stopTime(i, len(w.nsqds))); delay >= 0 {
			w.tally.add(delay, nil)
		}
	}
	return nil
}

// checkList returns an error unless the list is from an open stream, and has exactly the nsqds of the topic.
func (w *watcher) checkList() error {
	if !w.synced {
		return fmt.Errorf("the final list of %s is not from an open stream", Topic(w.topic))
	}
	fleet := &w.job.Rollout.Fleet
	for i, listed := range w.listed {
		hasTopic := i%fleet.Groups == w.topic/fleet.Topics
		if hasTopic && !listed {
			return fmt.Errorf("the final list of %s lacks %s", Topic(w.topic), ProducerHost("fleet", i))
		}
		if listed && !hasTopic {
			return fmt.Errorf("the final list of %s wrongly has %s", Topic(w.topic), ProducerHost("fleet", i))
		}
	}
	return nil
}
