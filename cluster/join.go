package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

const (
	joinEvery  = 500 * time.Millisecond // pause between two attempts
	askWithin  = 2 * time.Second
	joinWithin = 10 * time.Second
)

// joiner brings a new peer into a cluster, or creates one. Package membership decides
// which.
//
// There must never be two clusters. So a peer agrees to one other at a time, its
// founder, and keeps that on disk. A founder creates a cluster once all of its peers have
// agreed to it, and meanwhile agrees to nobody else itself. Only the founder can release
// a peer, by saying that it neither creates nor has a cluster. While it does not answer
// the peer waits: the founder may have created one that counts on this peer.
type joiner struct {
	*peer
	plan      func() membership.Plan // gossip's
	call      func(ctx context.Context, to registry.NodeID, req, resp proto.Message) error
	bootstrap func(raft.Configuration) error

	waiting atomic.Pointer[string] // what this peer waits for, nil at first
	logged  logring.Repeats

	mu       sync.Mutex
	identity datadir.Identity // what is on disk
	founding bool             // others are asked to agree to this peer, or the cluster is being stored
	asked    int              // how often this peer agreed
}

// join tries until the peer has a cluster id on disk, or ctx ends.
func (j *joiner) join(ctx context.Context) {
	for j.ClusterID() == "" {
		waiting := ""
		if err := j.tryJoin(ctx); err != nil {
			waiting = strings.ReplaceAll(err.Error(), "\n", "; ")
			if !j.logged.Seen(waiting) {
				j.log.Info("waiting to join or create a cluster", "state", waiting)
			}
		}
		j.waiting.Store(&waiting)
		if j.leader.sleep(ctx, joinEvery); ctx.Err() != nil {
			return
		}
	}
	j.gossip.Announce()
}

// tryJoin makes one attempt. It returns nil if that brought a cluster, or what this peer
// waits for.
func (j *joiner) tryJoin(ctx context.Context) error {
	plan := j.plan()
	if len(plan.Join) > 0 {
		return j.joinOne(ctx, plan.Join)
	}
	var founder registry.NodeID
	if len(plan.Create) > 0 {
		founder = plan.Create[0]
	}
	if err := j.release(ctx, founder); err != nil {
		return errors.Join(err, plan.Waiting)
	}
	switch founder {
	case "":
		return plan.Waiting
	case j.id:
		return j.found(ctx, plan.Create)
	}
	return fmt.Errorf("%s is creating the cluster of %s. If it takes long, see the log there", founder.Name(), membership.Names(plan.Create))
}

// joinOne asks the members of a cluster in turn. Having seen it, this peer creates none,
// whatever it sees later.
func (j *joiner) joinOne(ctx context.Context, members []membership.Member) error {
	if err := j.agreeTo(members[0].ID); err != nil && !errors.Is(err, errAgreed) {
		return err
	}
	var followers, refusals []error
	for _, m := range members {
		switch err := j.ask(ctx, m.ID); {
		case err == nil:
			return nil
		case errors.Is(err, errFollows):
			followers = append(followers, err)
		default:
			refusals = append(refusals, err)
		}
	}
	if len(refusals) == 0 {
		refusals = followers // else the leader has said more
	}
	return errors.Join(refusals...)
}

var (
	errFollows = errors.New("does not lead")
	errAgreed  = errors.New("it waits")
)

// agreeTo makes a peer the only one whose cluster this one waits for. errAgreed: it
// waits for another.
func (j *joiner) agreeTo(founder registry.NodeID) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	identity := j.identity
	switch {
	case identity.ClusterID != "":
		return errors.New("it belongs to a cluster already")
	case j.founding:
		return errors.New("it is creating a cluster itself")
	case identity.Agreed != "" && identity.Agreed != founder:
		return fmt.Errorf("%w for %s to create the cluster", errAgreed, identity.Agreed.Name())
	}
	j.asked++
	identity.Agreed = founder
	return j.save(identity)
}

