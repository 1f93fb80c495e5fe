package cluster

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

func TestStateLogSkipsTransientStates(t *testing.T) {
	status := func(state State, down string, lost int) Status {
		s := Status{State: state, Sentence: string(state) + " " + down, LostTopics: lost, Peers: []PeerStatus{{Name: "a", Health: HealthOK}}}
		if down != "" {
			s.Peers = append(s.Peers, PeerStatus{Name: down, Health: HealthDown})
		}
		return s
	}
	var log bytes.Buffer
	to := slog.New(slog.NewTextHandler(&log, nil))
	var l stateLog
	for _, step := range []struct {
		now  Status
		want string // part of the line, "" for none
	}{
		{status(StateStarting, "", 0), ""},
		{status(StateHealthy, "", 0), ""},
		{status(StateHealthy, "", 0), "INFO"},
		{status(StateHealthy, "", 0), ""},
		{status(StateNoQuorum, "", 0), ""}, // an election
		{status(StateHealthy, "", 0), ""},
		{status(StateHealthy, "", 0), ""},
		{status(StateDegraded, "b", 0), ""},
		{status(StateDegraded, "b", 0), "WARN"},
		{status(StateDegraded, "c", 0), ""},
		{status(StateDegraded, "c", 0), `degraded c`},
		{status(StateNoQuorum, "c", 0), ""},
		{status(StateNoQuorum, "c", 0), "ERROR"},
		{status(StateHealthy, "", 2), ""},
		{status(StateHealthy, "", 3), "WARN"},
		{status(StateHealthy, "", 9), ""},
		{status(StateHealthy, "", 0), ""},
		{status(StateHealthy, "", 0), "INFO"},
	} {
		log.Reset()
		l.observe(to, step.now)
		if (step.want == "") != (log.Len() == 0) || !strings.Contains(log.String(), step.want) {
			t.Errorf("%s, %d topics lost: logged %q, want %q", step.now.Sentence, step.now.LostTopics, log.String(), step.want)
		}
	}
}
