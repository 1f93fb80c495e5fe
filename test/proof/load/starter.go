package load

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

const (
	// initialNames is how many channels a starting producer registers in a row.
	initialNames = 55
	// quietTime after the initial registration lets the peer remove what earlier connections have left. It is below
	// the shortest inactive timeout of a round, because porcupine's model has no suspended sessions.
	quietTime = 2500 * time.Millisecond
)

// isStarter reports whether the producer begins each connection with an initial registration. One of each kind does.
func (p *producer) isStarter() bool { return p.client == 5 || p.client == 7 }

// registerInitially registers many names without a pause, as a starting nsqd does. An operator deletes some of them
// right before their REGISTER, which must win although the peer may not have applied the delete. Others are deleted
// right after it, and the delete must win although the peer may not have committed the REGISTER.
func (p *producer) registerInitially(ctx context.Context) {
	var names []registry.Name
	for all := p.load.names; len(names) < min(initialNames, len(all.topics)*len(all.channels)); {
		name := registry.Name{Topic: all.topic(p.rand), Channel: all.channel(p.rand)}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	w := newWeb(p.load, p.client, p.rand)
	defer w.close()
	for _, name := range names {
		if p.conn == nil || ctx.Err() != nil {
			return
		}
		if p.rand.IntN(4) == 0 {
			w.deleteChannel(name)
		}
		p.send(history.Register, name)
		if p.rand.IntN(8) == 0 {
			w.deleteChannel(name)
		}
	}
	if p.rand.IntN(3) > 0 {
		sleep(ctx, quietTime)
	}
}

func (w *web) deleteChannel(name registry.Name) {
	peer := w.deleterOf(name.Topic, name.Channel)
	op := &history.Op{
		Client: w.client, Kind: history.DeleteChannel, Peer: peer.Name, Topic: name.Topic, Channel: name.Channel,
	}
	w.do(context.Background(), op, peer, http.MethodPost, changePath(op))
}
