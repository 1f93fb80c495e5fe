package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/registry"
)

const (
	// stabilization is how long a new peer must have kept up before it votes.
	stabilization        = 10 * time.Second
	lastContactThreshold = time.Second // maximum time since a healthy peer heard from the leader
	maxTrailingLogs      = 256         // maximum number of entries that a healthy peer lacks
)

// promoter is raft-autopilot's delegate. Unless Config.CleanupDeadPeers is on,
// autopilot only promotes here: a configuration that shrinks by itself loses its
// quorum in a rolling restart (hashicorp/consul #5922, #8118).
type promoter struct {
	*autopilot.StablePromoter
	*duties
	ctx     context.Context // of the term
	began   time.Time       // the term, here
	running *sync.WaitGroup
}

// runAutopilot lets autopilot promote peers that have caught up, until ctx ends.
func (d *duties) runAutopilot(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	p := promoter{duties: d, ctx: ctx, began: time.Now(), running: &running}
	pilot := autopilot.New(pilotRaft{d.raft.Raft, d.configurer, ctx}, p,
		autopilot.WithLogger(raftLogger(d.log.With("component", "autopilot"))),
		autopilot.WithPromoter(p))
	pilot.Start(ctx)
	d.pilot.Store(pilot)
	<-ctx.Done()
	d.pilot.Store(nil)
	<-pilot.Stop()
}

// pilotRaft is raft for autopilot, whose changes have neither a time-out nor an
// index of what they are meant for: it may promote whom an operator has just
// removed.
type pilotRaft struct {
	*raft.Raft
	configurer *configurer
	ctx        context.Context // of the term
}

// AddVoter implements autopilot.Raft. It returns when the change is committed.
func (r pilotRaft) AddVoter(id raft.ServerID, address raft.ServerAddress, _ uint64, _ time.Duration) raft.IndexFuture {
	var f changed
	f.index, f.err = r.configurer.promote(r.ctx, id, address)
	return f
}

// changed is the raft.IndexFuture of a change that has ended.
type changed struct {
	index uint64
	err   error
}

func (f changed) Error() error  { return f.err }
func (f changed) Index() uint64 { return f.index }

var _ autopilot.Raft = pilotRaft{}

func (p promoter) AutopilotConfig() *autopilot.Config {
	return &autopilot.Config{
		CleanupDeadServers:      p.cfg.CleanupDeadPeers,
		LastContactThreshold:    lastContactThreshold,
		MaxTrailingLogs:         maxTrailingLogs,
		MinQuorum:               uint(max(p.cfg.BootstrapExpect, 0)),
		ServerStabilizationTime: stabilization,
	}
}

func (p promoter) NotifyState(*autopilot.State) {}

// RemoveFailedServer implements autopilot.ApplicationIntegration. Autopilot asks
// for it again and again while gossip calls a server dead and more than MinQuorum
// would stay. That is gossip's word: this leader must have missed it too, for as
// long as sessions of a lost peer stay.
func (p promoter) RemoveFailedServer(s *autopilot.Server) {
	id := registry.NodeID(s.ID)
	silent := time.Since(p.began)
	if age := p.contacts.age(id); age >= 0 {
		silent = min(silent, time.Duration(age)*time.Millisecond)
	}
	if silent < p.cfg.InactiveTimeout {
		return
	}
	p.running.Go(func() {
		ctx, cancel := context.WithTimeout(p.ctx, changeWithin)
		defer cancel()
		p.log.Warn("removing a peer that has been down too long (-cleanup-dead-peers)", "peer", id, "silent", silent)
		p.configurer.remove(ctx, &peerpb.RemoveRequest{NodeId: string(id)})
	})
}

// KnownServers returns every server of the configuration. One that gossip does
// not see is reported as failed, never left out: autopilot would call it stale.
func (p promoter) KnownServers() map[raft.ServerID]*autopilot.Server {
	leader, _ := p.leader.current()
	known := map[raft.ServerID]*autopilot.Server{}
	for _, s := range p.raft.GetConfiguration().Configuration().Servers {
		id := registry.NodeID(s.ID)
		server := &autopilot.Server{
			ID: s.ID, Name: id.Name(), Address: s.Address, RaftVersion: int(raft.ProtocolVersionMax),
			IsLeader: id == leader, NodeStatus: autopilot.NodeFailed, NodeType: autopilot.NodeVoter,
		}
		if m, ok := p.gossip.Find(id); ok {
			server.NodeStatus = autopilot.NodeAlive
			if m.NonVoter {
				server.Meta = map[string]string{neverPromote: "true"}
			}
		}
		known[s.ID] = server
	}
	return known
}

