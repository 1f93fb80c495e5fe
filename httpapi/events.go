package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// events streams changes as they are applied, until the client goes. It begins after the index
// that the client knows, or now.
func (s *Server) events(w http.ResponseWriter, r *http.Request, query url.Values) error {
	info, err := s.await(r, query)
	if err != nil {
		return err
	}
	since := info.Index
	if text := cmp.Or(r.Header.Get("Last-Event-ID"), query.Get("since")); text != "" {
		if since, err = strconv.ParseUint(text, 10, 64); err != nil {
			return errInvalidIndex
		}
	}
	return s.hold(w, r, kindEvents, math.MaxInt64, func(ctx context.Context) {
		s.mark(w, info)
		w.Header().Set(headerType, "text/event-stream")
		w.Header().Set("Cache-Control", "no-store")
		out := eventStream{w: w, topics: query["topic"]}
		if since > info.Index { // it is another cluster's
			since = info.Index
			out.send("reset", Changes{Index: since})
		} else {
			out.send("", Changes{Index: since})
		}
		for out.err == nil && ctx.Err() == nil && r.Method == http.MethodGet { // HEAD wants the headers alone
			events, last, ok := s.cfg.Cluster.Feed().Since(since)
			since = last
			if ok {
				out.sendAll(events)
			} else {
				out.send("reset", Changes{Index: since})
			}
			if time.Since(out.sent) >= s.cfg.limits.BookmarkEvery {
				out.send("", Changes{Index: since})
			}
			idle, cancel := context.WithDeadline(ctx, out.sent.Add(s.cfg.limits.BookmarkEvery))
			_ = s.cfg.Cluster.Feed().Wait(idle, since)
			cancel()
		}
	})
}

// eventStream writes server-sent events. After an error it writes nothing more.
type eventStream struct {
	w      http.ResponseWriter
	topics []string  // none means all, and the nsqds
	sent   time.Time // the last message
	err    error
}

// sendAll sends a message for each index.
func (e *eventStream) sendAll(events []registry.Event) {
	var m Changes
	for i, event := range events {
		m.Index = event.Index
		if len(e.topics) == 0 || slices.Contains(e.topics, event.Topic) {
			m.Changes = append(m.Changes, Change{
				Kind: event.Kind, Topic: event.Topic, Channel: event.Channel, NSQD: event.Producer, Peer: event.Origin.Name(),
			})
		}
		if len(m.Changes) > 0 && (i+1 == len(events) || events[i+1].Index > event.Index) {
			e.send("", m)
			m.Changes = nil
		}
	}
}

func (e *eventStream) send(kind string, m Changes) {
	if e.err != nil {
		return
	}
	if m.Changes == nil {
		m.Changes = []Change{}
	}
	e.sent = time.Now()
	data, err := json.Marshal(m)
	if err != nil { // as in writeJSON
		panic(err)
	}
	if kind != "" {
		kind = "event: " + kind + "\n"
	}
	if _, e.err = fmt.Fprintf(e.w, "%sid: %d\ndata: %s\n\n", kind, m.Index, data); e.err == nil {
		e.err = http.NewResponseController(e.w).Flush()
	}
}
