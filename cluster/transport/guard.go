package transport

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/registry"
)

const (
	// maxTermAhead is how far above its own a peer believes a term: elections
	// do not get there, a damaged or forged number does, and raft would keep it
	// for ever.
	maxTermAhead = 1 << 20
	// drainRate is how fast, in bytes a second, a snapshot arrives at least that
	// nobody needs.
	drainRate = 4 << 20
)

var (
	// errRefused is what a sender gets whose request raft must not see.
	errRefused = errors.New("refused raft request")
	// errOvertaken: the state went past a snapshot before raft came to it.
	errOvertaken = errors.New("state is past this snapshot")
)

// receive passes the requests that arrive on c on to raft until c ends, and
// answers those that raft would panic on, or that would harm it for ever.
func (t *transport) receive(c *conn) {
	s, stream := newStreamLayer(t.network), newRaftConn(c)
	s.accepted <- stream
	in := newNetworkTransport(t.network.cfg, s)
	defer func() { _ = errors.Join(in.Close(), c.Close()) }() // neither can matter now
	for {
		select {
		case rpc := <-in.Consumer():
			if r, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
				stream.expectSnapshot(r.Size)
			}
			if !t.pass(c, rpc) {
				return
			}
		case <-c.ctx.Done():
			return
		}
	}
}

// pass gives a request to raft or answers it. It returns false when c is done.
func (t *transport) pass(c *conn, rpc raft.RPC) bool {
	err := t.check(c.node, rpc.Command)
	if err != nil {
		t.network.cfg.Logger.Error("rejected a Raft message: this peer may fall behind until the error is fixed", "peer", c.node, "error", err)
	} else if admit := t.network.cfg.Admit; admit != nil {
		err = admit(c.ctx, c.node, rpc.Command)
	}
	if err != nil {
		if rpc.Reader != nil { // the rest of a snapshot would be taken for the next request
			err = errors.Join(err, drain(c, rpc.Reader, 0))
		}
		rpc.Respond(nil, err)
		return true
	}
	switch r := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		t.network.Saw(c.node, progressOf(r))
		// What follows in this peer's log may be entries that the leader is about to replace.
		// Raft 1.8.0 would apply them if the leader has committed as many.
		r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
	case *raft.TimeoutNowRequest:
		t.prepareElection()
	case *raft.InstallSnapshotRequest:
		if t.overtaken(r) {
			t.skip(c, rpc, r)
			return true
		}
		rpc.Reader = &snapshotReader{t: t, conn: c, request: r, from: rpc.Reader}
		rpc.RespChan = t.network.install(rpc.RespChan)
	}
	select {
	case t.checked <- rpc:
		return true
	case <-c.ctx.Done():
		rpc.Respond(nil, c.ctx.Err()) // nobody else will
		return false
	}
}

// install returns a channel for raft's answer to a snapshot, and passes the answer on.
func (n *Network) install(to chan<- raft.RPCResponse) chan<- raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	n.installing.Add(1)
	n.running.Go(func() { // receive runs, so running cannot end before
		defer n.installing.Add(-1)
		select {
		case a := <-answer:
			to <- a // it has a place
		case <-n.ctx.Done(): // nobody waits for it
		}
	})
	return answer
}

// skip answers a late snapshot as if it were installed: its sender learns that
// all that is in it is here. Raft would install it and fall back to it.
func (t *transport) skip(c *conn, rpc raft.RPC, r *raft.InstallSnapshotRequest) {
	t.network.cfg.Logger.Info("ignored an old snapshot from the leader: this peer has newer data", "peer", c.node, "index", r.LastLogIndex)
	if err := drain(c, rpc.Reader, t.network.cfg.RaftTimeout+time.Duration(r.Size/drainRate)*time.Second); err != nil {
		rpc.Respond(nil, err)
		return
	}
	resp := &raft.InstallSnapshotResponse{Success: true}
	if t.network.cfg.Term != nil {
		resp.Term = t.network.cfg.Term()
	}
	rpc.Respond(resp, nil)
}

// drain reads from to its end within that time. If it does not come to it,
// nothing more can be read from c, which so ends once its answer is sent.
func drain(c *conn, from io.Reader, within time.Duration) error {
	if err := c.SetReadDeadline(time.Now().Add(within)); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, from); err != nil {
		return err
	}
	if within == 0 {
		return nil
	}
	return c.SetReadDeadline(time.Time{})
}

