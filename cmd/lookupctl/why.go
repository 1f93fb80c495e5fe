package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/internal/nearest"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

func newWhy(e *env) *cobra.Command {
	cmd := e.view("why TOPIC [CHANNEL]", "Find out why consumers of a topic get no messages", why)
	cmd.Long = cmd.Short + `.
It asks lookupd who has the topic, and each nsqd, from this host, for its messages and consumers.`
	return cmd
}

func why(ctx context.Context, e *env, args []string) error {
	facts, err := topicFacts(ctx, e, nameOf(args))
	if err != nil {
		return err
	}
	diagnosis := health.Why(facts)
	t := output.NewTable("NSQD", "LOOKUPS", "UNREAD", "CONSUMERS", "PROBLEM")
	for _, n := range diagnosis.NSQDs {
		if n.Measured {
			t.Add(n.ID, n.Lookups, n.Unread, n.Consumers, "")
		} else {
			t.Add(n.ID, n.Lookups, "?", "?", n.Error)
		}
	}
	err = e.out.Table(diagnosis, t)
	e.out.Captionf("%s", diagnosis.Verdict)
	return err
}

// topicFacts collects the evidence about a topic from lookupd and from the topic's nsqds.
func topicFacts(ctx context.Context, e *env, name registry.Name) (f health.TopicFacts, _ error) {
	topic, r, err := e.lookupd.Topic(ctx, name.Topic)
	switch {
	case r.Status == http.StatusNotFound:
		err = fmt.Errorf("topic %q does not exist: no nsqd has registered it, and nobody created it", name.Topic)
		topics, _, _ := e.lookupd.Topics(ctx)
		if near := nearest.Of(name.Topic, topics, maxTypos); near != "" {
			err = fmt.Errorf("%w; did you mean %s?", err, near)
		}
		return f, err
	case err != nil:
		return f, err
	case topic.Hidden == nil: // An old peer does not list drained and silent nsqds.
		return f, client.TooOld(r.Peer, "this diagnosis")
	}
	f = health.TopicFacts{Name: name, Topic: topic}
	resolver := e.lookupd.Resolver(ctx)
	f.NSQDs, _ = nsqapi.Map(health.TopicNSQDs(topic), func(n health.TopicNSQD) (health.TopicNSQD, error) {
		n.Stats, n.Err = e.nsq.Stats(ctx, resolver.Resolve(n.ProducerInfo), name.Topic)
		return n, nil
	})
	history, _, err := client.Get[api.History](ctx, e.lookupd, api.PathHistory, "since", "1h")
	if f.History, f.Now = history.Changes, time.Now(); err == nil {
		f.Cluster, err = e.lookupd.NSQDs(ctx)
	}
	return f, err
}
