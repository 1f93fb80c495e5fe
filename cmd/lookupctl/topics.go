package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/registry"
)

func (o *options) newLookup(use string) *cobra.Command {
	var network string
	cmd := o.watchable(o.command(use, "Show a topic's producers and channels, as consumers get them", func(ctx context.Context, args []string) error {
		a, d, err := get[registry.Topic](ctx, o, query("/lookup", "topic", args[0], "network", network))
		if err != nil {
			return err
		}
		if network != "" { // A peer without this route ignores the parameter.
			if _, _, err := get[httpapi.Addresses](ctx, o, "/v1/addresses"); err != nil {
				return err
			}
		}
		o.printAge(a.Response)
		line := fmt.Sprintf("%s: %s, %s", args[0], plural(len(d.Producers), "producer"), plural(len(d.Channels), "channel"))
		if len(d.Channels) > 0 {
			line += ": " + strings.Join(d.Channels, " ")
		}
		o.sentence("%s", line)
		l := listing{columns: []string{"PRODUCER", "HTTP PORT", "HOST NAME", "VERSION"}}
		for _, p := range d.Producers {
			l.add(p.ID(), p.HTTPPort, p.Hostname, p.Version)
		}
		return o.print(a.body, l)
	}))
	cmd.Flags().StringVar(&network, "network", "", "show the addresses that consumers in this network get")
	return cmd
}

func (o *options) lookup(ctx context.Context, topic string) (a answer, d registry.Topic, err error) {
	return get[registry.Topic](ctx, o, query("/lookup", "topic", topic))
}

func (o *options) newChannels(use, short string) *cobra.Command {
	return o.watchable(o.command(use, short, func(ctx context.Context, args []string) error {
		return o.listNames(ctx, "CHANNEL", query("/channels", "topic", args[0]))
	}))
}

func (o *options) listNames(ctx context.Context, title, path string) error {
	a, d, err := get[struct{ Topics, Channels []string }](ctx, o, path)
	if err != nil {
		return err
	}
	o.printAge(a.Response)
	l := listing{columns: []string{title}}
	for _, name := range append(d.Topics, d.Channels...) {
		l.add(name)
	}
	if title == "CHANNEL" && len(l.rows) == 0 {
		fmt.Fprintln(o.err, "There is no such topic, or it has no channel.")
	}
	return o.print(a.body, l)
}

func (o *options) newTopics() *cobra.Command {
	var state, without string
	cmd := o.command("topics", "List the topics", func(ctx context.Context, _ []string) error {
		if state == "" && without == "" && o.output != formatWide && (o.output != formatTable || !o.outTerminal) { // scripts expect names alone
			return o.listNames(ctx, "TOPIC", "/topics")
		}
		all, err := o.allTopics(ctx, state, without)
		if err != nil {
			return err
		}
		if all.Without != nil {
			o.sentence("%s.", withoutSentence(without, *all.Without))
		}
		l := listing{columns: []string{"TOPIC", "NSQDS", "TOMBSTONED", "CHANNELS"}}
		for _, t := range all.Topics {
			l.add(t.Name, t.Producers, t.Tombstoned, t.Channels)
		}
		return o.print(all, l)
	})
	cmd.Flags().StringVar(&state, "state", "", "only topics with none, one or tombstoned nsqds: none, one, tombstoned")
	cmd.Flags().StringVar(&without, "without", "", "only topics that would have no nsqd without this nsqd, host or zone")
	return o.watchable(cmd)
}

// withoutSentence says what would be without some nsqds.
func withoutSentence(name string, w httpapi.WithoutNSQDs) string {
	if w.NSQDs > 1 {
		name += fmt.Sprintf(" (%d nsqds)", w.NSQDs)
	}
	if w.Topics == 0 {
		return fmt.Sprintf("Without %s, consumers would still find an nsqd for every topic that has one", name)
	}
	return fmt.Sprintf("Without %s, consumers of %s would find no nsqd", name, plural(w.Topics, "topic"))
}

func (o *options) allTopics(ctx context.Context, state, without string) (all httpapi.TopicsPage, err error) {
	for after := ""; ; {
		a, page, err := get[httpapi.TopicsPage](ctx, o, query("/v1/topics", "limit", "1000", "state", state, "without", without, "after", after))
		if err != nil {
			return all, err
		}
		if without != "" && page.Without == nil {
			return all, a.tooOld("--without")
		}
		if all.Topics == nil {
			o.printAge(a.Response)
			all.Topics, all.Without = []httpapi.TopicCounts{}, page.Without
		}
		all.Topics = append(all.Topics, page.Topics...)
		if page.Next == "" {
			return all, nil
		}
		after = page.Next
	}
}

// target is a topic, or a channel of it.
type target struct{ registry.Name }

// targetOf takes it from the arguments of a command.
func targetOf(args []string) target {
	t := target{registry.Name{Topic: args[0]}}
	if len(args) > 1 {
		t.Channel = args[1]
	}
	return t
}

func (t target) String() string {
	if t.Channel != "" {
		return fmt.Sprintf("channel %s of topic %s", t.Channel, t.Topic)
	}
	return "topic " + t.Topic
}

