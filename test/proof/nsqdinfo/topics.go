package nsqdinfo

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// Topics is the part of an nsqd that channel repair reads and changes. The zero value has no topics. It is safe for
// concurrent use.
type Topics struct {
	mu      sync.Mutex
	topics  map[string]*topic
	created []registry.Name // created has the channels that repairs have created, until TakeCreated returns them.
}

type topic struct {
	paused   bool
	messages int // messages counts those that were published. They wait until the topic has a channel.
	channels map[string]bool
}

// Create adds a topic, or a channel and its topic.
func (t *Topics) Create(name registry.Name) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.topics == nil {
		t.topics = map[string]*topic{}
	}
	if t.topics[name.Topic] == nil {
		t.topics[name.Topic] = &topic{channels: map[string]bool{}}
	}
	if name.Channel != "" {
		t.topics[name.Topic].channels[name.Channel] = true
	}
}

// Publish adds a message to a topic, if that exists.
func (t *Topics) Publish(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if found := t.topics[name]; found != nil {
		found.messages++
	}
}

// Delete removes a channel, or a topic and its channels.
func (t *Topics) Delete(name registry.Name) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if name.Channel == "" {
		delete(t.topics, name.Topic)
	} else if found := t.topics[name.Topic]; found != nil {
		delete(found.channels, name.Channel)
	}
}

// DeleteUnpaused removes all topics but the paused ones, which lookupd must still unpause.
func (t *Topics) DeleteUnpaused() {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.topics, func(_ string, found *topic) bool { return !found.paused })
	t.created = nil
}

// TakeCreated returns the channels that repairs have created since the previous call. An nsqd registers those.
func (t *Topics) TakeCreated() []registry.Name {
	t.mu.Lock()
	defer t.mu.Unlock()
	created := t.created
	t.created = nil
	return created
}

// Paused returns the names of the paused topics, sorted.
func (t *Topics) Paused() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t.topics)), func(name string) bool {
		return !t.topics[name].paused
	})
}

func (t *Topics) serve(w http.ResponseWriter, r *http.Request, startTime int64) {
	name := registry.Name{Topic: r.URL.Query().Get("topic"), Channel: r.URL.Query().Get("channel")}
	if r.URL.Path == "/stats" {
		stats := nsqstats.Stats{StartTime: startTime, Health: nsqstats.Healthy, Topics: t.stats(name.Topic)}
		_ = json.NewEncoder(w).Encode(stats) // The peer may have died.
	} else if !t.change(r.URL.Path, name) {
		http.NotFound(w, r)
	}
}

// stats returns the statistics of one topic, or nil if it does not exist.
func (t *Topics) stats(name string) []nsqstats.Topic {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := t.topics[name]
	if found == nil {
		return nil
	}
	stats := nsqstats.Topic{Name: name, Paused: found.paused, Messages: uint64(found.messages)}
	if found.paused || len(found.channels) == 0 {
		stats.Depth = int64(found.messages)
	}
	for channel := range found.channels {
		stats.Channels = append(stats.Channels, nsqstats.Channel{Name: channel})
	}
	return []nsqstats.Topic{stats}
}

// change carries out a request of a repair. It returns false if the path or the topic does not exist.
func (t *Topics) change(path string, name registry.Name) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := t.topics[name.Topic]
	if found == nil {
		return false
	}
	switch path {
	case "/topic/pause":
		found.paused = true
	case "/topic/unpause":
		found.paused = false
	case "/channel/create":
		found.channels[name.Channel] = true
		t.created = append(t.created, name)
	default:
		return false
	}
	return true
}
