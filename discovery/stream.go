package discovery

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// maxEventSize limits a line of the stream, in bytes. It is enough for several hundred thousand nsqds.
const maxEventSize = 64 << 20

var errNoStream = errors.New("the response is not a stream of events")

// stream is an open response of /v1/watch. It implements subscription.
type stream struct {
	body  io.Closer
	lines *bufio.Scanner
	list  List
}

// openStream starts a watch, and returns once its first message has arrived.
func openStream(ctx context.Context, e endpoint, topic string, timeout time.Duration) (*stream, error) {
	parameters := url.Values{"topic": {topic}}
	if topic == "" {
		parameters = url.Values{"publisher": {"true"}}
	}
	request := e.newRequest(ctx, "/v1/watch", parameters)
	request.Header.Set("Accept", "text/event-stream")
	request.Header.Set("Accept-Encoding", "identity") // A proxy that compresses would also buffer.
	response, err := e.do(request, timeout)
	if err != nil {
		return nil, err
	}
	s := &stream{body: response.Body, lines: bufio.NewScanner(response.Body)}
	s.lines.Buffer(nil, maxEventSize)
	switch {
	case response.StatusCode != http.StatusOK:
		err = readStatusError(response)
	case !strings.HasPrefix(response.Header.Get("Content-Type"), "text/event-stream"):
		err = errNoStream
	}
	for event := ""; err == nil && event != "list"; {
		event, err = s.applyEvent()
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *stream) next() (List, error) {
	_, err := s.applyEvent()
	return s.list, err
}

func (s *stream) close() { _ = s.body.Close() }

// applyEvent reads one event, applies it to the list and returns its name. It never modifies an earlier list.
func (s *stream) applyEvent() (string, error) {
	name, data, err := s.readEvent()
	if err != nil {
		return "", err
	}
	if name != "list" && name != "change" { // This is a heartbeat, or an event of a later release.
		return name, nil
	}
	var message struct {
		NSQDs   []NSQD   `json:"nsqds"`
		Updated []NSQD   `json:"updated"`
		Removed []string `json:"removed"`
		Stale   bool     `json:"stale"`
	}
	if err := json.Unmarshal([]byte(data), &message); err != nil {
		return "", fmt.Errorf("invalid %s event: %w", name, err)
	}
	nsqds := message.NSQDs
	if name == "change" {
		outdated := map[string]bool{}
		for _, address := range message.Removed {
			outdated[address] = true
		}
		for _, n := range message.Updated {
			outdated[n.Address] = true
		}
		nsqds = slices.DeleteFunc(slices.Clone(s.list.NSQDs), func(n NSQD) bool { return outdated[n.Address] })
		nsqds = append(nsqds, message.Updated...)
	}
	s.list = List{NSQDs: sortByAddress(nsqds), Stale: message.Stale}
	return name, nil
}

// readEvent reads one server-sent event. It skips comments and unknown fields.
func (s *stream) readEvent() (name, data string, err error) {
	for s.lines.Scan() {
		line := s.lines.Text()
		if line == "" {
			return name, data, nil
		}
		field, value, _ := strings.Cut(line, ":")
		value = strings.TrimPrefix(value, " ")
		switch field {
		case "event":
			name = value
		case "data":
			data += value + "\n"
		}
	}
	return "", "", cmp.Or(s.lines.Err(), io.EOF)
}
