package httpapi_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/registry"
)

// This file checks what each route says about the nsqd "n" and its topic "t", which has the channel "c".

// mark says how a list shows the nsqd. A flagged nsqd is listed as tombstoned or drained.
type mark string

const no, yes, flagged mark = "no", "yes", "flagged"

// listing is what /lookup, /nodes and /debug say about the nsqd in the topic, and /v1/nsqds about the nsqd itself.
type listing struct{ lookup, nodes, debug, nsqds mark }

// hidingCase is a situation, and what users must see in it.
type hidingCase struct {
	repair   bool               // The nsqd registers the topic with a request for repair.
	commands []registry.Command // These follow the registration.
	deleted  bool               // The topic is deleted last. A restarted peer has that only in its log.
	local    *fallback.NSQD     // local is nil if the nsqd uses another peer.

	state, absence registry.NSQDState // These are the states in /v1/topics/t.
	// stored is for current and stale reads. The others are for fallback responses, before and after the outage has
	// lasted as long as a tombstone.
	stored, fallback, expired listing
}

func hidingCases() map[string]hidingCase {
	type commands = []registry.Command
	n := nsqd("n")
	var (
		tombstone = registry.Tombstone{Topic: "t", Node: n.HTTPAddress()}
		drain     = registry.SetDrain{Producer: n.ID(), On: true}
		finish    = registry.FinishDrain{Producer: n.ID(), SetAt: hidingIndex}
		suspend   = registry.SuspendSession{Session: hidingSession, Producer: n.ID()}

		connected   = &fallback.NSQD{Info: n, Complete: true, Topics: map[string][]string{"t": nil}}
		registering = &fallback.NSQD{Info: n}
		withdrawn   = &fallback.NSQD{Info: n, Complete: true}
		gone        = &fallback.NSQD{Gone: true, Complete: true}

		found      = listing{yes, yes, yes, yes}
		tombstoned = listing{no, flagged, flagged, yes}
		drained    = listing{no, flagged, yes, flagged}
		both       = listing{no, flagged, flagged, flagged}
		silent     = listing{no, no, yes, no}
		silentTomb = listing{no, no, flagged, no}
		repairing  = listing{no, yes, yes, yes} // nsqadmin must not show a tombstone that nobody has set.
		noTopic    = listing{no, no, no, yes}
	)
	return map[string]hidingCase{
		"in use":   {state: "found", stored: found, fallback: found, expired: found},
		"draining": {commands: commands{drain}, state: "found", stored: found, fallback: found, expired: found},
		"in use, connected": {
			local: connected, state: "found", stored: found, fallback: found, expired: found,
		},
		"withdrawn during the outage": {
			local: withdrawn, state: "found", stored: found, fallback: noTopic, expired: noTopic,
		},
		"gone during the outage": {
			local: gone, state: "found",
			stored: found, fallback: listing{no, no, no, no}, expired: listing{no, no, no, no},
		},
		"tombstoned": {
			commands: commands{tombstone}, state: "tombstoned", absence: "tombstoned",
			stored: tombstoned, fallback: tombstoned, expired: found,
		},
		"tombstoned, connected": {
			commands: commands{tombstone}, local: connected, state: "tombstoned", absence: "tombstoned",
			stored: tombstoned, fallback: tombstoned, expired: found,
		},
		"tombstoned, registering": {
			commands: commands{tombstone}, local: registering, state: "tombstoned", absence: "tombstoned",
			stored: tombstoned, fallback: tombstoned, expired: found,
		},
		"drained": {
			commands: commands{drain, finish}, state: "drained", absence: "drained",
			stored: drained, fallback: drained, expired: drained,
		},
		"drained, connected": {
			commands: commands{drain, finish}, local: connected, state: "drained", absence: "drained",
			stored: drained, fallback: drained, expired: drained,
		},
		"drained and tombstoned": {
			commands: commands{drain, finish, tombstone}, state: "tombstoned", absence: "drained",
			stored: both, fallback: both, expired: drained,
		},
		"silent": {
			commands: commands{suspend}, state: "silent", absence: "silent",
			stored: silent, fallback: silent, expired: silent,
		},
		"silent, connected": {
			commands: commands{suspend}, local: connected, state: "silent", absence: "silent",
			stored: silent, fallback: found, expired: found,
		},
		"silent and tombstoned": {
			commands: commands{suspend, tombstone}, state: "tombstoned", absence: "tombstoned",
			stored: silentTomb, fallback: silentTomb, expired: silent,
		},
		"silent and tombstoned, connected": {
			commands: commands{suspend, tombstone}, local: connected, state: "tombstoned", absence: "tombstoned",
			stored: silentTomb, fallback: tombstoned, expired: found,
		},
		// A repair is no incident. Only a leader can end it, so it hides no nsqd during an outage.
		"repairing": {repair: true, state: "repairing", stored: repairing, fallback: found, expired: found},
		"repairing, connected": {
			repair: true, local: connected, state: "repairing", stored: repairing, fallback: found, expired: found,
		},
		"repairing and tombstoned": {
			repair: true, commands: commands{tombstone}, state: "tombstoned", absence: "tombstoned",
			stored: tombstoned, fallback: tombstoned, expired: found,
		},
		"repairing and silent": {
			repair: true, commands: commands{suspend}, state: "silent", absence: "silent",
			stored: silent, fallback: silent, expired: silent,
		},
		"deleted": {deleted: true, stored: noTopic, fallback: noTopic, expired: noTopic},
		"deleted, registering": {
			deleted: true, local: registering, stored: noTopic, fallback: noTopic, expired: noTopic,
		},
		"deleted, connected": {deleted: true, local: connected, stored: noTopic, fallback: found, expired: found},
		"deleted after a tombstone, connected": {
			commands: commands{tombstone}, deleted: true, local: connected,
			stored: noTopic, fallback: found, expired: found,
		},
		"deleted and drained, connected": {
			commands: commands{drain, finish}, deleted: true, local: connected,
			stored: listing{no, no, no, flagged}, fallback: drained, expired: drained,
		},
	}
}

