package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/values"
)

const (
	// statusTimeout limits requests that query other peers.
	statusTimeout = 2 * time.Second
	// membershipTimeout limits a membership change, including a leadership transfer and retries.
	membershipTimeout = 20 * time.Second
)

// membership serves the routes that show and change the peers and their leader.
type membership struct {
	*responder
	node membershipManager
}

func (m *membership) autopilot(w http.ResponseWriter, r *request, _ url.Values) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), statusTimeout)
	defer cancel()
	state, err := m.node.AutopilotState(ctx)
	if err != nil {
		return err
	}
	m.setLeaderHeader(w, state.Leader)
	writeDocument(w, state)
	return nil
}

// changeContext returns the context for a membership change. The client can shorten its timeout with ?timeout=.
func (m *membership) changeContext(r *request, query url.Values) (context.Context, context.CancelFunc, error) {
	timeout := membershipTimeout
	if text := query.Get("timeout"); text != "" {
		own, err := values.Duration(text)
		if err == nil && own <= 0 {
			err = errors.New("must be above 0")
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%w: timeout=%.80q: %w", errInvalidRequest, text, err)
		}
		timeout = min(timeout, own)
	}
	if err := m.requireClient(r); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	return ctx, cancel, nil
}

// changeError tells a change that was canceled because its client has left from one that found no quorum.
func changeError(ctx context.Context, err error) error {
	if apiErr, _ := toAPIError(err); apiErr == errNoQuorum && errors.Is(ctx.Err(), context.Canceled) {
		return fmt.Errorf("%w: the change may still take effect", errConnectionClosed)
	}
	return err
}

func (m *membership) removePeer(w http.ResponseWriter, r *request, query url.Values) (err error) {
	how := cluster.RemoveHow{By: requester(r)}
	if how.DryRun, err = boolParam(query, "dry_run"); err != nil {
		return err
	}
	if how.Force, err = boolParam(query, "force"); err != nil {
		return err
	}
	ctx, cancel, err := m.changeContext(r, query)
	if err != nil {
		return err
	}
	defer cancel()
	removal, err := m.node.RemovePeer(ctx, r.PathValue("name"), how)
	if err = changeError(ctx, err); err != nil && removal.Sentence != "" {
		return fmt.Errorf("%w (%s)", err, removal.Sentence)
	}
	if err != nil {
		return err
	}
	if removal.Index > 0 {
		m.setReadHeaders(w, cluster.ReadInfo{Index: removal.Index})
	}
	writeDocument(w, removal)
	return nil
}

func (m *membership) transferLeader(w http.ResponseWriter, r *request, query url.Values) (err error) {
	how := cluster.TransferHow{To: query.Get("to"), By: requester(r)}
	if how.DryRun, err = boolParam(query, "dry_run"); err != nil {
		return err
	}
	ctx, cancel, err := m.changeContext(r, query)
	if err != nil {
		return err
	}
	defer cancel()
	transfer, err := m.node.TransferLeadership(ctx, how)
	if err != nil {
		return changeError(ctx, err)
	}
	leader := transfer.New
	if transfer.DryRun {
		leader = transfer.Old
	}
	m.setLeaderHeader(w, leader)
	writeDocument(w, transfer)
	return nil
}
