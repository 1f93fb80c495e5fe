package main

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/diagnose"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

func TestMovedPauses(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{}) // It is the nsqd too.
	nsqd := registry.ProducerInfo{
		BroadcastAddress: "127.0.0.1", TCPPort: 1, HTTPPort: int(netip.MustParseAddrPort(p.address).Port()),
	}
	p.responses["GET /info"] = nsqd
	p.responses["GET /stats?format=json&include_mem=false&topic="] = nsqstats.Stats{
		Topics: []nsqstats.Topic{{Name: "a", Paused: true}, {Name: "b"}, {Name: "c", Paused: true}},
	}
	for _, topic := range []string{"a", "b", "c"} {
		p.responses["GET /v1/topics/"+topic] = api.TopicState{
			Hidden: []api.HiddenNSQD{{ID: nsqd.ID(), ProducerInfo: nsqd}},
		}
	}
	transport, err := client.NewTransport("")
	must(t, err)
	lookupd := &client.Client{Addresses: []string{p.address}, Transport: transport, Timeout: time.Minute}
	for name, c := range map[string]struct {
		change func(old, own *api.PauseGroup)
		level  api.Level
		what   string
	}{
		"stuck":      {func(_, _ *api.PauseGroup) {}, api.LevelCrit, "has topic a paused"},
		"away":       {func(old, _ *api.PauseGroup) { old.State = api.PauseAway }, api.LevelWarn, "has topic a paused"},
		"truncated":  {func(old, _ *api.PauseGroup) { old.Topics++ }, api.LevelCrit, "has 2 topics"},
		"read fails": {func(old, _ *api.PauseGroup) { old.First[0] = "x" }, api.LevelUnknown, "not checked"},
		"recent":     {change: func(old, _ *api.PauseGroup) { old.State = api.PauseRepairing }},
		"connected":  {change: func(old, _ *api.PauseGroup) { old.Connected = true }},
		"own repair": {change: func(_, own *api.PauseGroup) { own.First = []string{"a"} }},
	} {
		var status api.Status
		status.Pauses = []api.PauseGroup{
			{NSQD: "old:1", State: api.PauseStuck, Topics: 2, First: []string{"a", "b"}},
			{NSQD: nsqd.ID(), State: api.PauseRepairing, Connected: true},
		}
		c.change(&status.Pauses[0], &status.Pauses[1])
		got := diagnose.MovedPauses(t.Context(), lookupd, nsqapi.New(nil), status)
		if c.level == "" && len(got) == 0 {
			continue
		}
		if len(got) != 1 || got[0].Level != c.level || !strings.Contains(got[0].What, c.what) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