// release makes this peer free for another founder, unless the one that it agreed to may
// still count on it.
func (j *joiner) release(ctx context.Context, next registry.NodeID) error {
	j.mu.Lock()
	founder, asked := j.identity.Agreed, j.asked
	j.mu.Unlock()
	if founder == "" || founder == next {
		return nil
	}
	answer, err := j.callAgree(ctx, founder, &peerpb.AgreeRequest{})
	if err != nil {
		return fmt.Errorf("this peer agreed that %s creates the cluster, but %s does not answer. Start it. "+
			"If its data are lost, start this peer with an empty -data-path: %w", founder.Name(), founder.Name(), err)
	}
	if answer.HasState {
		return fmt.Errorf("%s is creating a cluster with this peer", founder.Name())
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if asked != j.asked { // the founder has asked again since it gave this answer
		return fmt.Errorf("%s is about to create a cluster", founder.Name())
	}
	identity := j.identity
	identity.Agreed = ""
	return j.save(identity)
}

// found creates a cluster if all of the founders agree.
func (j *joiner) found(ctx context.Context, founders []registry.NodeID) error {
	j.mu.Lock()
	j.founding = j.identity.Agreed == ""
	founding := j.founding
	j.mu.Unlock()
	if !founding {
		return errors.New("another peer is creating the cluster")
	}
	err := j.agreeAndCreate(ctx, founders)
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil && j.identity.ClusterID == "" {
		// The cluster may be on disk all the same. Until it surely is not, others must wait.
		if saveErr := j.save(j.identity); saveErr != nil {
			return errors.Join(err, saveErr)
		}
	}
	j.founding = false
	return err
}

func (j *joiner) agreeAndCreate(ctx context.Context, founders []registry.NodeID) error {
	req := &peerpb.AgreeRequest{}
	for _, founder := range founders {
		req.Members = append(req.Members, string(founder))
	}
	for _, id := range founders[1:] {
		answer, err := j.callAgree(ctx, id, req)
		if err == nil && !answer.Agreed {
			err = errors.New(cmp.Or(answer.Reason, "it runs another version: install the same one on all peers"))
		}
		if err != nil {
			return fmt.Errorf("waiting for %s: %w", id.Name(), err)
		}
	}
	if seen := j.plan().Join; len(seen) > 0 {
		return fmt.Errorf("%s belongs to a cluster already", seen[0].ID.Name())
	}
	return j.create(founders)
}

func (j *joiner) callAgree(ctx context.Context, id registry.NodeID, req *peerpb.AgreeRequest) (*peerpb.AgreeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	answer := &peerpb.AgreeResponse{}
	err := j.call(ctx, id, req, answer)
	switch {
	case err != nil:
	case answer.NodeId != string(id):
		err = fmt.Errorf("another peer, %s, answers at its address", answer.NodeId)
	case answer.Code != peerpb.Code_CODE_OK:
		err = fmt.Errorf("%v", answer.Code)
	}
	return answer, err
}

// answerAgree answers a peer that wants to create a cluster with this one, or whether this one
// does.
func (j *joiner) answerAgree(req *peerpb.AgreeRequest) *peerpb.AgreeResponse {
	answer := &peerpb.AgreeResponse{Code: peerpb.Code_CODE_OK, NodeId: string(j.id)}
	if !j.isOpen() {
		answer.Code = peerpb.Code_CODE_NOT_READY
		return answer
	}
	if len(req.Members) > 0 {
		err := j.mayAgree(req.Members)
		if answer.Agreed = err == nil; err != nil {
			answer.Reason = err.Error()
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	answer.HasState = j.identity.ClusterID != "" || j.founding
	return answer
}

// mayAgree agrees to the first of the members if this peer sees the same.
func (j *joiner) mayAgree(members []string) error {
	plan := j.plan()
	switch {
	case len(plan.Join) > 0:
		return fmt.Errorf("it has found a cluster, that of %s", plan.Join[0].ID.Name())
	case len(plan.Create) == 0:
		return plan.Waiting
	case !slices.EqualFunc(plan.Create, members, func(a registry.NodeID, b string) bool { return string(a) == b }):
		return fmt.Errorf("it has found other peers: %s", membership.Names(plan.Create))
	}
	return j.agreeTo(plan.Create[0])
}

// create draws the cluster id and makes the first configuration. Identity and
// founders are stored first, in one write, so that a crash in between is
// repaired at the next start. The other founders learn the cluster id when they
// ask to join; until then they take no raft byte.
func (j *joiner) create(founders []registry.NodeID) error {
	var id [16]byte
	rand.Read(id[:]) // never fails
	if err := j.setCluster(hex.EncodeToString(id[:]), founders); err != nil {
		return err
	}
	j.log.Info("creating a new cluster", "cluster", j.ClusterID(), "peers", membership.Names(founders))
	if err := j.bootstrap(firstConfiguration(founders)); err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return fmt.Errorf("cannot create the cluster: %w", err)
	}
	return nil
}

func firstConfiguration(founders []registry.NodeID) (c raft.Configuration) {
	for _, id := range founders {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return c
}

// finishBootstrap does, before raft starts, what the process may have ended in
// the middle of: raft's own bootstrap stores the term and then the first entry,
// and refuses to begin again once the term is there. Nobody else can hold an
// entry of this cluster before its founder does.
func (j *joiner) finishBootstrap() error {
	_, index, err := j.raftLog.LastTermIndex()
	if err != nil || index > 0 || len(j.identity.Founders) == 0 {
		return err
	}
	if err := j.raftLog.SetUint64([]byte("CurrentTerm"), 1); err != nil {
		return err
	}
	j.log.Info("finishing the creation of the cluster after a restart", "cluster", j.ClusterID(), "peers", membership.Names(j.identity.Founders))
	return j.raftLog.StoreLog(&raft.Log{
		Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(firstConfiguration(j.identity.Founders)),
	})
}

// ask asks a member of a cluster to let this peer join. Only the leader does.
func (j *joiner) ask(ctx context.Context, member registry.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, joinWithin)
	defer cancel()
	req := &peerpb.JoinRequest{
		NodeId: string(j.id), PeerAddress: j.net.AdvertiseAddr(), NonVoter: j.cfg.NonVoter, Format: fsm.NewestFormat,
	}
	answer := &peerpb.JoinResponse{}
	err := j.call(ctx, member, req, answer)
	switch {
	case err != nil:
		return fmt.Errorf("cannot join the cluster: %w", err)
	case answer.Format > fsm.NewestFormat:
		err = fsm.TooOldError{Format: int(answer.Format), Release: answer.Release}
		j.cfg.OnFatal(err)
		return err
	case answer.Code == peerpb.Code_CODE_NOT_LEADER:
		return fmt.Errorf("%s %w (leader: %q)", member.Name(), errFollows, registry.NodeID(answer.LeaderId).Name())
	case answer.Code != peerpb.Code_CODE_OK || answer.ClusterId == "":
		return fmt.Errorf("%s: %s", member.Name(), cmp.Or(answer.Reason, answer.Code.String()))
	}
	j.log.Info("joined the cluster", "cluster", answer.ClusterId, "through", member.Name())
	return j.setCluster(answer.ClusterId, nil)
}

// setCluster stores the cluster id, and who created the cluster if this peer did,
// before anybody can see it.
func (j *joiner) setCluster(id string, founders []registry.NodeID) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	identity := j.identity
	identity.ClusterID, identity.Founders, identity.Agreed = id, founders, ""
	if err := j.save(identity); err != nil {
		return err
	}
	j.clusterID.Store(&id)
	return nil
}

// save replaces the identity; the caller holds mu. After an error either may be on disk,
// until the next save.
func (j *joiner) save(identity datadir.Identity) error {
	err := j.cfg.Dir.SaveIdentity(identity)
	if err == nil {
		j.identity = identity
	}
	return err
}