// path is that of a change, which lookupd and nsqd have alike.
func (t target) path(verb string) string {
	if t.Channel != "" {
		return query("/channel/"+verb, "topic", t.Topic, "channel", t.Channel)
	}
	return query("/topic/"+verb, "topic", t.Topic)
}

func (o *options) newCreate(use, short string) *cobra.Command {
	var everywhere bool
	var names []string
	cmd := o.change(use, short, func(ctx context.Context, args []string) (err error) {
		t := targetOf(args)
		var nsqds []registry.NSQD
		if everywhere || len(names) > 0 {
			if nsqds, err = o.nsqds(ctx, names...); err != nil {
				return err
			}
		}
		if o.dryRun {
			return o.said("Would create " + t.String() + ".")
		}
		if err := o.post(ctx, t.path("create"), "Created", t.String()); err != nil {
			return err
		}
		return o.postAll(ctx, nsqds, t, "create")
	})
	cmd.Flags().BoolVar(&everywhere, "everywhere", false, "create it on all nsqds as well")
	cmd.Flags().Var(values.NewListFlag(&names, values.Text), "nsqd", "create it on this nsqd as well; repeatable")
	return cmd
}

func (o *options) newDelete(use, short string) *cobra.Command {
	var everywhere bool
	cmd := o.change(use, short, func(ctx context.Context, args []string) error {
		t := targetOf(args)
		if everywhere {
			return o.deleteEverywhere(ctx, t)
		}
		_, d, err := o.lookup(ctx, t.Topic)
		if err != nil {
			return err
		}
		consequence := fmt.Sprintf("%s: removes %s and %s.", t, plural(len(d.Producers), "producer"), plural(len(d.Channels), "channel"))
		if t.Channel != "" {
			if !slices.Contains(d.Channels, t.Channel) {
				return fmt.Errorf("topic %q has no channel %q", t.Topic, t.Channel)
			}
			consequence = fmt.Sprintf("%s: the topic has %s.", t, plural(len(d.Producers), "producer"))
		}
		if n := len(d.Producers); n > 0 {
			consequence += " The nsqds that have it register it again when they reconnect. --everywhere deletes it there too."
		}
		if yes, err := o.agreed(ctx, consequence, "Really delete "+t.String()+"?"); !yes || err != nil {
			return err
		}
		return o.post(ctx, t.path("delete"), "Deleted", t.String())
	})
	cmd.Flags().BoolVar(&everywhere, "everywhere", false, "delete it on all nsqds as well, with its messages")
	return cmd
}

func (o *options) tombstone(ctx context.Context, args []string) error {
	topic, node := args[0], args[1]
	_, shown, err := o.lookup(ctx, topic)
	if err != nil {
		return err
	}
	_, all, err := get[httpapi.TopicState](ctx, o, "/v1/topics/"+url.PathEscape(topic)) // also those that a tombstone hides: it can be set again
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all.Producers, func(p httpapi.TopicProducer) bool { return string(p.ID) == node || p.IsNode(node) })
	if i < 0 {
		text := fmt.Sprintf("no visible producer of topic %s is %s, so the tombstone has no effect; lookupctl topic show %s lists them", topic, node, topic)
		if o.dryRun {
			fmt.Fprintln(o.out, text)
			return nil
		}
		return errors.New(text)
	}
	node = all.Producers[i].HTTPAddress() // as nsqlookupd wants it
	what := fmt.Sprintf("%s in topic %s", node, topic)
	consequence := fmt.Sprintf("%s: consumers of %s (%s now) do not find it until the tombstone ends.", what, topic, plural(len(shown.Producers), "producer"))
	if yes, err := o.agreed(ctx, consequence, "Really tombstone "+what+"?"); !yes || err != nil {
		return err
	}
	return o.post(ctx, query("/topic/tombstone", "topic", topic, "node", node), "Tombstoned", what)
}

// agreed shows the consequence of a change and asks for it. With --dry-run the answer is no.
func (o *options) agreed(ctx context.Context, consequence, question string) (yes bool, err error) {
	if o.dryRun {
		return false, o.said(consequence)
	}
	fmt.Fprintln(o.err, consequence)
	err = o.confirmedIn(ctx, question)
	return err == nil, err
}

// post makes a change that has no body, and says that it is done.
func (o *options) post(ctx context.Context, path, done, what string) error {
	a, err := o.send(ctx, http.MethodPost, path, nil, nil)
	if err != nil {
		return err
	}
	return o.sayDone(done, what, a)
}

func (o *options) sayDone(done, what string, a answer) error {
	return o.said(fmt.Sprintf("%s %s (index %s).", done, what, a.Header.Get("X-Lookupd-Index")))
}

// holding is an nsqd that has a topic or channel.
type holding struct {
	nsqd   registry.NSQD
	unread int64
	users  []string // programs that would create it again
}

