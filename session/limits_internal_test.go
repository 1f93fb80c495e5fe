package session

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestLimitsAreSharesOfTheRegistrations(t *testing.T) {
	for registrations, want := range map[int]Limits{
		DefaultRegistrations: {50_000, 500_000, 50_000, 200_000, 10_000, 2_000_000},
		0:                    {25, 250, 25, 100, 5, 1000},
	} {
		if got := LimitsFor(registrations); got != want {
			t.Errorf("LimitsFor(%d) = %+v, want %+v", registrations, got, want)
		}
	}
}

// A Room allows a name exactly if a registry with that name and all earlier ones stays within the limits.
func TestRoomAgreesWithARecount(t *testing.T) {
	withRig(t, func(r *rig) {
		r.operate("a/0 a/1 c/0")
		random := rand.New(rand.NewPCG(1, 2))
		r.look(func(v *store.View) {
			for range 200 {
				l := Limits{Topics: 1 + random.IntN(4), Channels: 1 + random.IntN(6), InAll: 2 + random.IntN(10)}
				room, created := l.Room(v), 0
				channels := map[string][]string{"a": {"0", "1"}, "c": {"0"}}
				for _, topic := range []string{"a", "b", "c", "d"} {
					for _, channel := range []string{"", "0", "1", "2", "3", "4"}[random.IntN(2) : 2+random.IntN(5)] {
						own, want := channels[topic]
						if !want && len(channels) < l.Topics {
							channels[topic], want, created = nil, true, created+1
						}
						if want && channel != "" && !slices.Contains(own, channel) {
							inAll := len(slices.Concat(slices.Collect(maps.Values(channels))...))
							if want = len(own) < l.Channels && inAll < l.InAll; want {
								channels[topic], created = append(own, channel), created+1
							}
						}
						if got := room.Allow(topic, channel); got != want || room.Created != created {
							r.Fatalf("%+v: %s/%s is allowed: %v, with %d created; want %v and %d",
								l, topic, channel, got, room.Created, want, created)
						}
					}
				}
			}
		})
	})
}

func TestRoomCountsTheRegistrationsOfOneBatch(t *testing.T) {
	withRig(t, func(r *rig) {
		r.hold("t")
		r.look(func(v *store.View) {
			room := Limits{Topics: 10, InAll: 3}.Room(v)
			for i, want := range []bool{true, true, false} {
				r.want(fmt.Sprint("name ", i), room.register(nameOf(fmt.Sprint("t", i))), want)
			}
		})
	})
}

// The connection has 2 names, its address 4, and the peer 6.
func TestQuotaAllowsExactlyItsLimits(t *testing.T) {
	type request struct{ names, ofConnection, fromAddress, inAll int }
	each(t, map[request]bool{
		{2, 4, 6, 4}: true, {0, 1, 1, 1}: true, {2, 3, 6, 4}: false, {2, 4, 5, 4}: false, {3, 5, 7, 4}: false,
	}, func(r *rig, in request, want bool) {
		elsewhere := theNSQD
		elsewhere.RemoteAddress = "10.0.0.2:1"
		r.declare(r.c, "t/c")
		all := []*Connection{r.c, r.connect(theNSQD, "t/c"), r.connect(elsewhere, "t/c")}
		q := &r.m.quota
		q.limits = Limits{Registrations: in.ofConnection, FromAddress: in.fromAddress, InAll: in.inAll}
		if r.want("allowed", q.take(r.c, in.names), want); want {
			q.release(r.c, in.names)
		}
		for _, c := range all {
			c.Close()
		}
		r.want("left over", fmt.Sprint(q.total, len(q.byAddress), len(r.m.byTopic)), "0 0 0")
	})
}

