package status

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
)

func TestStateLogSkipsTransientStates(t *testing.T) {
	status := func(state api.State, down string, lost int) api.Status {
		s := api.Status{State: state, Sentence: string(state) + " " + down, LostTopics: lost}
		s.Peers = []api.PeerStatus{{Name: "a", Health: api.HealthOK}}
		if down != "" {
			s.Peers = append(s.Peers, api.PeerStatus{Name: down, Health: api.HealthDown})
		}
		return s
	}
	var log bytes.Buffer
	to := slog.New(slog.NewTextHandler(&log, nil))
	var l stateLog
	for _, step := range []struct {
		now  api.Status
		want string // part of the line, "" for none
	}{
		{status(api.StateStarting, "", 0), ""},
		{status(api.StateHealthy, "", 0), ""},
		{status(api.StateHealthy, "", 0), "INFO"},
		{status(api.StateHealthy, "", 0), ""},
		{status(api.StateNoQuorum, "", 0), ""}, // an election
		{status(api.StateHealthy, "", 0), ""},
		{status(api.StateHealthy, "", 0), ""},
		{status(api.StateDegraded, "b", 0), ""},
		{status(api.StateDegraded, "b", 0), "WARN"},
		{status(api.StateDegraded, "c", 0), ""},
		{status(api.StateDegraded, "c", 0), `degraded c`},
		{status(api.StateNoQuorum, "c", 0), ""},
		{status(api.StateNoQuorum, "c", 0), "ERROR"},
		{status(api.StateHealthy, "", 2), ""},
		{status(api.StateHealthy, "", 3), "WARN"},
		{status(api.StateHealthy, "", 9), ""},
		{status(api.StateHealthy, "", 0), ""},
		{status(api.StateHealthy, "", 0), "INFO"},
	} {
		log.Reset()
		l.observe(to, step.now)
		if (step.want == "") != (log.Len() == 0) || !strings.Contains(log.String(), step.want) {
			t.Errorf("%s, %d topics lost: logged %q, want %q",
				step.now.Sentence, step.now.LostTopics, log.String(), step.want)
		}
	}
}
