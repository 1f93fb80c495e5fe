package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

// founding is five fresh peers of which any three may create a cluster. One goroutine
// runs them: while one waits for an answer others go on, see other peers, lose messages
// and start again.
type founding struct {
	t      *testing.T
	random *rand.Rand
	peers  []*founder
	late   []func() // requests whose sender has given up
	calm   bool     // no message is lost or late
	depth  int

	answered func() // runs while an answer is on its way
}

const expected = 3

type founder struct {
	*joiner
	*identity
	world *founding
	dir   *datadir.Dir
	start int          // counts its starts
	busy  bool         // its loop waits for an answer
	sees  map[int]bool // others, by index
	index int
}

// crashed unwinds the loop of a peer that was started again.
type crashed struct{}

func (f *founder) restart() {
	id, found, err := f.dir.LoadIdentity()
	if err == nil && !found {
		id, err = datadir.NewIdentity(string(rune('a' + f.index)))
		err = errors.Join(err, f.dir.SaveIdentity(id))
	}
	if err != nil {
		f.world.t.Fatal(err)
	}
	f.start++
	f.joiner = &joiner{
		self: newIdentity(id), stored: id, dir: f.dir, log: slog.New(slog.DiscardHandler),
		plan: f.plans, call: f.calls, bootstrap: func(raft.Configuration) error { return nil },
	}
	f.identity = f.self
}

// plans is what gossip makes of the peers in sight.
func (f *founder) plans() (p membership.Plan) {
	var fresh []registry.NodeID
	for _, other := range f.world.peers {
		switch {
		case other != f && !f.sees[other.index]:
		case other.ClusterID() != "":
			p.Join = append(p.Join, membership.Member{ID: other.id, ClusterID: other.ClusterID()})
		default:
			fresh = append(fresh, other.id)
		}
	}
	slices.Sort(fresh)
	if len(p.Join) == 0 && len(fresh) >= expected {
		p.Create = fresh[:expected]
	} else if len(p.Join) == 0 {
		p.Waiting = errors.New("too few")
	}
	return p
}

var errLost = errors.New("no answer")

func (f *founder) calls(_ context.Context, id registry.NodeID, req, resp proto.Message) error {
	w, start := f.world, f.start
	to := w.peers[slices.IndexFunc(w.peers, func(p *founder) bool { return p.id == id })]
	deliver := func() proto.Message {
		if req, ok := req.(*peerpb.AgreeRequest); ok {
			return to.handleAgree(req)
		}
		return to.admits(f.id)
	}
	if w.calm {
		proto.Merge(resp, deliver())
		if w.answered != nil {
			w.answered()
		}
		return nil
	}
	defer func() {
		if f.start != start {
			panic(crashed{})
		}
	}()
	w.others()
	switch w.random.IntN(8) {
	case 0:
		return errLost // on its way there
	case 1:
		w.late = append(w.late, func() { deliver() })
		return errLost
	}
	answer := deliver()
	w.others()
	if w.random.IntN(8) == 0 {
		return errLost // on its way back
	}
	proto.Merge(resp, answer)
	return nil
}

// admits answers a JoinRequest as a cluster does: a founder learns the id from any
// member, others are taken in by a majority.
func (f *founder) admits(id registry.NodeID) *peerpb.JoinResponse {
	cluster := f.ClusterID()
	var founders []registry.NodeID
	members := 0
	for _, p := range f.world.peers {
		if cluster != "" && p.ClusterID() == cluster && len(p.stored.Founders) > 0 {
			founders = p.stored.Founders
		}
	}
	for _, p := range f.world.peers {
		if p.ClusterID() == cluster && slices.Contains(founders, p.id) {
			members++
		}
	}
	if cluster == "" || !slices.Contains(founders, id) && members <= expected/2 {
		return &peerpb.JoinResponse{Code: peerpb.Code_CODE_NOT_READY}
	}
	return &peerpb.JoinResponse{Code: peerpb.Code_CODE_OK, ClusterId: cluster}
}

// others lets some of what happens elsewhere happen now.
func (w *founding) others() {
	if w.depth > 2 {
		return
	}
	w.depth++
	defer func() { w.depth-- }()
	for range w.random.IntN(8) {
		w.step()
	}
}

func (w *founding) step() {
	p := w.peers[w.random.IntN(len(w.peers))]
	switch n := w.random.IntN(40); {
	case n < 4:
		p.restart()
	case n < 10:
		w.see(w.random.Perm(len(w.peers))[:expected+w.random.IntN(2)]...)
	case n < 13 && len(w.late) > 0:
		i := w.random.IntN(len(w.late))
		deliver := w.late[i]
		w.late = slices.Delete(w.late, i, i+1)
		deliver()
	default:
		p.try()
	}
	clusters := map[string]bool{}
	for _, p := range w.peers {
		if id := p.ClusterID(); id != "" {
			clusters[id] = true
		}
	}
	if len(clusters) > 1 {
		w.t.Fatalf("clusters %v", clusters)
	}
}

