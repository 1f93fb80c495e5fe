package channels_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/channels"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// The registry has the channels a and b of topic t, and the operator creates b on an nsqd.
func TestCreationUnpausesOnlyItsOwnPauseAndOnlyWithAllChannels(t *testing.T) {
	t.Parallel()
	info := registry.ProducerInfo{BroadcastAddress: "n", TCPPort: 4150}
	for name, tt := range map[string]struct {
		topic   nsqstats.Topic
		refused string // refused is the request that fails.
		cancels string // cancels is the request during which the operator interrupts the command.
		want    string // want has the requests.
		says    string // says is a part of the warning or the error.
	}{
		"no channel": {want: "create read pause +a +b unpause unpause"},
		"only an ephemeral channel": {
			topic: nsqstats.Topic{Channels: []nsqstats.Channel{{Name: "e#ephemeral"}}},
			want:  "create read pause +a +b unpause unpause",
		},
		"beside a channel": {topic: nsqstats.Topic{Channels: []nsqstats.Channel{{Name: "c"}}}, want: "create read +b"},
		"already paused": {
			topic: nsqstats.Topic{Paused: true}, want: "create read +a +b read", says: "stays paused",
		},
		"an interrupt":      {cancels: "+a", want: "create read pause +a +b unpause unpause"},
		"the read fails":    {refused: "read", want: "create read", says: "read the topic"},
		"the pause fails":   {refused: "pause", want: "create read pause", says: "may be paused"},
		"a channel fails":   {refused: "+b", want: "create read pause +a +b", says: "channel=b"},
		"the unpause fails": {refused: "unpause", want: "create read pause +a +b unpause", says: "/topic/unpause"},
	} {
		var mu sync.Mutex
		var requests []string
		tt.topic.Name = "t"
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			request := path.Base(r.URL.Path)
			switch r.URL.Path {
			case "/info":
				_ = json.NewEncoder(w).Encode(info)
				return
			case "/config/broadcast_tcp_port":
				_ = json.NewEncoder(w).Encode(info.TCPPort)
				return
			case "/stats":
				request = "read"
			case "/channel/create":
				request = "+" + r.FormValue("channel")
			}
			mu.Lock()
			defer mu.Unlock()
			requests = append(requests, request)
			switch request {
			case tt.refused:
				w.WriteHeader(http.StatusInternalServerError)
			case tt.cancels:
				cancel()
			}
			_ = json.NewEncoder(w).Encode(nsqstats.Stats{Topics: []nsqstats.Topic{tt.topic}})
		}))
		creation := channels.Creation{
			NSQ: nsqapi.New(nil), Channels: []string{"b"},
			Wanted: channels.Wanted{Topic: api.TopicState{Name: "t", Channels: []string{"a", "b"}}},
		}
		warning, err := creation.Run(ctx, nsqapi.NSQD{ID: info.ID(), Address: server.Listener.Addr().String()})
		server.Close()
		if got := strings.Join(requests, " "); got != tt.want {
			t.Errorf("%s: the requests are %q, want %q", name, got, tt.want)
		}
		wantErr := tt.refused != ""
		if (err != nil) != wantErr || !strings.Contains(fmt.Sprint(warning, err), tt.says) {
			t.Errorf("%s: got the warning %q and the error %v, want %q", name, warning, err, tt.says)
		}
	}
}