const neverPromote = "non-voter"

// CalculatePromotionsAndDemotions leaves out who was started with -non-voter.
func (p promoter) CalculatePromotionsAndDemotions(c *autopilot.Config, s *autopilot.State) autopilot.RaftChanges {
	changes := p.StablePromoter.CalculatePromotionsAndDemotions(c, s)
	var promotions []raft.ServerID
	for _, id := range changes.Promotions {
		if server := s.Servers[id]; server != nil && server.Server.Meta[neverPromote] == "" {
			p.log.Info("peer becomes a voter", "peer", id)
			promotions = append(promotions, id)
		}
	}
	changes.Promotions = promotions
	return changes
}

// FetchServerStats asks each server how far its log is.
func (p promoter) FetchServerStats(ctx context.Context, servers map[raft.ServerID]*autopilot.Server) map[raft.ServerID]*autopilot.ServerStats {
	var ids []registry.NodeID
	for id := range servers {
		ids = append(ids, registry.NodeID(id))
	}
	stats := map[raft.ServerID]*autopilot.ServerStats{}
	for id, answer := range p.askAll(ctx, ids).serving() {
		stats[raft.ServerID(id)] = &autopilot.ServerStats{
			LastContact: time.Duration(answer.LastContactMs) * time.Millisecond,
			LastTerm:    answer.LastLogTerm, LastIndex: answer.LastLogIndex,
		}
	}
	return stats
}

var _ autopilot.ApplicationIntegration = promoter{}

// AutopilotState asks the leader. Errors: ErrNoQuorum when ctx ends,
// ErrOldLeader.
func (n *Node) AutopilotState(ctx context.Context) (state AutopilotState, err error) {
	answer, err := askLeader(ctx, n.peer, &peerpb.AutopilotRequest{}, n.duties.autopilot)
	if err == nil {
		err = json.Unmarshal(answer.State, &state)
	}
	return state, err
}

// autopilot answers with autopilot's latest state, on the leader.
func (d *duties) autopilot(context.Context, *peerpb.AutopilotRequest) *peerpb.AutopilotResponse {
	pilot := d.pilot.Load()
	if pilot == nil {
		return &peerpb.AutopilotResponse{Code: peerpb.Code_CODE_NOT_LEADER}
	}
	latest := pilot.GetState()
	if latest == nil || len(latest.Servers) == 0 { // before its first check
		return &peerpb.AutopilotResponse{Code: peerpb.Code_CODE_NOT_READY}
	}
	s := AutopilotState{
		Healthy: latest.Healthy, FailureTolerance: max(latest.FailureTolerance, 0), Leader: d.id.Name(), Servers: []AutopilotServer{},
		Settings: AutopilotSettings{
			CleanupDeadServers:     d.cfg.CleanupDeadPeers,
			LastContactThresholdMS: lastContactThreshold.Milliseconds(), MaxTrailingLogs: maxTrailingLogs,
			MinQuorum: max(d.cfg.BootstrapExpect, 0), ServerStabilizationMS: stabilization.Milliseconds(),
		},
	}
	for id, from := range latest.Servers {
		server := AutopilotServer{
			Name: registry.NodeID(id).Name(), ID: registry.NodeID(id), Status: string(from.Server.NodeStatus), Role: RoleNonVoter,
			NeverVotes: from.Server.Meta[neverPromote] != "", Healthy: from.Health.Healthy,
			StableMS: max(time.Since(from.Health.StableSince), 0).Milliseconds(), LastContactMS: max(from.Stats.LastContact.Milliseconds(), -1),
			LastTerm: from.Stats.LastTerm, LastIndex: from.Stats.LastIndex,
		}
		switch {
		case server.ID == d.id:
			server.Role = RoleLeader
		case from.HasVotingRights():
			server.Role = RoleVoter
		}
		s.Servers = append(s.Servers, server)
	}
	slices.SortFunc(s.Servers, func(a, b AutopilotServer) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	s.Sentence = health.DescribeAutopilot(s)
	state, err := json.Marshal(s)
	if err != nil {
		d.log.Error("cannot report the status of autopilot; lookups still work", "err", err)
	}
	return &peerpb.AutopilotResponse{Code: peerpb.Code_CODE_OK, State: state}
}
