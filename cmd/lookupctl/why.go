package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/internal/nearest"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

func (o *options) newWhy() *cobra.Command {
	cmd := o.watchable(o.command("why TOPIC [CHANNEL]", "Find out why consumers of a topic get no messages", func(ctx context.Context, args []string) error {
		t := targetOf(args)
		state, err := o.topicState(ctx, t.Topic)
		if err != nil {
			return err
		}
		c := o.investigate(ctx, t, state)
		if o.output == formatJSON {
			return o.printJSON(c)
		}
		l := listing{columns: []string{"NSQD", "LOOKUPS", "UNREAD", "CONSUMERS", "PROBLEM"}}
		for _, n := range c.NSQDs {
			if n.Error != "" || n.left {
				l.add(n.ID, n.Lookups, "?", "?", n.Error)
			} else {
				l.add(n.ID, n.Lookups, n.Unread, n.Consumers, "")
			}
		}
		if err := o.print(c, l); err != nil {
			return err
		}
		o.sentence("%s", c.Verdict)
		return nil
	}))
	cmd.Long = cmd.Short + ".\nIt asks lookupd who has the topic, and each nsqd, from this host, for its messages and consumers."
	return cmd
}

// topicState returns what is known of a topic, and suggests another name if there is none.
func (o *options) topicState(ctx context.Context, topic string) (state httpapi.TopicState, err error) {
	a, state, err := get[httpapi.TopicState](ctx, o, "/v1/topics/"+url.PathEscape(topic))
	if err == nil && state.Hidden == nil { // An old peer does not list drained and silent nsqds.
		return state, a.tooOld("this diagnosis")
	}
	if a.Response == nil || a.StatusCode != http.StatusNotFound {
		return state, err
	}
	text := fmt.Sprintf("topic %q does not exist: no nsqd has registered it, and nobody created it", topic)
	if _, d, err := get[struct{ Topics []string }](ctx, o, "/topics"); err == nil {
		if near := nearest.Of(topic, d.Topics, typos); near != "" {
			text += "; did you mean " + near + "?"
		}
	}
	return state, exitError{exitFailed, text}
}

type (
	// cause is the document of lookupctl why -o json.
	cause struct {
		Verdict string      `json:"verdict"`
		NSQDs   []causeNSQD `json:"nsqds"`
	}
	causeNSQD struct {
		ID        registry.ProducerID `json:"id"`
		Lookups   string              `json:"lookups"` // whether they return it
		Unread    int64               `json:"unread"`
		Consumers int                 `json:"consumers"`
		Error     string              `json:"error,omitempty"` // why it did not answer

		found  bool
		left   bool
		paused string // topic or channel, "" if none is
		idle   string // a channel with messages that nobody reads, "" for none
		lacks  bool   // the channel that was asked for
	}
)

// investigate asks the topic's nsqds, and names the first cause that explains all.
func (o *options) investigate(ctx context.Context, t target, state httpapi.TopicState) cause {
	var all []causeNSQD
	var addresses []string
	addressOf := o.httpFromHere(ctx)
	add := func(id registry.ProducerID, lookups string, announced registry.ProducerInfo) {
		all = append(all, causeNSQD{ID: id, Lookups: lookups, found: strings.HasPrefix(lookups, "found")})
		addresses = append(addresses, addressOf(id, announced))
	}
	for _, p := range state.Producers {
		switch {
		case p.Draining && !p.Tombstoned:
			add(p.ID, "found, draining", p.ProducerInfo)
		case !p.Tombstoned:
			add(p.ID, string(registry.IsFound), p.ProducerInfo)
		}
	}
	for _, p := range state.Hidden {
		add(p.ID, string(p.State), p.ProducerInfo)
	}
	stats, errs := nsqapi.AskAll(addresses, func(address string) (nsqapi.Stats, error) { return nsqapi.GetStats(ctx, address, t.Topic) })
	for i := range all {
		if errs[i] != nil {
			all[i].Error = errs[i].Error()
		} else {
			all[i].read(stats[i], t)
		}
	}
	said := verdict(t, state, all)
	if last := state.Last; last != nil {
		all = append(all, causeNSQD{ID: last.ID, Lookups: "left " + agoOf(last.Left), left: true})
	}
	for _, gone := range o.leftLately(ctx) {
		if slices.ContainsFunc(all, func(n causeNSQD) bool { return n.ID == gone.NSQD }) {
			continue
		}
		said += fmt.Sprintf("\n%s left at %s. If it had %s, messages may wait there.", gone.NSQD, agoOf(gone.At), t)
		all = append(all, causeNSQD{ID: gone.NSQD, Lookups: "left " + agoOf(gone.At), left: true})
	}
	return cause{Verdict: said, NSQDs: all}
}