// snapshotReader is what raft reads a snapshot from, in its main loop: entries
// that are committed while the request waits for that loop may overtake the
// snapshot, and a sender that falls silent must not stop the loop for ever.
type snapshotReader struct {
	t       *transport
	conn    *conn
	request *raft.InstallSnapshotRequest
	from    io.Reader
	ended   bool // raft has all and asks once more
}

func (r *snapshotReader) Read(b []byte) (int, error) {
	if r.ended {
		return 0, io.EOF
	}
	if r.t.overtaken(r.request) {
		// The rest is not read: the sender tries again on a new connection.
		return 0, errors.Join(errOvertaken, r.conn.Close())
	}
	if err := r.conn.SetReadDeadline(time.Now().Add(r.t.network.cfg.RaftTimeout)); err != nil {
		return 0, err
	}
	n, err := r.from.Read(b)
	switch {
	case errors.Is(err, io.EOF):
		r.ended = true
		_ = r.conn.SetReadDeadline(time.Time{}) // fails on a closed one only
	case err != nil:
		_ = r.conn.Close() // raft reads on, and must not wait again
	}
	return n, err
}

// check decides on a request that came from peer from.
func (t *transport) check(from registry.NodeID, command any) error {
	if err := checkSender(from, command); err != nil {
		return err
	}
	switch c := command.(type) {
	case *raft.AppendEntriesRequest:
		return errors.Join(t.checkTerm(c.Term), t.checkEntries(c.Entries))
	case *raft.RequestVoteRequest:
		return t.checkTerm(c.Term)
	case *raft.RequestPreVoteRequest:
		return t.checkTerm(c.Term)
	case *raft.InstallSnapshotRequest:
		return errors.Join(t.checkTerm(c.Term), t.checkSnapshot(c))
	case *raft.TimeoutNowRequest:
		if leader := t.network.cfg.Leader; leader != nil && leader() != from {
			return fmt.Errorf("%w: %s asks for an election, the leader is %q", errRefused, from, leader())
		}
	}
	return nil
}

// checkSender refuses a request in another peer's name. Raft takes leaders and
// candidates from the header.
func checkSender(from registry.NodeID, command any) error {
	with, ok := command.(raft.WithRPCHeader)
	if !ok {
		return nil
	}
	header := with.GetRPCHeader()
	for _, said := range []string{string(header.ID), string(header.Addr)} {
		if said != "" && said != string(from) {
			return fmt.Errorf("%w: from %s in the name of %.64q", errRefused, from, said)
		}
	}
	return nil
}

func (t *transport) overtaken(r *raft.InstallSnapshotRequest) bool {
	applied := t.network.cfg.Applied
	return applied != nil && r.LastLogIndex < applied()
}

func (t *transport) checkTerm(term uint64) error {
	if t.network.cfg.Term == nil {
		return nil
	}
	if own := t.network.cfg.Term(); term > own && term-own > maxTermAhead {
		return fmt.Errorf("%w: term %d, own term %d", errRefused, term, own)
	}
	return nil
}

func (t *transport) checkEntries(entries []*raft.Log) error {
	for _, e := range entries {
		if e == nil {
			return fmt.Errorf("%w: missing entry", errRefused)
		}
		if t.network.cfg.CheckEntry != nil {
			if err := t.network.cfg.CheckEntry(e); err != nil {
				return fmt.Errorf("%w: entry %d: %w", errRefused, e.Index, err)
			}
		}
		if e.Type == raft.LogConfiguration {
			if err := checkConfiguration(e.Data); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *transport) checkSnapshot(r *raft.InstallSnapshotRequest) error {
	if r.Size < 0 {
		return fmt.Errorf("%w: snapshot of %d bytes", errRefused, r.Size)
	}
	if t.network.cfg.Room != nil {
		if err := t.network.cfg.Room(r.Size); err != nil {
			return fmt.Errorf("%w: snapshot of %d bytes: %w", errRefused, r.Size, err)
		}
	}
	if r.SnapshotVersion != raft.SnapshotVersionMax {
		return fmt.Errorf("%w: snapshot version %d", errRefused, r.SnapshotVersion)
	}
	return checkConfiguration(r.Configuration)
}

// checkConfiguration finds out whether raft could decode b; where it cannot, it
// panics.
func checkConfiguration(b []byte) (err error) {
	if _, err := io.Copy(io.Discard, &tokenReader{in: bufio.NewReader(bytes.NewReader(b))}); err != nil {
		return fmt.Errorf("%w: configuration does not decode: %w", errRefused, err)
	}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: configuration does not decode: %v", errRefused, p)
		}
	}()
	raft.DecodeConfiguration(b)
	return nil
}
