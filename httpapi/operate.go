package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/values"
)

const (
	// statusWithin bounds what asks the other peers.
	statusWithin = 2 * time.Second
	// operateWithin bounds a change of the cluster: a hand-over and a commit, each
	// asked again of a new leader if need be.
	operateWithin = 20 * time.Second
)

// latest keeps the last answer to a question that goes to all peers, since anybody may ask it.
type latest[T any] struct {
	mu     sync.Mutex // held while it is asked, so that others wait for the answer
	began  time.Time
	answer T
}

// get returns an answer that is at most so old.
func (l *latest[T]) get(ctx context.Context, now func() time.Time, age time.Duration, ask func(context.Context) (T, error)) (T, error) {
	notBefore := now().Add(-age)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.began.Before(notBefore) {
		began := now()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statusWithin) // others get it too
		defer cancel()
		answer, err := ask(ctx)
		if err != nil {
			return answer, err
		}
		l.began, l.answer = began, answer
	}
	return l.answer, nil
}

func (s *Server) status(w http.ResponseWriter, r *http.Request, _ url.Values) error {
	age := checkEvery
	if s.adminBy(r) != "" {
		age = 0 // who has just changed something looks whether it is done
	}
	status, err := s.statuses.get(r.Context(), s.cfg.Now, age, s.cfg.Cluster.Status)
	if err != nil {
		return err
	}
	if !s.mayUse(&s.lookups, r) {
		status = health.RedactStatus(status)
	}
	s.mark(w, cluster.ReadInfo{Index: status.Index, Leader: status.Leader})
	writeDocument(w, status)
	return nil
}

func (s *Server) autopilot(w http.ResponseWriter, r *http.Request, _ url.Values) error {
	ctx, cancel := context.WithTimeout(r.Context(), statusWithin)
	defer cancel()
	state, err := s.cfg.Cluster.AutopilotState(ctx)
	if err != nil {
		return err
	}
	s.nameLeader(w, state.Leader)
	writeDocument(w, state)
	return nil
}

// operating bounds a change of the cluster. A caller that has less time says so with timeout.
func operating(r *http.Request, query url.Values) (context.Context, context.CancelFunc, error) {
	within := operateWithin
	if text := query.Get("timeout"); text != "" {
		own, err := values.Duration(text)
		if err == nil && own <= 0 {
			err = errors.New("must be above 0")
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%w: timeout=%.80q: %w", errInvalidRequest, text, err)
		}
		within = min(within, own)
	}
	ctx, cancel := context.WithTimeout(r.Context(), within)
	return ctx, cancel, nil
}

func (s *Server) removePeer(w http.ResponseWriter, r *http.Request, query url.Values) (err error) {
	var how cluster.RemoveHow
	if how.DryRun, err = asked(query, "dry_run"); err != nil {
		return err
	}
	if how.Force, err = asked(query, "force"); err != nil {
		return err
	}
	ctx, cancel, err := operating(r, query)
	if err != nil {
		return err
	}
	defer cancel()
	removal, err := s.cfg.Cluster.RemovePeer(ctx, r.PathValue("name"), how)
	if err != nil && removal.Sentence != "" {
		return fmt.Errorf("%w (%s)", err, removal.Sentence)
	}
	if err != nil {
		return err
	}
	if removal.Index > 0 {
		s.mark(w, cluster.ReadInfo{Index: removal.Index})
	}
	writeDocument(w, removal)
	return nil
}

func (s *Server) transferLeader(w http.ResponseWriter, r *http.Request, query url.Values) (err error) {
	how := cluster.TransferHow{To: query.Get("to")}
	if how.DryRun, err = asked(query, "dry_run"); err != nil {
		return err
	}
	ctx, cancel, err := operating(r, query)
	if err != nil {
		return err
	}
	defer cancel()
	transfer, err := s.cfg.Cluster.TransferLeadership(ctx, how)
	if err != nil {
		return err
	}
	leader := transfer.New
	if transfer.DryRun {
		leader = transfer.Old
	}
	s.nameLeader(w, leader)
	writeDocument(w, transfer)
	return nil
}
