package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/v1"
)

const (
	tombstoneLifetime = 10 * time.Second // of the peers that registering uses
	topicsAtATime     = 10
)

// registering is an nsqd at each peer that registers and unregisters topics until the test ends.
// It compares what all peers answer with what was acknowledged: a peer may refuse to answer for a
// time, but is never wrong.
type registering struct {
	t     *testing.T
	peers []*supervisor.Peer
	nsqds []*registrar
	ctx   context.Context
	end   context.CancelFunc
	ended sync.WaitGroup
	busy  sync.RWMutex // held for reading while an nsqd changes something

	right, refused, wrong atomic.Int64
}

// registrar is an nsqd of one peer.
type registrar struct {
	*registering
	peer   *supervisor.Peer
	host   string
	conn   *v1.Conn // nil if the peer ended it
	topics []string // acknowledged, the oldest first
	rounds atomic.Int64
}

func startRegistering(t *testing.T, peers []*supervisor.Peer) *registering {
	all := &registering{t: t, peers: peers}
	all.ctx, all.end = context.WithCancel(context.Background())
	t.Cleanup(all.stop)
	for _, p := range peers {
		r := &registrar{registering: all, peer: p, host: "nsqd-of-" + p.Name()}
		all.nsqds = append(all.nsqds, r)
		all.ended.Go(func() {
			for all.ctx.Err() == nil {
				all.busy.RLock()
				r.round()
				all.busy.RUnlock()
				r.rounds.Add(1)
				time.Sleep(100 * time.Millisecond) // other tests run too
			}
			if r.conn != nil {
				_ = r.conn.Close()
			}
		})
	}
	return all
}

// stop may be called again.
func (all *registering) stop() {
	if all.ctx.Err() == nil {
		all.end()
		all.ended.Wait()
		all.t.Logf("lookups: %d right, %d refused, %d wrong", all.right.Load(), all.refused.Load(), all.wrong.Load())
	}
}

// pause runs do while nothing changes.
func (all *registering) pause(do func()) {
	all.busy.Lock()
	defer all.busy.Unlock()
	do()
}

// work waits until each nsqd has made a whole round.
func (all *registering) work(t *testing.T) {
	t.Helper()
	var before []int64
	for _, r := range all.nsqds {
		before = append(before, r.rounds.Load())
	}
	for i, r := range all.nsqds {
		eventually(t, func(context.Context) error {
			if r.rounds.Load() < before[i]+2 {
				return fmt.Errorf("%s gets nothing done", r.host)
			}
			return nil
		})
	}
}

// round registers a topic and ends an old one.
func (r *registrar) round() {
	const none = ""
	topic := fmt.Sprintf("%s-%d", r.peer.Name(), r.rounds.Load())
	if r.rounds.Load()%2 == 0 {
		topic += "#ephemeral"
	}
	r.register(topic)
	r.topics = append(r.topics, topic)
	r.want(topic, http.StatusOK, r.host)
	if len(r.topics) < topicsAtATime {
		return
	}

	old := r.topics[0]
	r.want(old, http.StatusOK, r.host)
	tombstoned := time.Now()
	r.post("/topic/tombstone?topic=" + url.QueryEscape(old) + "&node=" + producerID(r.host, fakePort+1))
	if err := r.look(old, http.StatusOK, none); time.Since(tombstoned) < tombstoneLifetime {
		r.judge(err)
	}
	r.say("UNREGISTER " + old)
	r.topics = r.topics[1:]
	if !strings.HasSuffix(old, "#ephemeral") {
		r.want(old, http.StatusOK, none)
		r.post("/topic/delete?topic=" + old)
	}
	r.want(old, http.StatusNotFound, none)
}

// register gives an ephemeral topic an ephemeral channel, so that the topic ends with its nsqd in every format.
func (r *registrar) register(topic string) {
	channel := "c"
	if strings.HasSuffix(topic, "#ephemeral") {
		channel += "#ephemeral"
	}
	r.say("REGISTER " + topic + " " + channel)
}

// say repeats a command until the peer accepts it.
func (r *registrar) say(command string) {
	for ; r.ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		if r.conn == nil && !r.connect() {
			if n := len(r.topics); n > 0 { // lookups return it while its peer is away
				r.want(r.topics[n-1], http.StatusOK, r.host)
			}
			continue
		}
		answer, err := r.conn.Call(command + "\n")
		switch {
		case err != nil:
			_ = r.conn.Close()
			r.conn = nil
		case answer == "OK":
			return
		case !strings.HasPrefix(answer, "E_UNAVAILABLE"):
			r.t.Errorf("%s: %s: %s", r.host, command, answer)
			return
		}
	}
}

// connect declares the nsqd and all its topics, as nsqd does.
func (r *registrar) connect() bool {
	conn, err := v1.Dial(r.ctx, r.peer.TCPAddress(), patience) // if the nsqd hung up, it would be gone
	if err != nil {
		return false
	}
	if err := conn.Identify(r.host, r.host, "1.3.0", fakePort, fakePort+1); err != nil {
		_ = conn.Close()
		return false
	}
	r.conn = conn
	for _, topic := range r.topics {
		r.register(topic)
	}
	return r.conn != nil
}

// post repeats a change, at one peer after another, until it is done.
func (r *registrar) post(path string) {
	for i := 0; r.ctx.Err() == nil; i++ {
		ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
		status, answer, err := try(ctx, http.MethodPost, r.peers[i%len(r.peers)].URL(path), "", "")
		cancel()
		switch {
		case err != nil || status == http.StatusServiceUnavailable:
			time.Sleep(20 * time.Millisecond)
			continue
		case status != http.StatusOK && (i == 0 || status != http.StatusNotFound): // an earlier attempt may have done it
			r.t.Errorf("%s: %d %s", path, status, answer)
		}
		return
	}
}

// want fails the test if a peer answers a lookup otherwise.
func (r *registrar) want(topic string, status int, host string) { r.judge(r.look(topic, status, host)) }

func (r *registrar) judge(err error) {
	const shown = 5
	if err != nil && r.wrong.Add(1) <= shown {
		r.t.Error(err)
	}
}

// look returns an error if a peer answers other than with the status and this producer.
func (r *registrar) look(topic string, want int, host string) error {
	for _, p := range r.peers {
		status, body, err := supervisor.Get(r.ctx, p.URL("/lookup?topic="+url.QueryEscape(topic)))
		switch {
		case err != nil: // the peer is down
			continue
		case status == http.StatusServiceUnavailable:
			r.refused.Add(1)
			continue
		}
		var answer lookup
		if err := json.Unmarshal(body, &answer); err != nil {
			return fmt.Errorf("%s: lookup of %s: %d %s", p.Name(), topic, status, body)
		}
		found := ""
		for _, producer := range answer.Producers {
			found += producer.BroadcastAddress
		}
		if status != want || found != host {
			return fmt.Errorf("%s: lookup of %s: %d %q, want %d %q", p.Name(), topic, status, found, want, host)
		}
		r.right.Add(1)
	}
	return nil
}
