package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
)

// awaitAdvice waits until the warnings of the rule "topics" suggest exactly these commands.
func (o operator) awaitAdvice(commands ...string) {
	o.t.Helper()
	eventually(o.t, func(ctx context.Context) error {
		_, body, err := o.p.Get(ctx, "/v1/check")
		if err != nil {
			return err
		}
		var check api.Check
		if err := json.Unmarshal(body, &check); err != nil || len(check.Findings) == 0 {
			return fmt.Errorf("the response is no check: %s", body)
		}
		var got []string
		for _, f := range check.Findings {
			if f.Rule == "topics" && f.Level != api.LevelOK {
				got = append(got, f.Command)
			}
		}
		if !slices.Equal(got, commands) {
			return fmt.Errorf("check suggests %q, want %q", got, commands)
		}
		return nil
	})
}

// awaitLookup waits until lookups of the topic return that many nsqds, and exactly these channels.
func (o operator) awaitLookup(topic string, nsqds int, channels ...string) {
	o.t.Helper()
	eventually(o.t, func(ctx context.Context) error {
		got, err := lookupTopic(ctx, o.p, topic)
		if err == nil && (len(got.Producers) != nsqds || !slices.Equal(got.Channels, channels)) {
			err = fmt.Errorf("topic %s is %+v, want %d nsqds and the channels %q", topic, got, nsqds, channels)
		}
		return err
	})
}

// Each way to create a deleted topic has a topic of its own, so that they share the wait for the nsqds' next PING.
func TestMistakenDeleteIsUndone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	o := operator{t, w, c.Peers[0]}
	// The second nsqd is not connected to the peer that gets the commands.
	nsqds := []*nsqd{w.nsqd("one", c.TCPAddresses()...), w.nsqd("two", c.TCPAddresses()[1:]...)}
	admin := w.nsqadmin(o.p.HTTPAddress())
	offer := func(topics ...string) {
		for _, topic := range topics {
			for _, n := range nsqds {
				o.offer(n, topic)
			}
			o.awaitLookup(topic, 2, "c")
		}
	}
	offer("restored", "recreated")
	o.run("snapshot save backup")
	offer("by_topic", "by_channel", "plain", "intended")
	for _, n := range nsqds {
		n.publish(t, "restored", n.id())
	}

	mustAskAdmin(t, http.MethodDelete, admin+"/api/topics/intended", nil)
	o.run("topic create intended")
	for _, topic := range []string{"restored", "recreated", "by_topic", "by_channel", "plain"} {
		mustPost(t, o.p.URL("/topic/delete?topic="+topic))
	}
	mustPost(t, o.p.URL("/channel/create?topic=recreated&channel=c"))
	mustPost(t, o.p.URL("/topic/create?topic=plain"))
	const undo = "lookupctl topic create "
	o.awaitAdvice(undo+"by_channel", undo+"by_topic", undo+"plain", undo+"recreated", undo+"restored")

	o.run("snapshot restore backup --dry-run", "+ restored + restored / c + nsqds that still have recreated")
	o.run("snapshot restore backup", "Restored: 3 changes made.")
	o.run("topic create by_topic")
	o.run("channel create by_channel c")
	for _, topic := range []string{"restored", "recreated", "by_topic", "by_channel"} {
		o.awaitLookup(topic, 2, "c")
	}
	inbox := newInbox(t, "restored")
	must(t, inbox.ConnectToNSQLookupd(o.p.HTTPAddress()))
	awaitMessages(t, inbox, nsqds[0].id(), nsqds[1].id())
	o.run("snapshot restore backup", "Nothing differs.")

	// The PINGs that have brought the other topics back would have done the same for these.
	o.awaitAdvice(undo + "plain")
	o.awaitLookup("plain", 0)
	o.awaitLookup("intended", 0)

	o.run("topic delete plain --everywhere")
	o.awaitAdvice()
}

func TestPageShowsAMistakenDelete(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		const allWell = "Consumers find their nsqds."
		w := newWorld(t)
		c := w.cluster(1)
		o := operator{t, w, c.Peers[0]}
		n := w.nsqd("nsqd", c.TCPAddresses()...)
		o.offer(n, "orders")
		b.open(o.p.URL("/ui/"))
		b.sees(allWell)

		o.run("topic delete orders")
		b.sees("Consumers of 1 deleted topic do not find their nsqds.")
		b.sees("lookupctl topic create orders")
		b.waitFor(`document.querySelector("h1 span.warn") !== null`)
		b.shot("undo overview")
		b.wantAccessible("undo overview")

		// A topic that exists without its nsqd is no better.
		mustPost(t, o.p.URL("/topic/create?topic=orders"))
		b.open(o.p.URL("/ui/"))
		b.sees("lookupctl topic create orders")
		if js[bool](b, fmt.Sprintf("document.body.innerText.includes(%q)", allWell)) {
			t.Errorf("the page says %q", allWell)
		}

		o.run("topic create orders")
		b.sees(allWell)
		must(t, hasProducer(within(t, patience), o.p, "orders", n))
		b.wantNoErrors()
	})
}