// hidingMode is a way to read.
type hidingMode struct {
	query     string
	outage    time.Duration
	restarted bool
}

func TestRoutesAgreeOnHiddenNSQDs(t *testing.T) {
	t.Parallel()
	const short, long = time.Second, 2 * hidingTombstoneLifetime
	modes := map[string]hidingMode{
		"current":                     {},
		"stale":                       {query: "consistency=stale", outage: long},
		"fallback":                    {outage: short},
		"fallback after a long time":  {outage: long},
		"restarted":                   {outage: short, restarted: true},
		"restarted after a long time": {outage: long, restarted: true},
	}
	for name, tt := range hidingCases() {
		for modeName, mode := range modes {
			t.Run(name+"/"+modeName, func(t *testing.T) {
				t.Parallel()
				want := tt.stored
				if mode.query == "" && mode.outage == short {
					want = tt.fallback
				} else if mode.query == "" && mode.outage == long {
					want = tt.expired
				}
				memnet.Run(t, func(t *testing.T, network *memnet.Network) {
					s := hidingScene{t, serveHidingCase(t, network, tt, mode), mode}
					s.checkLists(want)
					s.checkNames(tt.deleted, want)
					s.checkStoredRoutes(tt)
				})
			})
		}
	}
}

const (
	hidingIndex             = 2 // hidingIndex is the log index of hidingCase.commands.
	hidingTombstoneLifetime = time.Minute
)

var hidingSession = registry.SessionID{Node: "a-00000000", Epoch: 1, Seq: 1}

