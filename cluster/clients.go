package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/registry"
)

// Clients merges what all members have recorded about the clients that match q. It needs no quorum. The result names
// the peers that could not contribute.
func (r *reporter) Clients(ctx context.Context, q clients.Query) api.Clients {
	members := r.raft.memberSet()
	members[r.self.id] = true
	ids := slices.Sorted(maps.Keys(members))
	return clients.Collect(q, func(q clients.Query) []clients.Report { return r.queryClients(ctx, ids, q) })
}

// refusedClients summarizes the clients that keep being refused. It sends no request unless a peer's status shows that
// it has refused a client recently.
func (r *reporter) refusedClients(ctx context.Context, peers []PeerStatus) (summary api.RefusedClients) {
	var ids []registry.NodeID
	refusing := false
	for _, p := range peers {
		if p.Refusing != nil {
			ids, refusing = append(ids, p.ID), refusing || *p.Refusing
		}
	}
	if refusing {
		summary = clients.Summarize(func(q clients.Query) []clients.Report { return r.queryClients(ctx, ids, q) })
	}
	summary.RefusalsIncomplete = summary.RefusalsIncomplete || len(ids) < len(peers)
	return summary
}

// queryClients sends a query to the peers concurrently, and returns their reports in the order of ids.
func (r *reporter) queryClients(ctx context.Context, ids []registry.NodeID, q clients.Query) []clients.Report {
	ctx, cancel := context.WithTimeout(ctx, min(r.peers.timeouts.status, r.peers.timeouts.report))
	defer cancel()
	reports := make([]clients.Report, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			reports[i] = r.clientsOf(ctx, id, q)
			reports[i].Peer = id.Name()
		})
	}
	wg.Wait()
	return reports
}

func (r *reporter) clientsOf(ctx context.Context, id registry.NodeID, q clients.Query) (report clients.Report) {
	if id == r.self.id {
		return r.cfg.Clients.Report(q)
	}
	query, _ := json.Marshal(q) // A Query always encodes.
	var resp peerpb.StatusResponse
	switch err := r.peers.net.Call(ctx, id, &peerpb.StatusRequest{ClientsQuery: query}, &resp); {
	case err == nil && len(resp.Clients) == 0 && len(resp.About) > 0: // It has sent its ordinary status.
		report.Coverage = api.CoverageOldRelease
	case err != nil || json.Unmarshal(resp.Clients, &report) != nil: // A peer that is starting sends neither.
		report = clients.Report{ClientSource: api.ClientSource{Coverage: api.CoverageNoResponse}}
	}
	return report
}

// handleClients handles another peer's query for clients.
func (r *reporter) handleClients(query []byte) *peerpb.StatusResponse {
	var q clients.Query
	resp := &peerpb.StatusResponse{NodeId: string(r.self.id)}
	if json.Unmarshal(query, &q) == nil {
		resp.Clients, _ = json.Marshal(r.cfg.Clients.Report(q)) // A Report always encodes.
	}
	return resp
}

// refuseNSQPrograms wraps a connection to the peer or gossip port, so that it fails if an NSQ program has opened it.
func (n *Node) refuseNSQPrograms(conn net.Conn) net.Conn {
	return clients.Sniff(conn, func(start []byte) error {
		return n.cfg.Clients.CheckPort(api.ClientPeer, conn.RemoteAddr(), start)
	})
}

// recordHandshake records the outcome of an inbound handshake on the peer port.
func (n *Node) recordHandshake(from net.Addr, err error) {
	is := func(sentinels ...error) bool {
		return slices.ContainsFunc(sentinels, func(sentinel error) bool { return errors.Is(err, sentinel) })
	}
	address, _, _ := net.SplitHostPort(from.String()) // A TCP address always has a port.
	reason := clients.HandshakeReason(err)
	switch {
	case err == nil:
		n.cfg.Clients.Admit(api.ClientPeer, address)
		return
	case is(transport.ErrNoCluster, transport.ErrClosed): // One of the two peers is starting or stopping.
		return
	case is(clients.ErrWrongPort): // CheckPort has recorded it.
		return
	case is(transport.ErrCertificate):
		reason = api.ReasonCertificate
	case is(transport.ErrForeignCluster):
		reason = api.ReasonOtherCluster
	case is(transport.ErrRemoved, transport.ErrDuplicateID, transport.ErrOldCopy, transport.ErrOldEpoch):
		reason = api.ReasonIdentity
	case is(transport.ErrWrongPeer):
		reason = api.ReasonWrongPeer
	case is(transport.ErrProtocolVersion):
		reason = api.ReasonBadRequest
	case is(transport.ErrBusy):
		reason = api.ReasonLimit
	}
	n.cfg.Clients.Refuse(api.ClientPeer, address, reason)
}