// holdings returns the nsqds that have it. The error names those that do not answer.
func (o *options) holdings(ctx context.Context, nsqds []registry.NSQD, t target) (found []holding, err error) {
	all, errs := nsqapi.AskAll(nsqds, func(n registry.NSQD) (nsqapi.Stats, error) { return nsqapi.GetStats(ctx, n.HTTPAddress(), t.Topic) })
	for i, n := range nsqds {
		if errs[i] != nil {
			errs[i] = fmt.Errorf("nsqd %s did not answer, so it may still have %s: %w", n.ID(), t, errs[i])
		}
		for _, topic := range all[i].Topics { // one or none
			if h, has := holdingOf(all[i], topic, t.Channel); has {
				h.nsqd = n
				found = append(found, h)
			}
		}
	}
	return found, errors.Join(errs...)
}

func holdingOf(stats nsqapi.Stats, topic nsqapi.Topic, channel string) (h holding, has bool) {
	for _, c := range topic.Channels {
		if channel == "" || c.Name == channel {
			has = true
			h.unread += c.Unread()
			for _, client := range c.Clients {
				h.users = append(h.users, fmt.Sprintf("%s reads %s", client, c.Name))
			}
		}
	}
	if channel != "" {
		return h, has
	}
	h.unread += topic.Depth
	for _, client := range stats.Producers {
		if slices.ContainsFunc(client.Published, func(p nsqapi.Published) bool { return p.Topic == topic.Name }) {
			h.users = append(h.users, client.String()+" publishes")
		}
	}
	return h, true
}

// deleteEverywhere deletes it in the registry, then on each nsqd that has it. The other way
// round, consumers that reconnect would create it again.
func (o *options) deleteEverywhere(ctx context.Context, t target) error {
	all, err := o.allProducers(ctx, "", "") // also those that are silent: they would register it again
	if err != nil {
		return err
	}
	nsqds := mapped(all.Producers, func(p httpapi.ProducerState) registry.NSQD { return registry.NSQD{ProducerInfo: p.ProducerInfo} })
	found, silent := o.holdings(ctx, nsqds, t)
	if _, _, err := o.lookup(ctx, t.Topic); err != nil && len(found) == 0 {
		return errors.Join(err, silent)
	}
	consequence := fmt.Sprintf("%s is on %s.", t, plural(len(found), "nsqd"))
	var having []registry.NSQD
	for _, h := range found {
		having = append(having, h.nsqd)
		consequence += fmt.Sprintf("\n  %s  %s unread", h.nsqd.ID(), plural(int(h.unread), "message"))
		for _, user := range h.users {
			consequence += fmt.Sprintf("\n    %s, and may create it again", user)
		}
	}
	if silent != nil {
		consequence += "\n" + silent.Error()
	}
	if yes, err := o.agreed(ctx, consequence, "Really delete "+t.String()+", with its messages?"); !yes || err != nil {
		return errors.Join(err, silent)
	}
	a, err := o.send(ctx, http.MethodPost, t.path("delete"), nil, nil)
	if err != nil && (len(found) == 0 || a.Response == nil || a.StatusCode != http.StatusNotFound) { // only nsqds may have it
		return err
	}
	if err := errors.Join(o.sayDone("Deleted", t.String(), a), silent, o.postAll(ctx, having, t, "delete")); err != nil {
		return err
	}
	return o.staysDeleted(ctx, nsqds, t)
}

// postAll creates or deletes it on the nsqds, and reports what each said.
func (o *options) postAll(ctx context.Context, nsqds []registry.NSQD, t target, verb string) error {
	_, errs := nsqapi.AskAll(nsqds, func(n registry.NSQD) (_ any, err error) {
		if verb == "create" && t.Channel != "" { // nsqd, unlike lookupd, does not create the topic with it
			err = nsqapi.Call(ctx, http.MethodPost, n.HTTPAddress(), targetOf([]string{t.Topic}).path(verb), nil, nil)
		}
		if err == nil {
			err = nsqapi.Call(ctx, http.MethodPost, n.HTTPAddress(), t.path(verb), nil, nil)
		}
		if status, answered := errors.AsType[nsqapi.StatusError](err); verb == "delete" && answered && status.Status == http.StatusNotFound {
			err = nil // it is gone already
		}
		return nil, err
	})
	failed, to := 0, o.out
	if o.output == formatJSON {
		to = o.err
	}
	for i, n := range nsqds {
		if errs[i] != nil {
			failed++
			fmt.Fprintf(to, "  %s  failed: %v\n", n.ID(), errs[i])
		} else {
			fmt.Fprintf(to, "  %s  %sd\n", n.ID(), verb)
		}
	}
	if failed > 0 {
		return fmt.Errorf("%s failed; run the command again when they answer", plural(failed, "nsqd"))
	}
	return nil
}

// staysDeleted looks whether a program has created it again.
func (o *options) staysDeleted(ctx context.Context, nsqds []registry.NSQD, t target) error {
	const programsNeed = time.Second // to publish again, or to reconnect
	wait(ctx, programsNeed)
	found, err := o.holdings(ctx, nsqds, t)
	if err != nil || len(found) == 0 {
		return err
	}
	text := t.String() + " is back. Stop these programs, then run the command again:"
	for _, h := range found {
		text += fmt.Sprintf("\n  %s  %s", h.nsqd.ID(), strings.Join(h.users, ", "))
	}
	return errors.New(text)
}
