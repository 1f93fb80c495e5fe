package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

func newLookup(e *env, use string) *cobra.Command {
	var network string
	run := func(ctx context.Context, e *env, args []string) error {
		topic, r, err := e.nameReader().Lookup(ctx, args[0], network)
		if err != nil {
			return err
		}
		channels := text.Plural(len(topic.Channels), "channel")
		if len(topic.Channels) > 0 {
			channels += ": " + strings.Join(topic.Channels, " ")
		}
		e.out.Captionf("%s: %s, %s", args[0], text.Plural(len(topic.Producers), "nsqd"), channels)
		t := output.NewTable("NSQD", "HTTP PORT", "HOST NAME", "VERSION")
		t.SortByName = true
		for _, p := range topic.Producers {
			t.Add(p.ID(), p.HTTPPort, p.Hostname, p.Version)
		}
		return e.out.Table(r.Body, t)
	}
	cmd := e.view(use, "Show a topic's nsqds and channels, as consumers get them", run)
	cmd.Flags().StringVar(&network, "network", "", "show the addresses that consumers in this network get")
	return cmd
}

func newChannels(e *env, use string) *cobra.Command {
	return e.view(use, "List the channels of a topic", listChannels)
}

func listChannels(ctx context.Context, e *env, args []string) error {
	channels, r, err := e.nameReader().Channels(ctx, args[0])
	if err != nil {
		return err
	}
	if len(channels) == 0 {
		e.out.Notef("There is no such topic, or it has no channel.")
	}
	return e.out.Table(r.Body, nameTable("CHANNEL", channels))
}

func nameTable(title string, names []string) *output.Table {
	t := output.NewTable(title)
	for _, name := range names {
		t.Add(name)
	}
	return t
}

func newTopics(e *env, use string) *cobra.Command {
	var state, without string
	cmd := e.view(use, "List the topics", func(ctx context.Context, e *env, _ []string) error {
		withCounts := e.out.Format == output.Wide || e.out.Format == output.Plain && e.out.OutTerminal
		if state == "" && without == "" && !withCounts { // Scripts expect only the names.
			names, r, err := e.nameReader().Topics(ctx)
			if err != nil {
				return err
			}
			return e.out.Table(r.Body, nameTable("TOPIC", names))
		}
		list, err := e.lookupd.TopicCounts(ctx, state, without)
		if err != nil {
			return err
		}
		if list.Without != nil {
			e.out.Captionf("%s.", describeWithout(without, *list.Without))
		}
		why := "+WHY NONE"
		if state == "lost" {
			why = why[1:]
		}
		t := output.NewTable("TOPIC", "NSQDS", "TOMBSTONED", "CHANNELS", why)
		for _, topic := range list.Topics {
			t.Add(topic.Name, topic.Producers, topic.Tombstoned, topic.Channels, describeAbsence(topic.Absence))
		}
		return e.out.Table(list, t)
	})
	cmd.Flags().StringVar(&state, "state", "",
		"list only topics in this state: none (no nsqd), lost (no nsqd, and unplanned), one or tombstoned")
	cmd.Flags().StringVar(&without, "without", "",
		"only topics that would have no nsqd without this nsqd, host or zone")
	return cmd
}

// describeWithout says what consumers would lose with the named nsqd, host or zone.
func describeWithout(name string, w api.WithoutNSQDs) string {
	if w.NSQDs > 1 {
		name += fmt.Sprintf(" (%d nsqds)", w.NSQDs)
	}
	if w.Topics == 0 {
		return fmt.Sprintf("Without %s, consumers would still find an nsqd for every topic that has one", name)
	}
	return fmt.Sprintf("Without %s, consumers of %s would find no nsqd", name, text.Plural(w.Topics, "topic"))
}

// nameOf parses the arguments TOPIC [CHANNEL].
func nameOf(args []string) registry.Name {
	return registry.Name{Topic: args[0], Channel: strings.Join(args[1:], "")}
}

func newDelete(e *env, use, short string) *cobra.Command {
	var everywhere bool
	cmd := e.change(use, short, func(ctx context.Context, e *env, args []string) error {
		// An empty channel must not select the whole topic.
		if slices.Contains(mapped(args, registry.ValidName), false) {
			return client.ErrInvalidName
		}
		name := nameOf(args)
		if everywhere {
			return deleteEverywhere(ctx, e, name)
		}
		what := text.Name(name)
		inspect := func() (effect, error) { return deletionEffect(ctx, e, name) }
		if err := preview(ctx, e, "delete "+what, inspect); err != nil || e.dryRun {
			return err
		}
		return post(ctx, e, api.ChangePath("delete", name), "Deleted "+what)
	})
	cmd.Long = short + `.
Without --everywhere, the nsqds keep it and go on storing messages in it.
The matching create command undoes the deletion.`
	cmd.Flags().BoolVar(&everywhere, "everywhere", false, "delete it on all nsqds as well, with its messages")
	return cmd
}

