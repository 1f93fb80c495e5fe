package migrate

import (
	"context"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/internal/api"
)

func served(address, topic string) api.Client {
	id := api.ClientID{Kind: api.ClientConsumer, Address: address, Topic: topic}
	return api.Client{ClientID: id, Result: api.ResultFound, Active: true}
}

func (d *deployment) unmovedConsumers(ctx context.Context) ([]Consumer, error) {
	s, err := d.Cutover(ctx)
	if err != nil {
		return nil, err
	}
	return d.UnmovedConsumers(ctx, s)
}

func TestUnmovedConsumersIncludeThoseOfNSQDsThatLookupdLacks(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.names, d.n1.consumers = backup.Names{"t": {"c"}}, []string{"10.0.0.1"}
		unmoved, err := d.unmovedConsumers(ctx)
		must(t, err)
		checkPrints(t, "consumers", unmoved, []Consumer{{Topic: "t", Channel: "c", Address: "10.0.0.1"}})
	})
}

func TestLookupFromBeforeARollbackDoesNotCountAsMoved(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.names, d.n1.consumers = backup.Names{"t": {"c"}}, []string{"10.0.0.1", "10.0.0.2"}
		movedBack, slow := served("10.0.0.1", "t"), served("10.0.0.2", "t")
		movedBack.LastMS = (11 * time.Minute).Milliseconds()
		slow.LastMS = (5 * time.Minute).Milliseconds() // That is the longest interval that go-nsq allows.
		d.clients = map[string]api.Clients{"": {Clients: []api.Client{movedBack, slow}}}
		unmoved, err := d.unmovedConsumers(ctx)
		must(t, err)
		checkPrints(t, "consumers", unmoved, []Consumer{{Topic: "t", Channel: "c", Address: "10.0.0.1"}})
	})
}

func TestUnmovedConsumersCoverEveryNSQDTopicAndChannel(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.names, d.n1.consumers = backup.Names{"t": {"c1", "c2"}, "u": {"c"}}, []string{"10.0.0.1"}
		d.n2.names, d.n2.consumers = backup.Names{"t": {"c1"}, "u": {"c"}}, []string{"10.0.0.2"}
		refused := served("10.0.0.2", "t") // Another program on that host is served.
		refused.Result, refused.Reason = api.ResultRefused, "token"
		d.clients = map[string]api.Clients{
			"":  {Truncated: true},
			"t": {Clients: []api.Client{served("10.0.0.2", "t"), refused}},
			"u": {Clients: []api.Client{served("10.0.0.1", "u")}},
		}
		unmoved, err := d.unmovedConsumers(ctx)
		must(t, err)
		checkPrints(t, "consumers", unmoved, []Consumer{
			{Topic: "t", Channel: "c1", Address: "10.0.0.1"},
			{Topic: "t", Channel: "c2", Address: "10.0.0.1"},
			{Topic: "u", Channel: "c", Address: "10.0.0.2"},
		})
		checkPrints(t, "warnings", d.warnings, "[]")
	})
}

func TestUnmovedConsumersWarnOfMissingEvidence(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.failOn("/stats")
		d.n2.names, d.n2.consumers = backup.Names{"t": {"c"}}, []string{"10.0.0.2"}
		d.clients = map[string]api.Clients{
			"":  {Truncated: true, Sources: []api.ClientSource{{Peer: "b", Coverage: api.CoverageNoResponse}}},
			"t": {Truncated: true, Sources: []api.ClientSource{{Peer: "a", Coverage: api.CoverageOverflow}}},
		}
		unmoved, err := d.unmovedConsumers(ctx)
		checkMentions(t, err, "consumers of nsqd 127.0.0.1:1 are unknown")
		checkPrints(t, "consumers", unmoved, []Consumer{{Topic: "t", Channel: "c", Address: "10.0.0.2"}})
		checkMentions(t, d.warnings, "b does not respond", "a has seen more clients", "topic t has more consumers")
	})
}

func TestFailedRequestDoesNotMeanThatAllConsumersHaveMoved(t *testing.T) {
	t.Parallel()
	faults := map[string]fault{
		"the list of nsqds fails":           func(d *deployment) { d.cluster.failOn(api.PathNSQDs) },
		"the list of clients fails":         func(d *deployment) { d.cluster.failOn(api.PathClients) },
		"the list of the first topic fails": func(d *deployment) { d.cluster.failOn("topic=t") },
	}
	checkFailsWith(t, faults, func(ctx context.Context, d *deployment) error {
		d.n1.names, d.n1.consumers = backup.Names{"t": {"c"}, "u": {"c"}}, []string{"10.0.0.1"}
		d.clients = map[string]api.Clients{"": {Truncated: true}}
		_, err := d.unmovedConsumers(ctx)
		return err
	})
}

func TestRemainingClientsComeWithEveryDoubt(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		consumer, moved := served("10.0.0.1", "t"), served("10.0.0.2", "t")
		moved.Active = false
		publisher := api.Client{ClientID: api.ClientID{Kind: api.ClientHTTP}, Active: true}
		refusedNSQD := api.Client{ClientID: api.ClientID{Kind: api.ClientNSQD}, Active: true}
		d.clients = map[string]api.Clients{"": {
			Clients: []api.Client{moved, consumer, refusedNSQD, publisher}, Truncated: true,
			Sources: []api.ClientSource{
				{Peer: "a", Coverage: api.CoverageComplete, CoversMS: time.Hour.Milliseconds()},
				{Peer: "b", Coverage: api.CoverageNoResponse},
				{Peer: "c", Coverage: api.CoverageComplete, CoversMS: 77_000}, // go-nsq may poll only every 78 s.
			},
		}}
		remaining := d.RemainingClients(ctx, &Switch{})
		checkPrints(t, "clients", remaining.Clients, []api.Client{consumer, publisher})
		checkPrints(t, "number of doubts", len(remaining.Doubts), 3)
		checkMentions(t, remaining.Doubts, "b does not respond", "c has recorded its clients for only",
			"more clients than")

		d.cluster.failOn(api.PathClients)
		if len(d.RemainingClients(ctx, &Switch{}).Doubts) == 0 {
			t.Error("a failed request leaves no doubt")
		}
	})
}