func TestPendingNamesAreDurableAndBounded(t *testing.T) {
	withRig(t, func(r *rig) {
		p := &r.m.pending
		p.capacity = 3
		for i, name := range []string{"t", "t/c#", "t/c", "t/c", "u", "u/c", "t"} {
			p.add(nameOf(name), pendingName{after: uint64(i)})
		}
		for name, want := range map[string]string{
			"t": "6 true", "t/c": "3 true", "u": "4 true", "t/c#": "0 false", "u/c": "0 false",
		} {
			r.want(name, fmt.Sprint(p.uncommitted(nameOf(name))), want)
		}

		p.settle(nameOf("t"), 5, 10) // A later REGISTER has arrived.
		p.settle(nameOf("t/c"), 3, 10)
		p.settle(nameOf("u"), 5, 11)
		r.want("settled", fmt.Sprint(p.uncommitted(nameOf("u"))), "4 false")
		for _, step := range [][3]int{{9, 3, 2}, {10, 2, 2}, {11, 1, 1}} { // These are the index, names and topics.
			p.removeApplied(uint64(step[0]))
			r.want("left", [3]int{step[0], p.size, len(p.topics)}, step)
		}
		p.settle(nameOf("unknown"), 5, 12)
		r.want("after an unknown name", p.size, 1)
	})
}

func TestPendingNameBelongsToItsLatestRegister(t *testing.T) {
	each(t, map[uint64]registry.ProducerID{4: "first", 5: theNSQD.ID(), 6: theNSQD.ID()},
		func(r *rig, index uint64, want registry.ProducerID) {
			r.m.pending.add(nameOf("t"), pendingName{after: 5, producer: "first"})
			r.c.addPendingLocked(nameOf("t"), index)
			r.want("nsqd", r.m.pending.topics["t"][""].producer, want)
		})
}

// The topics a and b and the channel b/c are pending, and no connection declares them.
func TestWhichAbandonedNamesAreCreated(t *testing.T) {
	type result struct {
		commands string
		retried  int
	}
	const all, withoutA = "create a, create b, create b/c", "create b, create b/c"
	each(t, map[string]outcome[result]{
		"all":             {asIs, result{all, 0}},
		"one exists":      {func(r *rig) { r.operate("a") }, result{withoutA, 0}},
		"one was deleted": {func(r *rig) { r.operate("-a") }, result{withoutA, 0}},
		"one is settled":  {func(r *rig) { r.m.pending.settle(nameOf("a"), 1, 2) }, result{withoutA, 0}},
		"one is declared": {func(r *rig) { r.declare(r.c, "b") }, result{"create a, create b/c", 0}},
		"one is about to be proposed": {
			func(r *rig) { r.queue("b/c", change{kind: transient}) }, result{"create a, create b", 0},
		},
		"the session is gone": {func(r *rig) { clear(r.m.sessions) }, result{all, 0}},
		"too many topics":     {func(r *rig) { r.limit(func(l *Limits) { l.Topics = 1 }) }, result{"create a", 0}},
		"too many new names":  {func(r *rig) { r.limit(func(l *Limits) { l.NewNames = 1 }) }, result{"create a", 0}},
		"no quorum":           {func(r *rig) { r.serving = false }, result{"", 3}},
		"low disk space":      {func(r *rig) { r.diskLow = true }, result{"", 3}},
		"the proposal fails":  {func(r *rig) { r.failure = ErrStopped }, result{all, 3}},
	}, func(r *rig, _ string, tt outcome[result]) {
		r.serving = true
		r.hold()
		r.c.addPendingLocked(nameOf("a"), 1)
		r.c.addPendingLocked(nameOf("b/c"), 1)
		tt.change(r)
		r.m.createAbandoned(r.Context())
		r.want("result", result{commandsText(r.proposed), len(r.m.abandoned())}, tt.want)
	})
}

func TestAbandonedNamesAreSampled(t *testing.T) {
	withRig(t, func(r *rig) {
		for i := range 1100 { // Half of the channels of each topic are settled.
			r.m.pending.add(nameOf(fmt.Sprint("t", i/10, "/c", i)), pendingName{settledAt: uint64(i % 2)})
		}
		r.want("abandoned among 1000", len(r.m.abandoned()), 500)
	})
}

func TestRequestsForChannelsAreAwaitedForTenSecondsAndBounded(t *testing.T) {
	withRig(t, func(r *rig) {
		r.want("response", r.register("t"), ErrUnavailable)
		r.sleep(10_000 * ms)
		r.want("after 10 s", len(r.m.WithoutChannels()), 0)
		r.sleep(1)
		for i := range 10_000 {
			r.m.ChannelsAsked(fmt.Sprint("u", i), netip.Addr{})
		}
		r.want("later", len(r.m.WithoutChannels()), 1)
		r.m.ChannelsAsked("u", netip.Addr{})
		r.want("once requests are forgotten", len(r.m.WithoutChannels()), 0)
	})
}
