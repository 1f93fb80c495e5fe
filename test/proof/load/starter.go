package load

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

const (
	// startingClient is the producer that begins each connection with an initial registration.
	startingClient = 5
	// listedNames is how many channels its /stats lists. It never registers the last skippedNames of them, as if they
	// had been deleted in the meantime.
	listedNames, skippedNames = 60, 5
	// quietTime after the initial registration lets the peer remove the skipped names.
	quietTime = 3 * time.Second
)

// statsServer is the HTTP port of a producer. It responds with 404 until it has names to list.
type statsServer struct {
	server http.Server
	port   int
	names  atomic.Pointer[[]registry.Name]
}

func (l *Load) serveStats() (*statsServer, error) {
	listener, err := net.Listen("tcp", net.JoinHostPort(l.cfg.Host, "0"))
	if err != nil {
		return nil, err
	}
	s := &statsServer{port: listener.Addr().(*net.TCPAddr).Port}
	s.server.Handler = s
	l.clients.Go(func() { _ = s.server.Serve(listener) }) // Serve returns when the server is closed.
	context.AfterFunc(l.hangUp, func() { _ = s.server.Close() })
	return s, nil
}

func (s *statsServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	names := s.names.Load()
	if names == nil || r.URL.Path != "/stats" {
		http.NotFound(w, r)
		return
	}
	type channel struct {
		Name string `json:"channel_name"`
	}
	type topic struct {
		Name     string    `json:"topic_name"`
		Channels []channel `json:"channels"`
	}
	channels := map[string][]channel{}
	for _, name := range *names {
		channels[name.Topic] = append(channels[name.Topic], channel{name.Channel})
	}
	var stats struct {
		Topics []topic `json:"topics"`
	}
	for name, list := range channels {
		stats.Topics = append(stats.Topics, topic{name, list})
	}
	_ = json.NewEncoder(w).Encode(stats) // The peer may have died.
}

// registerInitially registers many names without a pause, as a starting nsqd does. It deletes some of them over HTTP
// right before their REGISTER, which then races with the replication of the delete.
func (p *producer) registerInitially(ctx context.Context) {
	var names []registry.Name
	for all := p.load.names; len(names) < min(listedNames, len(all.topics)*len(all.channels)); {
		name := registry.Name{Topic: all.topic(p.rand), Channel: all.channel(p.rand)}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	p.session.Listed = names
	p.load.stats[p.client].names.Store(&names)
	w := newWeb(p.load, p.client, p.rand)
	defer w.close()
	for _, name := range names[:len(names)-skippedNames] {
		if p.conn == nil || ctx.Err() != nil {
			return
		}
		if p.rand.IntN(3) == 0 {
			peer := w.deleterOf(name.Topic, name.Channel)
			op := &history.Op{
				Client: p.client, Kind: history.DeleteChannel, Peer: peer.Name,
				Topic: name.Topic, Channel: name.Channel,
			}
			w.do(context.Background(), op, peer, http.MethodPost, changePath(op))
		}
		p.send(history.Register, name)
	}
	if p.rand.IntN(3) > 0 {
		sleep(ctx, quietTime)
	}
}
