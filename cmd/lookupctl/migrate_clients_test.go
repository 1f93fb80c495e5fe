package main

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/migrate"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// addConsumer connects a consumer of t/c at 10.0.0.1.
func (n *migratingNSQD) addConsumer() {
	channel := nsqstats.Channel{Name: "c", Clients: []nsqstats.Client{{RemoteAddress: "10.0.0.1:1"}}}
	topic := nsqstats.Topic{Name: "t", Channels: []nsqstats.Channel{channel}}
	n.responses[getNSQDStats] = nsqstats.Stats{Topics: []nsqstats.Topic{topic}}
}

// addLateNSQD makes the nsqlookupd list an nsqd that is not in the plan.
func (n *migratingNSQD) addLateNSQD() {
	late := registry.ProducerInfo{BroadcastAddress: "late", TCPPort: 4150, HTTPPort: 4151}
	nodes := []registry.Node{{ProducerInfo: n.info}, {ProducerInfo: late}}
	n.old.responses["GET /nodes"] = map[string][]registry.Node{"producers": nodes}
}

// lookupsOfConsumer returns the records of a peer that has served the consumer of addConsumer.
func lookupsOfConsumer(lastMS int64, sources ...api.ClientSource) api.Clients {
	id := api.ClientID{Kind: api.ClientConsumer, Address: "10.0.0.1", Topic: "t"}
	consumer := api.Client{ClientID: id, Result: api.ResultFound, LastMS: lastMS, Active: lastMS <= 180_000}
	return api.Clients{Clients: []api.Client{consumer}, Sources: sources}
}

// asTimePasses returns a handler for /v1/clients. Each request takes it a minute further.
func asTimePasses(records func(elapsedMS int64) api.Clients) http.HandlerFunc {
	var elapsedMS atomic.Int64
	return func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(records(elapsedMS.Add(60_000) - 55_000))
	}
}

func TestLastStepFailsUnlessItStrandsNobody(t *testing.T) {
	t.Parallel()
	const cutover, finish = "migrate cutover", "migrate rollback --finish"
	peerDown := api.ClientSource{Peer: "b", Coverage: api.CoverageNoResponse}
	peerStarted := func(elapsedMS int64) api.Clients {
		source := api.ClientSource{Peer: "a", Coverage: api.CoverageComplete, CoversMS: elapsedMS}
		return api.Clients{Sources: []api.ClientSource{source}}
	}
	for name, test := range map[string]struct {
		command           string
		idle, statsFail   bool // Without these, the nsqd has a consumer.
		clients           any  // clients is the response of /v1/clients, or a function for asTimePasses.
		refusal, waitsFor string
	}{
		"consumer has moved":          {command: cutover, clients: lookupsOfConsumer(0)},
		"it has, and a peer is down":  {command: cutover, clients: lookupsOfConsumer(0, peerDown)},
		"no consumer and no token":    {command: cutover, idle: true, clients: http.StatusForbidden},
		"consumer has not moved":      {command: cutover, clients: api.Clients{}, refusal: "t/c at 10.0.0.1"},
		"--force does not cover that": {command: cutover + " --force", clients: api.Clients{}, refusal: "t/c at"},
		"no token":                    {command: cutover, clients: http.StatusForbidden, refusal: "Cannot tell"},
		"no statistics":               {command: cutover, statsFail: true, clients: api.Clients{}, refusal: "unknown"},
		"its peer may be down": {
			command: cutover, clients: api.Clients{Sources: []api.ClientSource{peerDown}},
			refusal: "b does not respond",
		},

		"back: consumer moved long ago":  {command: finish, clients: lookupsOfConsumer(900_000)},
		"back: no consumer and no token": {command: finish, idle: true, clients: http.StatusForbidden},
		"back: no consumer, new peer":    {command: finish, idle: true, clients: peerStarted(0)},
		"back: new peer":                 {command: finish, clients: peerStarted, waitsFor: "for only 5s"},
		"back: consumer has just moved": {
			command: finish, waitsFor: "topic t at 10.0.0.1",
			clients: func(elapsedMS int64) api.Clients { return lookupsOfConsumer(elapsedMS) },
		},
		"back: consumer polls again": {
			command: finish, clients: lookupsOfConsumer(3000), waitsFor: "topic t at", refusal: "topic t at 10.0.0.1",
		},
		"back: consumer awaits its topic": {
			command: finish, idle: true, clients: lookupsOfConsumer(0), waitsFor: "topic t at", refusal: "topic t at",
		},
		"back: no token": {command: finish, clients: http.StatusForbidden, refusal: "Cannot tell"},
		"back: no token and no statistics": {
			command: finish, statsFail: true, clients: http.StatusForbidden, refusal: "Cannot tell",
		},
		"back: a peer is down": {
			command: finish, clients: api.Clients{Sources: []api.ClientSource{peerDown}}, refusal: "b does not respond",
		},
	} {
		for _, flag := range []string{"--dry-run", "--yes", "--ignore-clients"} {
			n := newMigratingNSQD(t, "new:4160", "old:4160")
			if test.statsFail {
				n.responses[getNSQDStats] = http.StatusBadGateway
			} else if !test.idle {
				n.addConsumer()
			}
			n.current.responses[clientsRequest] = test.clients
			if records, ok := test.clients.(func(int64) api.Clients); ok {
				n.current.responses[clientsRequest] = asTimePasses(records)
			}
			code, printed := n.call(t, "y", test.command+" "+flag)
			ignores := flag == "--ignore-clients"
			proceeds := test.refusal == "" || ignores
			beforePrompt, _, _ := strings.Cut(printed, "[y/N]")
			if (code == exitOK) != proceeds || (len(n.changes()) > 0) != (proceeds && flag != "--dry-run") ||
				!strings.Contains(beforePrompt, test.refusal) || !strings.Contains(beforePrompt, test.waitsFor) ||
				strings.Contains(printed, "Waiting") != (test.waitsFor != "" && !ignores) {
				t.Errorf("%s, %s: exit code %d after %v: %s", name, flag, code, n.changes(), printed)
			}
		}
	}
}