func (w *founding) try(peers ...int) {
	for _, i := range peers {
		w.peers[i].try()
	}
}

// see makes some peers see each other and nobody else.
func (w *founding) see(group ...int) {
	for _, i := range group {
		w.peers[i].sees = map[int]bool{}
		for _, other := range group {
			w.peers[i].sees[other] = true
		}
	}
}

// try is one round of the peer's loop.
func (f *founder) try() {
	if f.busy || f.ClusterID() != "" {
		return
	}
	f.busy = true
	defer func() {
		f.busy = false
		if caught := recover(); caught != nil && caught != any(crashed{}) {
			panic(caught)
		}
	}()
	_ = f.tryJoin(f.world.t.Context()) // what it waits for
}

// newFounding returns five fresh peers that see nobody.
func newFounding(t *testing.T, path string, seed uint64) *founding {
	w := &founding{t: t, random: rand.New(rand.NewPCG(seed, 0))}
	for i := range 5 {
		dir, err := datadir.Open(fmt.Sprintf("%s/%d-%d", path, seed, i))
		if err != nil {
			t.Fatal(err)
		}
		p := &founder{world: w, dir: dir, index: i}
		w.peers = append(w.peers, p)
		p.restart()
	}
	return w
}

func (w *founding) close() {
	for _, p := range w.peers {
		if err := p.dir.Close(); err != nil {
			w.t.Error(err)
		}
	}
}

// TestOneClusterOfOverlappingGroups: however the groups that peers see overlap, and
// whatever is lost, late or started again, there is never a second cluster. Once all see
// each other there is one.
func TestOneClusterOfOverlappingGroups(t *testing.T) {
	t.Parallel()
	path, err := os.MkdirTemp("/dev/shm", "lookupd-test-") // each answer waits for a sync
	if err != nil {
		path = t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(path) })
	const runs = 300
	early := 0
	for seed := range uint64(runs) {
		w := newFounding(t, path, seed)
		for range 100 {
			w.step()
		}
		if slices.ContainsFunc(w.peers, func(p *founder) bool { return p.ClusterID() != "" }) {
			early++
		}
		w.calm = true
		w.see(0, 1, 2, 3, 4)
		for range 10 {
			for _, deliver := range w.late {
				deliver()
			}
			w.late = nil
			for _, p := range w.peers {
				p.try()
			}
		}
		for _, p := range w.peers {
			if id := p.ClusterID(); id == "" || id != w.peers[0].ClusterID() {
				t.Errorf("seed %d: %s is in %q, %s in %q; it agreed to %q",
					seed, p.id, id, w.peers[0].id, w.peers[0].ClusterID(), p.stored.Agreed)
			}
		}
		w.close()
	}
	if early < runs/2 {
		t.Errorf("only %d of %d clusters came into being amid the trouble", early, runs)
	}
}

// TestAFounderKeepsItsPeers: who has agreed looks for another cluster before the founder
// has created the one that counts on it.
func TestAFounderKeepsItsPeers(t *testing.T) {
	t.Parallel()
	const a, b, c, d, e = 0, 1, 2, 3, 4
	for name, test := range map[string]struct{ before, during func(*founding) }{
		"asked while it founds": {
			func(w *founding) {
				w.see(a, b, c)
				w.peers[a].try()
			},
			func(w *founding) { // b has agreed, c was not asked yet
				w.see(b, d, e)
				w.try(b, d, e, b)
				w.see(a, b, c)
			},
		},
		"asked before, answered after": {
			func(w *founding) {
				if err := w.peers[b].agreeTo(w.peers[a].id); err != nil { // a had asked, and given up
					t.Error(err)
				}
				w.see(b, d, e)
				w.try(b)
			},
			func(w *founding) {
				w.see(a, b, c)
				w.try(a)
				w.see(b, d, e)
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFounding(t, t.TempDir(), 0)
			defer w.close()
			w.calm = true
			w.answered = func() {
				w.answered = nil
				test.during(w)
			}
			test.before(w)
			w.see(b, d, e)
			w.try(b, d, e, b, d, e)
			if w.peers[a].ClusterID() == "" {
				t.Error("a did not create its cluster")
			}
			for _, p := range w.peers[b:] {
				if id := p.ClusterID(); id != "" {
					t.Errorf("%s is in %s beside %s", p.id, id, w.peers[a].ClusterID())
				}
			}
		})
	}
}

// newThreeFounders returns fresh peers that see each other and lose no messages.
func newThreeFounders(t *testing.T) (a, b, c *founder) {
	w := newFounding(t, t.TempDir(), 0)
	t.Cleanup(w.close)
	w.calm = true
	w.see(0, 1, 2)
	return w.peers[0], w.peers[1], w.peers[2]
}

