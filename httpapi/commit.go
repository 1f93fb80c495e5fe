package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// precondition returns an error if a request must not be carried out in a state.
type precondition func(*store.View) error

// commit commits commands in one log entry, sets the index header, and returns the results. check may be nil.
//
// A proposal can be committed long after its client has given up, because a peer can pause at any point and retries a
// batch until it has a result. So each destructive command is refused if its target has changed after an index at which
// the client was known to wait. If the client is still waiting then, the refused commands are proposed again.
func (wr *writer) commit(
	w http.ResponseWriter, r *http.Request, check precondition, commands ...registry.Command,
) (results []registry.Result, index uint64, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), wr.timeout)
	defer cancel()
	results = make([]registry.Result, len(commands))
	pending := make([]int, len(commands)) // These are the positions of the commands that have no result yet.
	for i := range pending {
		pending[i] = i
	}
	for {
		seen, err := wr.admit(r, check)
		if err != nil {
			return nil, 0, err
		}
		proposal := make([]registry.Command, len(pending))
		for i, position := range pending {
			command := commands[position]
			if registry.IsDestructive(command) {
				command = registry.UnlessChanged{Command: command, After: seen}
			}
			proposal[i] = withClientAddress(r, command)
		}
		attempt, index, err := wr.node.Propose(ctx, proposal...)
		if err != nil {
			return nil, 0, err
		}
		var refused []int
		for i, position := range pending {
			if results[position] = attempt[i]; attempt[i] == registry.ResultConflict {
				refused = append(refused, position)
			}
		}
		if pending = refused; len(pending) == 0 {
			wr.setReadHeaders(w, cluster.ReadInfo{Index: index})
			return results, index, nil
		}
		if wr.node.WaitApplied(ctx, index) != nil || ctx.Err() != nil {
			return nil, 0, fmt.Errorf("%w: %w", errOverloaded, registry.ErrConflict)
		}
	}
}

// awaitFormat catches up with the cluster, and fails unless it has reached a format. Formats never go back.
func (wr *writer) awaitFormat(needed int) error {
	if _, err := wr.awaitQuorum(); err != nil {
		return err
	}
	return wr.node.View(func(v *store.View) error {
		if format, _ := v.Format(); format < needed {
			return errOldPeers
		}
		return nil
	})
}

// admit returns the index of a state that meets the precondition, and after which the client was still waiting.
func (wr *writer) admit(r *http.Request, check precondition) (index uint64, err error) {
	err = wr.node.View(func(v *store.View) error {
		if index, _ = v.Applied(); check == nil {
			return nil
		}
		return check(v)
	})
	if err != nil {
		return 0, err
	}
	return index, wr.requireClient(r)
}

// withClientAddress adds the client's IP address to a command, for the change history.
func withClientAddress(r *http.Request, c registry.Command) registry.Command {
	if by := clientAddress(r); by != "" {
		return registry.Asked{Command: c, By: by}
	}
	return c
}

// clientAddress returns the client's IP address, or "" if it is unknown.
func clientAddress(r *http.Request) string {
	if address, known := auth.RemoteIP(r.RemoteAddr); known {
		return address.String()
	}
	return ""
}
