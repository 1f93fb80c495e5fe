package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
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
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

const (
	joinInterval = 500 * time.Millisecond
	joinTimeout  = 10 * time.Second
)

// joiner makes a new peer join a cluster or create one. Package membership decides which.
//
// New peers must never create two clusters. Each peer therefore agrees to at most one founder at a
// time, and stores that on disk. A founder creates the cluster once all its peers have agreed, and
// agrees to nobody else meanwhile. Only the founder can release a peer from its agreement: an
// unreachable founder may have created a cluster that counts on the peer.
type joiner struct {
	self      *identity
	log       *slog.Logger
	onFatal   func(error)
	dir       *datadir.Dir
	address   string
	nonVoter  bool
	plan      func() membership.Plan
	announce  func()
	call      func(ctx context.Context, to registry.NodeID, req, resp proto.Message) error
	bootstrap func(raft.Configuration) error

	waiting atomic.Pointer[string]
	logged  logring.Repeats

	mu         sync.Mutex
	stored     datadir.Identity // The identity as it is on disk.
	founding   bool             // This peer is collecting agreements or storing the new cluster.
	agreements int              // Counts the agreements given, to detect a renewed one.
}

// run retries until this peer has a cluster ID on disk, or ctx is done.
func (j *joiner) run(ctx context.Context) {
	for j.self.ClusterID() == "" {
		if err := j.tryJoin(ctx); err != nil {
			waiting := strings.ReplaceAll(err.Error(), "\n", "; ")
			if !j.logged.Seen(waiting) {
				j.log.Info("waiting to join or create a cluster", "state", waiting)
			}
			j.waiting.Store(&waiting)
			if periodic.Sleep(ctx, joinInterval); ctx.Err() != nil {
				return
			}
		}
	}
	j.waiting.Store(nil)
	j.announce()
}

// waitingFor says why the last attempt to join has failed. It returns "" once this peer has joined.
func (j *joiner) waitingFor() string {
	if reason := j.waiting.Load(); reason != nil {
		return *reason
	}
	return ""
}

// tryJoin makes one attempt to join or create a cluster. The error says what this peer is waiting
// for.
func (j *joiner) tryJoin(ctx context.Context) error {
	plan := j.plan()
	if len(plan.Join) > 0 {
		return j.joinAny(ctx, plan.Join)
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
	case j.self.id:
		return j.found(ctx, plan.Create)
	}
	return fmt.Errorf("%s is creating the cluster of %s. If it takes long, see the log there",
		founder.Name(), membership.Names(plan.Create))
}

// joinAny sends a join request to each member in turn. It first records that a cluster exists, so
// that this peer never creates another one.
func (j *joiner) joinAny(ctx context.Context, members []membership.Member) error {
	if err := j.agreeTo(members[0].ID); err != nil && !errors.Is(err, errAgreed) {
		return err
	}
	var followers, refusals []error
	errs := peerErrors{}
	for _, m := range members {
		errs[m.ID] = j.requestJoin(ctx, m.ID)
		switch err := errs[m.ID]; {
		case err == nil:
			return nil
		case errors.Is(err, errFollows):
			followers = append(followers, err)
		default:
			refusals = append(refusals, err)
		}
	}
	if err := checkOldCluster(errs); err != nil {
		j.onFatal(err)
		return err
	}
	if len(refusals) == 0 {
		refusals = followers // The leader's reason is the more useful one, if there is any.
	}
	return errors.Join(refusals...)
}

var (
	errFollows = errors.New("does not lead")
	errAgreed  = errors.New("it waits")
)

// agreeTo durably commits this peer to a founder. It returns errAgreed if the peer is committed to a
// different one.
func (j *joiner) agreeTo(founder registry.NodeID) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	next := j.stored
	switch {
	case next.ClusterID != "":
		return errors.New("it belongs to a cluster already")
	case j.founding:
		return errors.New("it is creating a cluster itself")
	case next.Agreed != "" && next.Agreed != founder:
		return fmt.Errorf("%w for %s to create the cluster", errAgreed, next.Agreed.Name())
	}
	j.agreements++
	next.Agreed = founder
	return j.saveLocked(next)
}