// breakDisk makes every write of the peer's identity fail.
func (f *founder) breakDisk() {
	path := f.dir.Path("node.json")
	must(f.world.t, errors.Join(os.Remove(path), os.Mkdir(path, 0o700)))
}

func alwaysRespond(with proto.Message) func(context.Context, registry.NodeID, proto.Message, proto.Message) error {
	return func(_ context.Context, _ registry.NodeID, _, resp proto.Message) error {
		proto.Merge(resp, with)
		return nil
	}
}

func TestFounderCreatesNoClusterUnlessEveryConditionHolds(t *testing.T) {
	t.Parallel()
	inCluster := func() membership.Plan { return membership.Plan{Join: []membership.Member{{ID: peerE}}} }
	for name, prepare := range map[string]func(a, c *founder){
		"a peer sees another group":      func(_, c *founder) { c.sees = map[int]bool{0: true, 3: true} },
		"a peer sees too few":            func(_, c *founder) { c.sees = nil },
		"a peer sees a cluster":          func(_, c *founder) { c.plan = inCluster },
		"a peer has just joined":         func(_, c *founder) { c.stored.ClusterID = "another" },
		"a peer is a founder itself":     func(_, c *founder) { c.founding = true },
		"a peer cannot write":            func(_, c *founder) { c.breakDisk() },
		"the founder has just agreed":    func(a, _ *founder) { a.stored.Agreed = peerE },
		"the founder now sees a cluster": func(a, _ *founder) { a.plan = inCluster },
		"the founder cannot write":       func(a, _ *founder) { a.breakDisk() },
	} {
		t.Run(name, func(t *testing.T) {
			a, b, c := newThreeFounders(t)
			a.bootstrap = func(raft.Configuration) error { t.Error("Raft was bootstrapped"); return nil }
			prepare(a, c)
			err := a.found(t.Context(), []registry.NodeID{a.id, b.id, c.id})
			if err == nil || a.ClusterID() != "" || a.stored.ClusterID != "" {
				t.Errorf("found() = %v, with the cluster ID %q and the identity %+v", err, a.ClusterID(), a.stored)
			}
		})
	}
}

func TestFounderStoresTheClusterBeforeItBootstraps(t *testing.T) {
	t.Parallel()
	a, b, c := newThreeFounders(t)
	var stored datadir.Identity
	a.bootstrap = func(raft.Configuration) (err error) {
		stored, _, err = a.dir.LoadIdentity()
		return err
	}
	must(t, a.tryJoin(t.Context()))
	if stored.ClusterID == "" || !slices.Equal(stored.Founders, []registry.NodeID{a.id, b.id, c.id}) {
		t.Errorf("the disk had %+v", stored)
	}
}

func TestPeerIsReleasedOnlyIfItsFounderCertainlyHasNoCluster(t *testing.T) {
	t.Parallel()
	a, b, _ := newThreeFounders(t)
	a.breakDisk()
	a.try() // A write that has failed may still have reached the disk.
	for name, resp := range map[string]*peerpb.AgreeResponse{
		"a founder whose write has failed": a.handleAgree(&peerpb.AgreeRequest{}),
		"a founder that is starting":       {Code: peerpb.Code_CODE_NOT_READY, NodeId: string(a.id)},
		"another peer at its address":      {Code: peerpb.Code_CODE_OK, NodeId: string(peerE)},
	} {
		b.call = alwaysRespond(resp)
		if err := b.release(t.Context(), ""); err == nil || b.stored.Agreed != a.id {
			t.Fatalf("%s has released the peer: %v", name, err)
		}
	}
}

func TestPeerThatHasSeenAClusterCreatesNoOther(t *testing.T) {
	t.Parallel()
	a, _, _ := newThreeFounders(t)
	member := a.world.peers[4]
	must(t, member.setCluster(testClusterID, nil))
	a.sees[member.index] = true
	a.try() // The cluster has no quorum.
	a.sees[member.index] = false
	a.restart()
	if err := a.tryJoin(t.Context()); err == nil || a.ClusterID() != "" {
		t.Errorf("tryJoin() = %v, and the cluster ID is %q", err, a.ClusterID())
	}
}

func TestRefusedPeerDoesNotJoinAndExitsIfItIsTooOld(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleNode(t, 1, 0)
		for resp, wantExit := range map[*peerpb.JoinResponse]bool{
			{Code: peerpb.Code_CODE_OK}:                                    false,
			{Code: peerpb.Code_CODE_UNAVAILABLE, ClusterId: testClusterID}: false,
			{Code: peerpb.Code_CODE_REFUSED, Format: fsm.NewestFormat + 1}: true,
		} {
			n.stubs[peerB].respondWith(resp)
			err := n.joiner.requestJoin(testContext(t), peerB)
			if fatal := n.fatalError(); err == nil || (fatal != nil) != wantExit {
				t.Errorf("after {%v}, requestJoin() = %v and OnFatal got %v", resp, err, fatal)
			}
		}
	})
}