func serveHidingCase(t *testing.T, network *memnet.Network, tt hidingCase, mode hidingMode) *peer {
	t.Helper()
	c, n := newFakeCluster(t, "a"), nsqd("n")
	node := restartable{fakeNode: c.peers[0], unapplied: map[registry.Name]bool{}}
	node.producer(2, nsqd("other"), [2]string{"u"}) // A restarted peer serves no empty list.
	var register registry.Command = registry.Register{Session: hidingSession, Producer: n.ID(), Topic: "t"}
	if tt.repair {
		register = registry.RegisterAndRepair{Session: hidingSession, Producer: n.ID(), Topic: "t"}
	}
	commands := append([]registry.Command{
		registry.CreateChannel{Topic: "t", Channel: "c"},
		registry.OpenSession{Session: hidingSession, Producer: n},
		register,
	}, tt.commands...)
	if tt.deleted && mode.restarted {
		node.unapplied[registry.Name{Topic: "t"}] = true
	} else if tt.deleted {
		commands = append(commands, registry.DeleteTopic{Topic: "t"})
	}
	results, _ := c.propose(node.id, commands...)
	if i := slices.IndexFunc(results, func(r registry.Result) bool { return r != registry.ResultChanged }); i >= 0 {
		t.Fatalf("%+v has the result %d", commands[i], results[i])
	}
	if node.notReady.Store(mode.restarted); mode.outage > 0 {
		node.loseQuorum(mode.outage)
	}
	return serve(t, node.fakeNode, on(network), func(cfg *httpapi.Config) {
		cfg.Cluster, cfg.Local = node, oneConnection{tt.local}
		cfg.OnNoQuorumStale, cfg.TombstoneLifetime = true, hidingTombstoneLifetime
	})
}

// restartable is a fakeNode whose log can hold deletions that its state lacks.
type restartable struct {
	*fakeNode
	unapplied map[registry.Name]bool
}

func (r restartable) UnappliedDeletions() map[registry.Name]bool { return r.unapplied }

// oneConnection is a fallback.Source that knows the nsqd "n" first-hand, unless NSQD is nil.
type oneConnection struct{ *fallback.NSQD }

func (c oneConnection) All() map[registry.ProducerID]fallback.NSQD {
	if c.NSQD == nil {
		return nil
	}
	return map[registry.ProducerID]fallback.NSQD{nsqd("n").ID(): *c.NSQD}
}

func (c oneConnection) Topic(topic string, also []registry.ProducerID) (nsqds []fallback.TopicNSQD) {
	all := c.All()
	for _, id := range []registry.ProducerID{nsqd("n").ID(), nsqd("other").ID()} {
		n := all[id]
		if _, declared := n.Topics[topic]; declared || slices.Contains(also, id) {
			nsqds = append(nsqds, fallback.TopicNSQD{ID: id, Info: n.Info, Complete: n.Complete, Declared: declared})
		}
	}
	return nsqds
}

func (oneConnection) WaitingChannels(string) []string { return nil }

// hidingScene is a peer in one case and mode.
type hidingScene struct {
	*testing.T
	peer *peer
	mode hidingMode
}

// get checks the status of a route and decodes a successful response. The path must end in ? or &.
func (s hidingScene) get(path string, status int, into any) {
	s.Helper()
	a := s.peer.do("GET " + path + s.mode.query)
	if a.status != status {
		s.Errorf("%s has the status %d, want %d: %s", path, a.status, status, a.body)
	}
	if a.status != http.StatusOK {
		return
	}
	if stale := a.header.Get(api.HeaderStale) != ""; stale != (s.mode.outage > 0) {
		s.Errorf("%s is marked as stale: %v", path, stale)
	}
	if err := json.Unmarshal([]byte(a.body), into); err != nil {
		s.Fatal(err)
	}
}

// status returns the usual status, or 503 for an empty result of a restarted peer.
func (s hidingScene) status(usual int, empty bool) int {
	if empty && s.mode.restarted {
		return http.StatusServiceUnavailable
	}
	return usual
}

func markOf(listed, isFlagged bool) mark {
	switch {
	case !listed:
		return no
	case isFlagged:
		return flagged
	}
	return yes
}