// lookupToDelete is a lookup that also finds the channels which lookupd keeps of a deleted ephemeral topic.
func lookupToDelete(ctx context.Context, lookupd *client.Client, name string) (registry.Topic, error) {
	topic, _, err := lookupd.Lookup(ctx, name, "")
	if !errors.Is(err, client.ErrUnknownTopic) || !registry.IsEphemeral(name) {
		return topic, err
	}
	channels, _, channelsErr := lookupd.Channels(ctx, name)
	if len(channels) == 0 {
		return topic, cmp.Or(channelsErr, err)
	}
	return registry.Topic{Channels: channels}, nil
}

func deletionEffect(ctx context.Context, e *env, name registry.Name) (effect, error) {
	topic, err := lookupToDelete(ctx, e.lookupd, name.Topic)
	if err != nil {
		return effect{}, err
	}
	what, producers := text.Name(name), text.Plural(len(topic.Producers), "nsqd")
	result := effect{text: fmt.Sprintf("%s: the topic has %s.", what, producers), facts: producerIDs(topic)}
	if name.Channel == "" {
		channels := text.Plural(len(topic.Channels), "channel")
		result.text = fmt.Sprintf("%s: removes %s and %s.", what, producers, channels)
		result.facts = append(result.facts, slices.DeleteFunc(topic.Channels, registry.IsEphemeral)...)
	} else if !slices.Contains(topic.Channels, name.Channel) {
		return effect{}, fmt.Errorf("topic %q has no channel %q", name.Topic, name.Channel)
	}
	if len(topic.Producers) > 0 {
		result.text += " The nsqds that have it keep it, and go on storing messages in it. They register it again " +
			"when they reconnect, or when you create it with lookupctl. --everywhere deletes it there too."
	}
	return result, nil
}

func tombstone(ctx context.Context, e *env, args []string) error {
	topic, node := args[0], args[1]
	all, _, err := e.lookupd.Topic(ctx, topic) // This includes tombstoned producers, whose tombstone can be renewed.
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all.Producers, func(p api.TopicProducer) bool {
		return string(p.ID) == node || p.IsNode(node)
	})
	if i < 0 {
		err := fmt.Errorf("no visible nsqd of topic %s is %s, so the tombstone has no effect; %s lists them",
			topic, node, text.Command("lookup", topic))
		if e.dryRun {
			return e.out.Messagef("%v", err)
		}
		return err
	}
	node = all.Producers[i].HTTPAddress() // The route identifies an nsqd by its HTTP address.
	what := node + " in topic " + topic
	inspect := func() (effect, error) {
		visible, _, err := e.lookupd.Lookup(ctx, topic, "")
		return effect{
			text: fmt.Sprintf("%s: consumers of %s (%s now) do not find it until the tombstone ends.",
				what, topic, text.Plural(len(visible.Producers), "nsqd")),
			facts: producerIDs(visible),
		}, err
	}
	if err := preview(ctx, e, "tombstone "+what, inspect); err != nil || e.dryRun {
		return err
	}
	return post(ctx, e, client.Path(api.PathTopicTombstone, "topic", topic, "node", node), "Tombstoned "+what)
}

func producerIDs(topic registry.Topic) []string {
	return mapped(topic.Producers, func(p registry.ProducerInfo) string { return string(p.ID()) })
}

// post changes the registry and reports the result.
func post(ctx context.Context, e *env, path, result string) error {
	lookupd, err := e.lookupd.PrepareWrite(ctx)
	if err != nil {
		return err
	}
	e.lookupd = lookupd // The rest of the command need not wait for a dead peer either.
	r, err := e.lookupd.Do(ctx, http.MethodPost, path, nil)
	if err != nil {
		return err
	}
	if err := checkCommitted(r); err != nil {
		return err
	}
	return e.out.Messagef("%s (index %s).", result, r.Index)
}

// checkCommitted fails if the response to a write has no log index. After a failover, the write may have gone to an
// nsqlookupd although a peer has served the requests before it.
func checkCommitted(r client.Response) error {
	if r.Index == "" {
		return fmt.Errorf("%s accepted the request, but it is not a lookupd: check the address (-a)", r.Peer)
	}
	return nil
}
