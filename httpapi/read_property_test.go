package httpapi_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/fsm/fsmpb"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

var (
	propertyTopics = []string{"t", "t2", "e#ephemeral"}
	// The empty network stands for a client without ?network=, whose address is in the range.
	propertyNetworks = []string{"", "outside"}
)

const recorderRange = "0.0.0.0/0" // This contains the client address of httptest.NewRequest, and loopback.

// Peer a applies each command. Peer b gets the same changes only through snapshots.
func TestCachedResponsesEqualFreshOnes(t *testing.T) {
	t.Parallel()
	const seeds, steps, snapshotInterval = 4, 500, 20
	effective := map[string]bool{}
	for seed := range uint64(seeds) {
		random, c := rand.New(rand.NewPCG(seed, 0)), newFakeCluster(t, "a", "b")
		a, b := c.peers[0], c.peers[1]
		c.setPaused(b, true)
		cachedA, cachedB := newHandler(a), newHandler(b)
		for step := range steps {
			origin := c.peers[random.IntN(2)].id
			var command registry.Command
			inView(t, a, func(v *store.View) { command = randomCommand(random, v, origin) })
			if results, index := c.propose(origin, command); results[0] == registry.ResultChanged {
				effective[commandKind(t, c.log[index-1].Data)] = true
			}
			when := fmt.Sprintf("seed %d, step %d", seed, step)
			compareWithFresh(t, a, cachedA, fmt.Sprintf("%s, after %#v", when, command))
			if step%snapshotInterval == 0 {
				installSnapshot(t, a, b)
				compareWithFresh(t, b, cachedB, when+", after a snapshot")
			}
		}
	}
	wantEveryKindOfCommand(t, effective)
}

// wantEveryKindOfCommand checks that the set has each kind of command that can change the registry.
func wantEveryKindOfCommand(t *testing.T, effective map[string]bool) {
	t.Helper()
	kinds := new(fsmpb.Command).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		if kind := string(kinds.Get(i).Name()); !effective[kind] && kind != "noop" && kind != "raise_format" {
			t.Errorf("no command of kind %s has changed the registry: extend randomCommand", kind)
		}
	}
}

func newHandler(n *fakeNode) http.Handler {
	cfg := httpapi.DefaultConfig()
	cfg.Cluster, cfg.Sessions = n, pings{}
	return httpapi.New(cfg).Handler()
}

func inView(t *testing.T, n *fakeNode, fn func(*store.View)) {
	t.Helper()
	if err := n.View(func(v *store.View) error { fn(v); return nil }); err != nil {
		t.Fatal(err)
	}
}

func installSnapshot(t *testing.T, from, to *fakeNode) {
	t.Helper()
	file, _, err := from.fsm.Save()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := to.fsm.Restore(file); err != nil {
		t.Fatal(err)
	}
}

// commandKind returns the protobuf name of the first command in a log entry.
func commandKind(t *testing.T, entry []byte) string {
	t.Helper()
	var batch fsmpb.Batch
	if err := proto.Unmarshal(entry, &batch); err != nil {
		t.Fatal(err)
	}
	command := batch.GetCommands()[0].ProtoReflect()
	return string(command.WhichOneof(command.Descriptor().Oneofs().ByName("kind")).Name())
}

// compareWithFresh compares each cached route with a new server, and each lookup also with plainLookup.
func compareWithFresh(t *testing.T, n *fakeNode, cached http.Handler, when string) {
	t.Helper()
	fresh := newHandler(n)
	compare := func(target string) *httptest.ResponseRecorder {
		got, want := httptest.NewRecorder(), httptest.NewRecorder()
		request := httptest.NewRequest(http.MethodGet, target, nil)
		cached.ServeHTTP(got, request)
		fresh.ServeHTTP(want, request)
		if got.Code != want.Code || got.Body.String() != want.Body.String() ||
			!reflect.DeepEqual(got.Header(), want.Header()) {
			t.Fatalf("%s: %s:\n got %v %s\nwant %v %s", when, target, got.Header(), got.Body, want.Header(), want.Body)
		}
		return got
	}
	for _, network := range propertyNetworks {
		for _, path := range []string{"/topics", "/nodes", "/v1/nsqds"} {
			compare(path + "?network=" + network)
		}
		for _, topic := range propertyTopics {
			got := compare("/lookup?" + url.Values{"topic": {topic}, "network": {network}}.Encode())
			want := plainLookup(t, n, topic, cmp.Or(network, recorderRange))
			if isUnknownNetwork := got.Code == http.StatusBadRequest; !isUnknownNetwork && got.Body.String() != want {
				t.Fatalf("%s: %s in network %q:\n got %s\nwant %s", when, topic, network, got.Body, want)
			}
		}
	}
}