// release withdraws an agreement with a founder other than planned, if that founder confirms that it
// neither has nor is creating a cluster.
func (j *joiner) release(ctx context.Context, planned registry.NodeID) error {
	j.mu.Lock()
	founder, agreements := j.stored.Agreed, j.agreements
	j.mu.Unlock()
	if founder == "" || founder == planned {
		return nil
	}
	resp, err := j.callAgree(ctx, founder, &peerpb.AgreeRequest{})
	if err != nil {
		return fmt.Errorf("this peer agreed that %s creates the cluster, but %s does not answer. Start it. "+
			"If its data are lost, start this peer with an empty -data-path: %w",
			founder.Name(), founder.Name(), err)
	}
	if resp.HasState {
		return fmt.Errorf("%s is creating a cluster with this peer", founder.Name())
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if agreements != j.agreements { // The founder has renewed its request since it sent this response.
		return fmt.Errorf("%s is about to create a cluster", founder.Name())
	}
	next := j.stored
	next.Agreed = ""
	return j.saveLocked(next)
}

// found creates a cluster if all of the founders agree.
func (j *joiner) found(ctx context.Context, founders []registry.NodeID) error {
	j.mu.Lock()
	j.founding = j.stored.Agreed == ""
	founding := j.founding
	j.mu.Unlock()
	if !founding {
		return errors.New("another peer is creating the cluster")
	}
	err := j.agreeAndCreate(ctx, founders)
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil && j.stored.ClusterID == "" {
		// A failed write may still have reached the disk. Keep the agreements until it is
		// overwritten.
		if saveErr := j.saveLocked(j.stored); saveErr != nil {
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
		resp, err := j.callAgree(ctx, id, req)
		if err == nil && !resp.Agreed {
			err = errors.New(cmp.Or(resp.Reason, "it runs another version: install the same one on all peers"))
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

func (j *joiner) callAgree(
	ctx context.Context, id registry.NodeID, req *peerpb.AgreeRequest,
) (*peerpb.AgreeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp := &peerpb.AgreeResponse{}
	err := j.call(ctx, id, req, resp)
	switch {
	case err != nil:
	case resp.NodeId != string(id):
		err = fmt.Errorf("another peer, %s, answers at its address", resp.NodeId)
	case resp.Code != peerpb.Code_CODE_OK:
		err = fmt.Errorf("%v", resp.Code)
	}
	return resp, err
}

// handleAgree handles a founder's request for an agreement. A request without members only asks
// whether this peer has or is creating a cluster.
func (j *joiner) handleAgree(req *peerpb.AgreeRequest) *peerpb.AgreeResponse {
	resp := &peerpb.AgreeResponse{Code: peerpb.Code_CODE_OK, NodeId: string(j.self.id)}
	if len(req.Members) > 0 {
		err := j.mayAgree(req.Members)
		if resp.Agreed = err == nil; err != nil {
			resp.Reason = err.Error()
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	resp.HasState = j.stored.ClusterID != "" || j.founding
	return resp
}

// mayAgree agrees to the founder, which is the first member, if gossip shows this peer the same
// members.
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

// create generates the cluster ID and bootstraps Raft. It stores the ID and the founders first, so
// that the next start can finish after a crash. The other founders learn the ID through a join
// request.
func (j *joiner) create(founders []registry.NodeID) error {
	var id [16]byte
	_, _ = rand.Read(id[:]) // Read never returns an error.
	if err := j.setCluster(hex.EncodeToString(id[:]), founders); err != nil {
		return err
	}
	j.log.Info("creating a new cluster", "cluster", j.self.ClusterID(), "peers", membership.Names(founders))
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

// requestJoin asks one member to add this peer, and stores the cluster ID on success.
func (j *joiner) requestJoin(ctx context.Context, member registry.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	req := &peerpb.JoinRequest{
		NodeId: string(j.self.id), PeerAddress: j.address, NonVoter: j.nonVoter, Format: fsm.NewestFormat,
	}
	resp := &peerpb.JoinResponse{}
	err := j.call(ctx, member, req, resp)
	switch {
	case err != nil:
		return fmt.Errorf("cannot join the cluster: %w", err)
	case resp.Format > fsm.NewestFormat:
		err = fsm.TooOldError{Format: int(resp.Format), Release: resp.Release}
		j.onFatal(err)
		return err
	case resp.Code == peerpb.Code_CODE_NOT_LEADER:
		return fmt.Errorf("%s %w (leader: %q)", member.Name(), errFollows, registry.NodeID(resp.LeaderId).Name())
	case resp.Code != peerpb.Code_CODE_OK || resp.ClusterId == "":
		return fmt.Errorf("%s: %s", member.Name(), cmp.Or(resp.Reason, resp.Code.String()))
	}
	j.log.Info("joined the cluster", "cluster", resp.ClusterId, "through", member.Name())
	return j.setCluster(resp.ClusterId, nil)
}

// setCluster stores the cluster ID before it publishes it. founders is nil unless this peer is
// creating the cluster.
func (j *joiner) setCluster(id string, founders []registry.NodeID) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	next := j.stored
	next.ClusterID, next.Founders, next.Agreed = id, founders, ""
	if err := j.saveLocked(next); err != nil {
		return err
	}
	j.self.founder.Store(founders != nil)
	j.self.clusterID.Store(&id)
	return nil
}

// saveLocked replaces the identity on disk. After an error, the disk may hold the old or the new
// one.
func (j *joiner) saveLocked(next datadir.Identity) error {
	err := j.dir.SaveIdentity(next)
	if err == nil {
		j.stored = next
	}
	return err
}
