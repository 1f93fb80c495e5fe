package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
)

// detectorInterval is how often each peer polls the others. maxContactGap and package health rely on it.
const detectorInterval = 2 * time.Second

// failureDetector finds out which peers this one reaches. Raft tests only the leader's links, so on a follower nothing
// else keeps peerClient.contacts up to date. They decide whether a member may be replaced, and from them the status
// derives broken links, how many failures the cluster tolerates, and whether a peer may restart.
type failureDetector struct {
	timeouts *timeouts
	raft     *replica
	gossip   *membership.Gossip
	peers    *peerClient
	polls    chan Poll // polls is unbuffered, so that nobody receives an outdated result.
}

// Poll is the outcome of one request for details to every member and joining peer, including this one.
type Poll struct {
	// Sent precedes all requests, and Received follows all responses.
	Sent, Received time.Time
	Peers          []PolledPeer // Peers is in no particular order.
}

// PolledPeer is the outcome of a Poll for one peer.
type PolledPeer struct {
	ID       registry.NodeID
	Role     api.Role               // Role is never api.RoleLeader.
	Response *peerpb.StatusResponse // Response is nil if the peer did not respond.
	Err      error
	// These describe a peer that did not respond.
	Address       string
	LastContactMS int64
}

// run polls the peers periodically until ctx is done.
func (d *failureDetector) run(ctx context.Context) {
	periodic.Run(ctx, detectorInterval, func(ctx context.Context) {
		poll := d.Poll(ctx)
		if ctx.Err() != nil { // The peers have not failed: this one stops.
			return
		}
		select {
		case d.polls <- poll:
		default:
		}
	})
}

// Polls returns the channel that delivers the results of the failure detector, one every 2 s. With them, an Application
// can follow the cluster without requests of its own. The detector does not wait for the receiver: it drops a result
// for which nobody is waiting. The channel is never closed.
func (d *failureDetector) Polls() <-chan Poll { return d.polls }

// Poll polls the peers now. It returns within ReportTimeout, even if they do not respond.
func (d *failureDetector) Poll(ctx context.Context) Poll {
	ctx, cancel := context.WithTimeout(ctx, d.timeouts.report)
	defer cancel()
	roles, poll := d.roles(), Poll{Sent: time.Now()}
	responses, errs := d.peers.query(ctx, slices.Collect(maps.Keys(roles)), detailed, everybody)
	poll.Received = time.Now()
	for id, role := range roles {
		p := PolledPeer{ID: id, Role: role, Response: responses[id], Err: errs[id]}
		if p.Response == nil {
			p.Address, _ = d.gossip.Resolve(id)
			p.LastContactMS = d.peers.contacts.ageMS(id)
		}
		poll.Peers = append(poll.Peers, p)
	}
	return poll
}

// roles returns the members and the joining peers.
func (d *failureDetector) roles() map[registry.NodeID]api.Role {
	roles := map[registry.NodeID]api.Role{}
	for _, m := range d.gossip.Alive() {
		// A peer that has the cluster ID but is not in the configuration was removed, so it is not joining.
		if m.ClusterID == "" {
			roles[m.ID] = api.RoleJoining
		}
	}
	for _, server := range d.raft.GetConfiguration().Configuration().Servers {
		role := api.RoleNonVoter
		if server.Suffrage == raft.Voter {
			role = api.RoleVoter
		}
		roles[registry.NodeID(server.ID)] = role
	}
	return roles
}
