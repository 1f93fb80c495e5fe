package secretfiles

import (
	"errors"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/secrets"
)

// RestartErrors lists the groups of next that would keep this peer from serving after a restart. next has the files
// that the restart would load, and is s itself unless the settings have changed.
func (s *Store) RestartErrors(next *Store) (states []State) {
	for _, state := range next.States() {
		if s.Has(state.Files) { // Only s has watched these long enough to tell whether a failure is brief.
			state = s.stateOf(state.Setting())
		}
		if state.Err == nil {
			state.Err = state.pending // Only a running peer has another certificate to use until then.
		}
		if state.Err != nil && api.IsNeededForReadiness(state.Setting()) && !s.servesWithWrongDates(state) {
			states = append(states, state)
		}
	}
	return states
}

// servesWithWrongDates reports whether only the dates of a certificate for clients or nsqds are wrong, like those of
// the one in use. The peer then serves after a restart as before it.
func (s *Store) servesWithWrongDates(state State) bool {
	return errors.Is(state.Err, secrets.ErrDates) && state.Setting() != api.PeerCertificate &&
		s.stateOf(state.Setting()).usesWrongDates
}

// FileErrors lists the files that cannot be loaded. It puts those into superseded that next does not name any more. It
// omits an expired certificate with which the peer would start again, because its expiry is reported as such.
func (s *Store) FileErrors(next *Store) (current, superseded []api.FileError) {
	for _, state := range s.States() {
		switch {
		case state.Err == nil:
		case s.servesWithWrongDates(state) && !errors.Is(state.Err, secrets.ErrNotYetValid):
		case next.Has(state.Files):
			current = append(current, state.FileError())
		default:
			superseded = append(superseded, state.FileError())
		}
	}
	return current, superseded
}

// Has reports whether the store has a group of exactly these files.
func (s *Store) Has(files []File) bool { return slices.Equal(s.stateOf(files[0].Setting).Files, files) }

// stateOf returns the state of the group with that first flag, or the zero State if it is not configured.
func (s *Store) stateOf(setting string) State {
	for _, g := range s.groups {
		if state := g.current(); state.Setting() == setting {
			return state
		}
	}
	return State{}
}
