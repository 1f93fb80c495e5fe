package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/registry"
)

// pollInterval is the time between two polls or two attempts to reconnect.
const pollInterval = time.Second

func newWatch(e *env) *cobra.Command {
	run := func(ctx context.Context, e *env, args []string) error {
		topic, since := strings.Join(args, ""), ""
		if topic == "" && e.out.Format != output.JSON {
			ctx, cancel := context.WithCancel(ctx)
			var wg sync.WaitGroup
			wg.Go(func() { printPeerChanges(ctx, e) })
			defer wg.Wait()
			defer cancel()
		}
		for connected := false; ; {
			response, err := e.lookupd.Stream(ctx, api.PathEvents, "topic", topic, "since", since)
			if err == nil {
				connected = true
				err = printEvents(e, response.Body, &since)
				_ = response.Body.Close()
			}
			switch {
			case ctx.Err() != nil:
				return nil // An interrupt is the normal way to stop.
			case !connected:
				return err
			}
			e.out.Notef("The connection has ended, trying again: %v", err)
			client.Sleep(ctx, pollInterval)
		}
	}
	cmd := e.command("watch [TOPIC]", "Print changes as they happen", run)
	cmd.Long = cmd.Short + `, of all topics, nsqds and peers or of one topic, until interrupted.
When the peer stops, the next one of -a continues without a gap. With -o json, each line is an event as in
docs/http-api.md.`
	return cmd
}

func newEvents(e *env) *cobra.Command {
	since, people := time.Hour, false
	run := func(ctx context.Context, e *env, _ []string) error {
		if since <= 0 {
			return usage.Errorf("--since=%v: give how far to look back, such as 1h", since)
		}
		d, r, err := client.Get[api.History](ctx, e.lookupd, api.PathHistory, "since", since.String(), "people", people)
		if err != nil {
			return err
		}
		t := output.NewTable("TIME", "CHANGE", "BY", "VIA")
		for _, c := range slices.Backward(d.Changes) {
			what := describeChange(api.Change{Kind: c.Kind, Topic: c.Topic, Channel: c.Channel, NSQD: c.NSQD})
			if strings.HasPrefix(string(c.Kind), "nsqd_") && c.NSQD == "" {
				what = strings.Replace(cmp.Or(eventTemplates[c.Kind], what), "nsqd {nsqd}",
					text.Plural(c.Count, "nsqd"), 1)
			} else if c.Count > 1 {
				what += fmt.Sprintf(", and %d more", c.Count-1)
			}
			t.Add(time.UnixMilli(c.At).Format(time.DateTime), what, cmp.Or(c.By, string(c.NSQD)), c.Peer)
		}
		if len(t.Rows) == 0 {
			e.out.Captionf("Nothing has changed in the last %v.", since)
		}
		return e.out.Table(r.Body, t)
	}
	cmd := e.view("events", "Show what has changed lately, when, and who asked for it", run)
	cmd.Flags().Var(values.NewFlag(&since, values.Duration), "since",
		"how far to look back; lookupd keeps the last 1000 lines")
	cmd.Flags().BoolVar(&people, "people", false, "only what somebody asked for over HTTP")
	return cmd
}

// printPeerChanges prints which peer goes down, comes back or leads, until ctx ends. It polls
// the status, because the event stream covers only the registry.
func printPeerChanges(ctx context.Context, e *env) {
	health, leader := map[registry.NodeID]api.Health{}, ""
	for ; ctx.Err() == nil; client.Sleep(ctx, pollInterval) {
		s, _, err := e.lookupd.Status(ctx)
		if err != nil {
			continue
		}
		now := time.Now().Format(time.TimeOnly)
		for _, p := range s.Peers {
			if was, known := health[p.ID]; known && was != p.Health {
				e.out.Linef("%s  peer %s is %s", now, p.Name, strings.Replace(string(p.Health), "ok", "up", 1))
			}
			health[p.ID] = p.Health
		}
		if leader != "" && s.Leader != "" && s.Leader != leader {
			e.out.Linef("%s  peer %s leads", now, s.Leader)
		}
		leader = cmp.Or(s.Leader, leader)
	}
}

// printEvents prints events until the stream ends, and always returns an error. It stores the ID
// of the last event in since.
func printEvents(e *env, stream io.Reader, since *string) error {
	lines := bufio.NewReader(stream)
	reset := false
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return err
		}
		field, value, _ := strings.Cut(strings.TrimRight(line, "\r\n"), ": ")
		switch field {
		case "event":
			reset = value == "reset"
		case "id":
			*since = value
		case "data":
			if reset {
				e.out.Notef("Some changes were missed.")
			}
			reset = false
			if err := printEvent(e, value); err != nil {
				return err
			}
		}
	}
}

func printEvent(e *env, data string) error {
	var event api.Changes
	if err := json.Unmarshal([]byte(data), &event); err != nil {
		return fmt.Errorf("the server sent something that is no event of lookupd. Check the address (-a): %w", err)
	}
	if len(event.Changes) > 0 && e.out.Format == output.JSON {
		return e.out.JSON(json.RawMessage(data))
	}
	for _, c := range event.Changes {
		e.out.Linef("%s  #%d  %s  via %s", time.Now().Format(time.TimeOnly), event.Index, describeChange(c), c.Peer)
	}
	return nil
}

var eventTemplates = map[registry.EventKind]string{
	registry.TopicCreated:    "topic {topic} created",
	registry.TopicDeleted:    "topic {topic} deleted",
	registry.ChannelCreated:  "channel {channel} of topic {topic} created",
	registry.ChannelDeleted:  "channel {channel} of topic {topic} deleted",
	registry.ProducerAdded:   "nsqd {nsqd} added to topic {topic}",
	registry.ProducerRemoved: "nsqd {nsqd} removed from topic {topic}",
	registry.Tombstoned:      "nsqd {nsqd} tombstoned in topic {topic}",
	registry.TombstoneEnded:  "tombstone of nsqd {nsqd} in topic {topic} ended",
	registry.NSQDAdded:       "nsqd {nsqd} added",
	registry.NSQDRemoved:     "nsqd {nsqd} removed",
	registry.NSQDDraining:    "nsqd {nsqd} is being drained",
	registry.NSQDDrained:     "nsqd {nsqd} is drained",
	registry.NSQDUndrained:   "nsqd {nsqd} is in use again",
	registry.NSQDAddressed:   "nsqd {nsqd} has another address in a network",
}

func describeChange(c api.Change) string {
	// A newer peer may add kinds.
	template := cmp.Or(eventTemplates[c.Kind], string(c.Kind)+" {topic} {channel} {nsqd}")
	return strings.NewReplacer("{topic}", c.Topic, "{channel}", c.Channel, "{nsqd}", string(c.NSQD)).Replace(template)
}
