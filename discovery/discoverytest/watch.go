package discoverytest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"
)

const (
	heartbeatInterval = time.Second
	// watchLifetime ends each stream, after which its client reconnects. A test that serves the handler from an
	// httptest.Server of its own could otherwise not close that server while a client is running.
	watchLifetime = 3 * time.Second
)

type watchedNSQD struct {
	Address string `json:"address"`
}

type listEvent struct {
	NSQDs []watchedNSQD `json:"nsqds"`
}

type changeEvent struct {
	Updated []watchedNSQD `json:"updated,omitempty"`
	Removed []string      `json:"removed,omitempty"`
}

// watch serves /v1/watch.
func (s *Server) watch(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(ctx, watchLifetime)
	defer cancel()
	topic, allTopics := r.URL.Query().Get("topic"), r.URL.Query().Has("publisher")
	current := s.read(topic, allTopics)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Lookupd-Index", current.index)
	if err := writeEvent(w, "list", listEvent{toNSQDs(current.addresses)}); err != nil {
		return
	}
	heartbeat := time.NewTicker(heartbeatInterval)
	defer heartbeat.Stop()
	for err := error(nil); err == nil; {
		select {
		case <-ctx.Done():
			return
		case <-heartbeat.C:
			err = writeEvent(w, "heartbeat", struct{}{})
		case <-current.changed:
			before := current.addresses
			current = s.read(topic, allTopics)
			if !slices.Equal(before, current.addresses) {
				added, removed := without(current.addresses, before), without(before, current.addresses)
				err = writeEvent(w, "change", changeEvent{Updated: toNSQDs(added), Removed: removed})
			}
		}
	}
}

func without(addresses, others []string) []string {
	return slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return slices.Contains(others, a) })
}

func toNSQDs(addresses []string) []watchedNSQD {
	nsqds := make([]watchedNSQD, len(addresses))
	for i, address := range addresses {
		nsqds[i].Address = address
	}
	return nsqds
}

func writeEvent(w http.ResponseWriter, name string, data any) error {
	encoded, err := json.Marshal(data)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(w, "event: %s\ndata: %s\n\n", name, encoded); err != nil {
		return err
	}
	return http.NewResponseController(w).Flush()
}