// leftLately returns the nsqds that have left in the last hour, and are not back. The topics that they
// had are not known any more.
func (o *options) leftLately(ctx context.Context) (left []httpapi.PastChange) {
	_, past, err := get[httpapi.History](ctx, o, query("/v1/history", "since", "1h"))
	if err != nil { // of an older peer
		return nil
	}
	_, all, err := get[httpapi.NSQDs](ctx, o, "/v1/nsqds")
	if err != nil {
		return nil
	}
	known := map[registry.ProducerID]bool{"": true} // several at once
	for _, n := range all.NSQDs {
		known[n.ID()] = true
	}
	for _, n := range all.Away {
		known[n.ID] = known[n.ID] || n.Drained // nothing waits there
	}
	for _, c := range past.Changes { // the newest first
		if c.Kind == registry.NSQDRemoved && !known[c.NSQD] {
			known[c.NSQD] = true
			left = append(left, c)
		}
	}
	return left
}

// read takes from an nsqd's statistics what matters to consumers of t.
func (n *causeNSQD) read(stats nsqapi.Stats, t target) {
	n.lacks = t.Channel != ""
	for _, topic := range stats.Topics { // one or none
		if n.Unread += topic.Depth; topic.Paused {
			n.paused = "topic " + topic.Name
		}
		for _, c := range topic.Channels {
			if t.Channel != "" && c.Name != t.Channel {
				continue
			}
			n.lacks = false
			n.Unread += c.Unread()
			n.Consumers += len(c.Clients)
			if c.Paused {
				n.paused = "channel " + c.Name
			}
			if len(c.Clients) == 0 {
				n.idle = c.Name
			}
		}
	}
}

func agoOf(unixMilli int64) string {
	at := time.UnixMilli(unixMilli)
	return fmt.Sprintf("%s, %v ago", at.Format(time.DateTime), time.Since(at).Round(time.Second))
}

// verdict is the answer in a sentence, with what to do.
func verdict(t target, state httpapi.TopicState, all []causeNSQD) string {
	first := func(is func(causeNSQD) bool) (n causeNSQD, found bool) {
		i := slices.IndexFunc(all, is)
		if i < 0 {
			return n, false
		}
		return all[i], true
	}
	if _, found := first(func(n causeNSQD) bool { return n.found }); !found {
		switch {
		case len(state.Hidden) > 0:
			h := slices.MinFunc(state.Hidden, func(a, b httpapi.HiddenNSQD) int { return registry.SoonestBack(a.State, b.State) })
			next := map[registry.NSQDState]string{
				registry.IsDrained:    "Publish to another one, or use it again: lookupctl nsqd undrain " + string(h.ID),
				registry.IsTombstoned: "The tombstone ends by itself, within a minute",
				registry.IsSilent:     "It is connected, but sends nothing: look at its host and its network",
			}[h.State]
			return fmt.Sprintf("Consumers find no nsqd with topic %s: %s is %s. %s.", t.Topic, h.ID, h.State, next)
		case state.Last != nil:
			return fmt.Sprintf("Consumers find no nsqd with topic %s: the last one, %s, left at %s. Start it again.", t.Topic, state.Last.ID, agoOf(state.Last.Left))
		}
		return fmt.Sprintf("No nsqd has had topic %s yet. Publish a message to it.", t.Topic)
	}
	if n, found := first(func(n causeNSQD) bool { return n.found && n.Error != "" }); found {
		return fmt.Sprintf("%s does not answer from here: %s. Check that it runs, and that consumers reach its -broadcast-address. "+
			"If they are in another network, set its address there: lookupctl nsqd address %s NETWORK HOST:PORT", n.ID, n.Error, n.ID)
	}
	if n, found := first(func(n causeNSQD) bool { return n.paused != "" }); found {
		return fmt.Sprintf("The %s is paused on %s. Unpause it in nsqadmin.", n.paused, n.ID)
	}
	if n, found := first(func(n causeNSQD) bool { return n.lacks }); found {
		return fmt.Sprintf("%s has no channel %s of topic %s: no consumer has connected to it yet. Check the consumer's lookupd addresses and its log.", n.ID, t.Channel, t.Topic)
	}
	if n, found := first(func(n causeNSQD) bool { return n.idle != "" }); found {
		where, waiting := string(n.ID), n.Unread
		for _, other := range all {
			if other.idle == n.idle && other.ID != n.ID {
				waiting += other.Unread
				where = "any nsqd"
			}
		}
		return fmt.Sprintf("Nobody reads channel %s on %s, where %s wait. Start a consumer, or check its lookupd addresses and its log.",
			n.idle, where, plural(int(waiting), "message"))
	}
	consumers, unread := 0, int64(0)
	for _, n := range all {
		consumers, unread = consumers+n.Consumers, unread+n.Unread
	}
	if consumers == 0 {
		return fmt.Sprintf("Topic %s has no channel yet: no consumer has connected. Check the consumer's lookupd addresses and its log.", t.Topic)
	}
	return fmt.Sprintf("All is well: %s of %s, and %s unread.", plural(consumers, "connection"), t, plural(int(unread), "message"))
}