// plainLookup builds the body of a lookup without the query and the encoder that the server uses.
func plainLookup(t *testing.T, n *fakeNode, name, network string) string {
	t.Helper()
	var response any = json.RawMessage(message("TOPIC_NOT_FOUND"))
	inView(t, n, func(v *store.View) {
		topic := registry.Topic{Channels: v.Channels(name), Producers: []registry.ProducerInfo{}}
		for l := range v.Listings(0, name) {
			if l.Hidden == 0 {
				topic.Producers = append(topic.Producers, v.Network(network).Seen(l.Info()))
			}
		}
		if v.ShowsTopic(name) {
			response = topic
		}
	})
	body, err := json.Marshal(response)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func pickOne[T any](random *rand.Rand, all ...T) T { return all[random.IntN(len(all))] }

// randomCommand favours the commands that fill the registry, so that the others have something to change.
func randomCommand(random *rand.Rand, v *store.View, origin registry.NodeID) registry.Command {
	index, term := v.Applied()
	topic, channel := pickOne(random, propertyTopics...), pickOne(random, "c", "d", "e#ephemeral")
	info := nsqd(pickOne(random, "n1", "n2", "n3"))
	info.RemoteAddress, info.TopologyZone = fmt.Sprint("10.0.0.1:", index), pickOne(random, "", "<\"é\u2028&")
	if random.IntN(2) == 0 { // A session that is opened then changes nothing that lookups show.
		if known, _, found := v.Producer(info.ID()); found {
			info = known
		}
	}
	if random.IntN(8) == 0 {
		info.Hostname = "replacement"
	}
	p, id := info.ID(), registry.SessionID{Node: origin, Epoch: 1, Seq: 1}
	register := registry.Register{Session: id, Producer: p, Topic: topic, Channel: pickOne(random, "", channel)}
	unregister := registry.Unregister(register)
	if held := v.Held(origin, p); len(held) > 0 {
		name := pickOne(random, held...)
		unregister.Topic, unregister.Channel = name.Topic, name.Channel
	}
	if duties := leaderCommands(random, v); len(duties) > 0 && random.IntN(6) == 0 {
		return pickOne(random, duties...)
	}
	_, sessions, _ := v.Producer(p)
	if len(sessions) > 1 && random.IntN(4) == 0 { // The holders of a topic matter only beside a silent session.
		return pickOne[registry.Command](random,
			registry.SuspendSession{Session: id, Producer: p}, registry.ResumeSession{Session: id, Producer: p})
	}
	if random.IntN(2) == 0 {
		return pickOne[registry.Command](random,
			registry.OpenSession{Session: id, Producer: info, StartTime: int64(1 + index/100)},
			register,
			registry.UnlessDeleted{Command: register, After: index},
			registry.RegisterAndRepair{Session: id, Producer: p, Topic: topic},
			pickOne[registry.Command](random, register, unregister),
		)
	}
	return pickOne[registry.Command](random,
		registry.CloseSession{Session: id, Producer: p},
		registry.EndOrphan{Session: id, Producer: p, Term: term, Lost: pickOne(random, false, true)},
		registry.SuspendSession{Session: id, Producer: p},
		registry.ResumeSession{Session: id, Producer: p},
		registry.Release(register),
		registry.CreateTopic{Topic: topic},
		registry.RelistTopic{Topic: topic},
		registry.UnlessChanged{Command: registry.DeleteTopic{Topic: topic}, After: index},
		registry.Asked{Command: registry.CreateChannel{Topic: topic, Channel: channel}, By: "10.0.0.2"},
		registry.RequireChannel{Topic: topic, Channel: channel},
		registry.UnlessCreated{Command: registry.DeleteChannel{Topic: topic, Channel: channel}, After: index},
		registry.DeletePendingChannel{Topic: topic, Channel: channel},
		registry.Tombstone{Topic: topic, Node: info.HTTPAddress()},
		registry.SetDrain{Producer: p, On: !v.Draining(p) && random.IntN(2) == 0},
		registry.SetAddress{
			NSQD: pickOne(random, p, registry.AllNSQDs), Network: pickOne(random, "outside", recorderRange),
			Host: pickOne(random, "", "*.example", "gateway"),
		},
		registry.Prune{Topic: topic, Channel: register.Channel, ListedAt: index},
		registry.Acknowledge{Topic: topic, ListedAt: index},
		registry.RecordMembers{Members: registry.Members{Leader: origin}, Term: term},
		registry.RecordEvent{Kind: registry.SnapshotRestored},
		registry.Noop{},
	)
}

// leaderCommands returns the commands that a leader derives from the state.
func leaderCommands(random *rand.Rand, v *store.View) (all []registry.Command) {
	for _, c := range v.Tombstones() {
		all = append(all, c)
	}
	for _, c := range v.Drains() {
		all = append(all, c)
	}
	for _, c := range v.UnconfirmedDeletions() {
		all = append(all, c)
	}
	for _, c := range v.UnconfirmedOptOuts() {
		all = append(all, c)
	}
	index, term := v.Applied()
	for _, l := range v.Leftovers() {
		all = append(all, registry.Forget{Topic: l.Topic, Producer: l.NSQD, ListedAt: index})
	}
	for _, task := range v.RepairTasks() {
		c := registry.AdvanceRepair{
			Topic: task.Topic, Producer: task.NSQD.ID(), Index: task.Version, Term: term, Movable: true,
			Hostname: task.NSQD.Hostname,
			Step:     registry.RepairList + registry.RepairStep(random.IntN(int(registry.RepairResume))),
		}
		if c.Step == registry.RepairMove {
			c.To = nsqd("n1").ID()
		}
		all = append(all, c)
	}
	return all
}