func TestRepeatedLastStepStrandsNobody(t *testing.T) {
	t.Parallel()
	for command, list := range map[string]string{"cutover": "new:4160", "rollback --finish": "old:4160"} {
		n := newMigratingNSQD(t, list)
		n.addConsumer()
		n.current.responses[clientsRequest] = http.StatusForbidden
		if code, printed := n.call(t, "", "migrate "+command); code != exitOK {
			t.Errorf("%s: exit code %d: %s", command, code, printed)
		}
	}
}

// slowUser agrees at a prompt, but only after something else has happened.
type slowUser struct{ meanwhile func() }

func (u slowUser) Read(p []byte) (int, error) {
	u.meanwhile()
	return copy(p, "y\n"), io.EOF
}

func TestLastStepChecksAgainAfterItsPrompt(t *testing.T) {
	t.Parallel()
	for want, test := range map[string]struct {
		command   string
		meanwhile func(*migratingNSQD)
		code      int
	}{
		"lacks 1 item":    {"cutover", func(n *migratingNSQD) { n.addOldTopic() }, exitFailed},
		"t/c at 10.0.0.1": {"cutover", (*migratingNSQD).addConsumer, exitFailed},
		"topic t at 10.0.0.1": {"rollback --finish", func(n *migratingNSQD) {
			n.current.responses[clientsRequest] = lookupsOfConsumer(0)
		}, exitFailed},
		"new ones (late:4151)": {"cutover --force", (*migratingNSQD).addLateNSQD, exitFailed},
		"(late:4151): run":     {"rollback --finish", (*migratingNSQD).addLateNSQD, exitFailed},
		"+ t / c": {"rollback --finish", func(n *migratingNSQD) {
			n.addOldTopic()
			n.current.responses["GET /v1/topics/t"] = api.TopicState{Channels: []string{"c"}}
			n.old.responses["POST /channel/create?channel=c&topic=t"] = "OK"
		}, exitOK},
	} {
		n := newMigratingNSQD(t, "new:4160", "old:4160")
		user := slowUser{func() {
			for _, p := range []*fakePeer{n.fakePeer, n.old, n.current} {
				p.mu.Lock()
				defer p.mu.Unlock()
			}
			test.meanwhile(n)
		}}
		synctest.Test(t, func(t *testing.T) {
			args := append(strings.Fields("migrate "+test.command), "--file", n.file)
			code, out, stderr := callWith(t, output.Streams{In: user, InTerminal: true}, nil, args...)
			if code != test.code || (len(n.changes()) > 0) != (code == exitOK) || !strings.Contains(out+stderr, want) {
				t.Errorf("exit code %d after %v, want %q: %s%s", code, n.changes(), want, out, stderr)
			}
		})
	}
}

func TestFailedSwitchDoesNotClaimThatAnNSQDIsUnchanged(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "new:4160", "old:4160")
	n.responses[putNSQDLookupds] = http.StatusBadGateway // The fake applies the list nevertheless.
	code, printed := n.call(t, "y", "migrate cutover")
	if code != exitFailed || !slices.Equal(n.lookupds(t), []string{"new:4160"}) ||
		!strings.Contains(printed, "the change is not confirmed for 1 of 1 programs") {
		t.Errorf("exit code %d with the list %v: %s", code, n.lookupds(t), printed)
	}
}

func TestPlanIsUnfinishedWhileNSQDsMayNeedTheNSQLookupds(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "old:4160")
	must(t, os.Remove(n.file))
	plan := "plan --from " + n.old.address
	for _, step := range []struct {
		command, answer string
		unfinished      bool
	}{
		{plan, "", true},
		{"add", "y", true},
		{"cutover --dry-run", "", true},
		{"cutover", "n", true},
		{"cutover", "y", false},
		{plan, "", false},
		{"add", "y", true},
		{"cutover", "y", false},
		{"rollback", "y", true},
		{"rollback --finish", "y", true},
	} {
		_, printed := n.call(t, step.answer, "migrate "+step.command)
		saved, err := migrate.Load(n.file)
		must(t, err)
		content, err := os.ReadFile(n.file)
		must(t, err)
		// Earlier releases refuse a file that has the key.
		if hasKey := strings.Contains(string(content), "unfinished"); hasKey != step.unfinished ||
			saved.Unfinished != step.unfinished {
			t.Fatalf("after %s, the plan is %s: %s", step.command, content, printed)
		}
	}
}
