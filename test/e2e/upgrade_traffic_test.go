package e2e_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// Today's peers find their rows through indexes that the latest release may lack, and rebuild those from a snapshot.
// Both must arrive at the same rows, also when each reads a snapshot that the other has written.
func TestRandomTrafficGivesTheHashOfTheLatestRelease(t *testing.T) {
	t.Parallel()
	w, old := newWorld(t), releaseOf(t, lab.LatestRelease, "lookupd")
	c := w.clusterForRegistering(t, old)
	traffic := &randomTraffic{t: t, peers: c.Peers, random: rand.New(rand.NewPCG(1, 1)), conns: map[seat]*v1Conn{}}
	restart := func(release string, names ...string) {
		w.install(release)
		for _, name := range names {
			p := c.Peer(name)
			traffic.disconnectFrom(p)
			stopPeer(t, p)
			w.start(p)
		}
		traffic.run(300)
		sameState(t, c)
	}
	restart(binaries.lookupd, "a", "b")
	lead(t, c.Peer("a"))
	saveStates(t, c)
	traffic.run(300)
	restart(binaries.lookupd, "b")
	restart(binaries.lookupd, "c")
	restart(old, "a", "b")
	restart(old, "c")
}

// seat is the connection of a fake nsqd to a peer.
type seat struct {
	host string
	peer *supervisor.Peer
}

// randomTraffic has a few fake nsqds and an operator change a few topics, of which some have many channels.
type randomTraffic struct {
	t      *testing.T
	peers  []*supervisor.Peer
	random *rand.Rand
	conns  map[seat]*v1Conn
}

func (r *randomTraffic) pick(choices ...string) string { return choices[r.random.IntN(len(choices))] }

func (r *randomTraffic) disconnectFrom(p *supervisor.Peer) {
	for at, conn := range r.conns {
		if at.peer == p {
			_ = conn.Close() // The peer is about to stop anyway.
			delete(r.conns, at)
		}
	}
}

func (r *randomTraffic) run(steps int) {
	for range steps {
		at := seat{fmt.Sprint("n", r.random.IntN(6), ".invalid"), r.peers[r.random.IntN(len(r.peers))]}
		if r.conns[at] == nil {
			r.conns[at] = fakeNSQD(r.t, at.peer.TCPAddress(), at.host)
		}
		topic := r.pick("few", "many", "many", "e#ephemeral")
		channel := r.pick("a", "b", "tail#ephemeral", at.host)
		if topic == "many" {
			channel = fmt.Sprint(channel[:1], r.random.IntN(30), r.pick("", "", "#ephemeral"))
		}
		query := "?" + url.Values{"topic": {topic}, "channel": {channel}, "node": {at.host + ":4151"}}.Encode()
		switch n := r.random.IntN(40); {
		case n < 22:
			r.conns[at].mustCall(r.t, fmt.Sprintf("REGISTER %s %s\n", topic, channel))
		case n < 25:
			r.conns[at].mustCall(r.t, "REGISTER "+topic+"\n")
		case n < 30:
			r.conns[at].mustCall(r.t, fmt.Sprintf("UNREGISTER %s %s\n", topic, channel))
		case n < 34:
			r.conns[at].mustCall(r.t, "UNREGISTER "+topic+"\n")
		case n < 36:
			must(r.t, r.conns[at].Close())
			delete(r.conns, at)
		case n < 39:
			mustPost(r.t, at.peer.URL(r.pick("/channel/create", "/topic/tombstone")+query))
		default:
			body := fmt.Sprintf(`{"delete":[{"topic":%q,"channels":[%q]}]}`, topic, channel)
			mustRequest(r.t, http.MethodPost, at.peer.URL("/v1/import"), body)
		}
	}
}