func (s hidingScene) checkLists(want listing) {
	var topic registry.Topic
	var nodes struct{ Producers []registry.Node }
	var debug map[string][]struct{ Tombstoned bool }
	var nsqds api.NSQDs
	s.get("/lookup?topic=t&wait=1s&", s.status(http.StatusOK, want.lookup == no), &topic)
	s.get("/nodes?", http.StatusOK, &nodes)
	s.get("/debug?", http.StatusOK, &debug)
	s.get("/v1/nsqds?", http.StatusOK, &nsqds)

	got := listing{markOf(slices.Contains(topic.Producers, nsqd("n")), false), no, no, no}
	for _, n := range nodes.Producers {
		if i := slices.Index(n.Topics, "t"); i >= 0 {
			got.nodes = markOf(n.ProducerInfo == nsqd("n"), n.Tombstones[i])
		}
	}
	for _, n := range debug["topic:t:"] {
		got.debug = markOf(true, n.Tombstoned)
	}
	for _, n := range nsqds.NSQDs {
		if n.ProducerInfo == nsqd("n") {
			got.nsqds = markOf(true, n.Drained)
		}
	}
	if got != want {
		s.Errorf("\n got %+v\nwant %+v", got, want)
	}
}

// checkNames checks that only a deletion hides the topic and its channel. A connected nsqd brings back the topic alone.
func (s hidingScene) checkNames(deleted bool, want listing) {
	exists, status := !deleted || want.debug != no, http.StatusNotFound
	if exists {
		status = http.StatusOK
	}
	var topic registry.Topic
	var names struct{ Topics, Channels []string }
	s.get("/lookup?topic=t&", s.status(status, want.lookup == no), &topic)
	s.get("/topics?", http.StatusOK, &names)
	s.get("/channels?topic=t&", s.status(http.StatusOK, deleted), &names)
	if slices.Contains(topic.Producers, nsqd("n")) != (want.lookup == yes) {
		s.Errorf("/lookup returns %v", topic.Producers)
	}
	if slices.Contains(names.Topics, "t") != exists || slices.Contains(names.Channels, "c") == deleted {
		s.Errorf("/topics and /channels return %+v", names)
	}
}

// checkStoredRoutes checks the routes that have no fallback response, and so describe the peer's last state.
func (s hidingScene) checkStoredRoutes(tt hidingCase) {
	var topic api.TopicState
	var page api.TopicsPage
	var producers api.ProducersPage
	var targets []api.Target
	ok, status := s.status(http.StatusOK, true), http.StatusOK
	if tt.deleted {
		status = http.StatusNotFound
	}
	s.get("/v1/topics/t?", s.status(status, true), &topic)
	s.get("/v1/topics?prefix=t&", ok, &page)
	s.get("/v1/producers?prefix=n&", ok, &producers)
	s.get(api.PathTargets+"?", ok, &targets)
	if s.mode.restarted {
		return
	}

	type summary struct {
		state, absence, listedAbsence registry.NSQDState
		producer, counted, target     mark
		registered, announced         bool
	}
	got := summary{producer: no, counted: no, target: markOf(len(targets) == 2, false)}
	got.registered = len(producers.Producers) == 1
	for _, p := range topic.Producers {
		got.state, got.producer = registry.IsFound, markOf(true, p.Tombstoned)
	}
	for _, h := range topic.Hidden {
		got.state = h.State
	}
	if topic.Absence != nil {
		got.absence = topic.Absence.State
	}
	for _, counts := range page.Topics {
		if got.counted = markOf(counts.Producers+counts.Tombstoned > 0, counts.Producers == 0); counts.Absence != nil {
			got.listedAbsence = counts.Absence.State
		}
	}
	events, _, _ := s.peer.Feed().Since(hidingIndex - 1) // /v1/events and long polls follow this feed.
	for _, e := range events {
		if e.Kind == registry.ProducerAdded || e.Kind == registry.ProducerRemoved || e.Kind == registry.TopicDeleted {
			got.announced = e.Kind == registry.ProducerAdded
		}
	}
	inTopic := markOf(tt.state == "found" || tt.state == "tombstoned", tt.state == "tombstoned")
	want := summary{
		state: tt.state, absence: tt.absence, listedAbsence: tt.absence,
		producer: inTopic, counted: inTopic, target: markOf(tt.stored.nsqds != no, false),
		registered: true, announced: tt.stored.lookup == yes,
	}
	if tt.state == registry.IsRepairing { // A released lookupctl refuses to tombstone an nsqd that is not a producer.
		want.producer = yes
	}
	if got != want {
		s.Errorf("\n got %+v\nwant %+v", got, want)
	}
}
