package nsqdtest

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

type infoResponse struct {
	registry.ProducerInfo
	StartTime int64 `json:"start_time"`
}

// routes returns the part of nsqd's HTTP API that peers use. Each handler runs with n.mu held.
func (n *NSQD) routes(p *process) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /info", func(w http.ResponseWriter, _ *http.Request) {
		respond(w, infoResponse{p.info, p.started.Unix()})
	})
	mux.HandleFunc("GET /stats", func(w http.ResponseWriter, r *http.Request) {
		respond(w, n.statsLocked(p, r.FormValue("topic")))
	})
	mux.HandleFunc("GET /debug/pprof/goroutine", n.serveProfileLocked)
	mux.HandleFunc("POST /topic/create", func(_ http.ResponseWriter, r *http.Request) {
		n.mu.Unlock()
		defer n.mu.Lock()
		n.Create(r.FormValue("topic"), "")
	})
	change := func(path string, apply func(*topic, *http.Request)) {
		mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
			t := n.topics[r.FormValue("topic")]
			if t == nil {
				http.Error(w, `{"message":"TOPIC_NOT_FOUND"}`, http.StatusNotFound)
				return
			}
			apply(t, r)
			t.pump()
		})
	}
	change("/topic/pause", func(t *topic, _ *http.Request) { t.paused = true })
	change("/topic/unpause", func(t *topic, _ *http.Request) { t.paused = false })
	change("/channel/create", func(_ *topic, r *http.Request) {
		n.addLocked(r.FormValue("topic"), r.FormValue("channel"))
	})

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n.awaitThaw(p) {
			n.mu.Lock()
			defer n.mu.Unlock()
			mux.ServeHTTP(w, r)
		}
	})
}

func respond(w http.ResponseWriter, document any) {
	_ = json.NewEncoder(w).Encode(document) // This fails only if the client has left.
}

// statsLocked returns the statistics of one topic, or of all if only is "".
func (n *NSQD) statsLocked(p *process, only string) nsqstats.Stats {
	stats := nsqstats.Stats{StartTime: p.started.Unix(), Health: "OK", Topics: []nsqstats.Topic{}}
	for _, topicName := range slices.Sorted(maps.Keys(n.topics)) {
		if only != "" && only != topicName {
			continue
		}
		t := n.topics[topicName]
		topic := nsqstats.Topic{
			Name: topicName, Paused: t.paused, Depth: int64(t.depth), Messages: uint64(t.published),
			OnDisk: int64(t.onDisk), Channels: []nsqstats.Channel{},
		}
		for _, name := range slices.Sorted(maps.Keys(t.channels)) {
			c := t.channels[name]
			channel := nsqstats.Channel{Name: name, Depth: int64(c.depth), Messages: int64(c.received)}
			if c.hasConsumer {
				channel.Clients = []nsqstats.Client{{Ready: 1}}
			}
			topic.Channels = append(topic.Channels, channel)
		}
		stats.Topics = append(stats.Topics, topic)
	}
	return stats
}

// serveProfileLocked writes the parts of a goroutine profile from which a drain counts the nsqd's connections.
func (n *NSQD) serveProfileLocked(w http.ResponseWriter, _ *http.Request) {
	const entry = "%d @ 0x1\n#\t0x1\tgithub.com/nsqio/nsq/nsqd.%s\n\n"
	consumers := 0
	for _, t := range n.topics {
		for _, c := range t.channels {
			if c.hasConsumer {
				consumers++
			}
		}
	}
	_, _ = fmt.Fprintf(w, entry+entry, 1, "(*NSQD).Main", consumers, "(*protocolV2).IOLoop")
}
