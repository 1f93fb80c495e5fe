package e2e_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

// TestWhyNoMessages: for each reason why a consumer gets nothing, the status, the checks and
// lookupctl why say so.
func TestWhyNoMessages(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	at := []string{"-a", strings.Join(c.HTTPAddresses(), ",")}
	says := func(command, want string) {
		t.Helper()
		eventually(t, func(context.Context) error {
			out, _ := lookupctl(t, nil, append(at, strings.Fields(command)...)...)
			if !strings.Contains(out, want) {
				return fmt.Errorf("lookupctl %s: no %q in\n%s", command, want, out)
			}
			return nil
		})
	}
	only, other := w.nsqd("only", c.TCPAddresses()...), w.nsqd("other", c.TCPAddresses()...)
	only.publish(t, "orders", "x")
	only.publish(t, "mails", "x")
	other.publish(t, "reports", "x")
	mustPost(t, c.Peers[0].URL("/topic/create?topic=planned"))
	says("why planned", "Topic planned exists in lookupd, but no nsqd has registered it")
	says("why order", "did you mean orders?")
	says("why reports", "has no channel yet")
	mustPost(t, other.url("/channel/create?topic=reports&channel=archive"))
	other.publish(t, "reports", "y")
	says("why reports", "No consumer is connected to channel archive of topic reports on "+
		other.id()+", where 2 messages wait")
	says("why reports mailer", "Channel mailer of topic reports does not exist on "+other.id())
	mustPost(t, other.url("/channel/pause?topic=reports&channel=archive"))
	says("why reports", "Channel archive of topic reports is paused on "+other.id())
	mustPost(t, other.url("/channel/unpause?topic=reports&channel=archive"))
	receive(t, consume(t, "reports", "archive", c.HTTPAddresses()...), "x")
	says("why reports", "Nothing was published to reports in 2s")
	says("status", "Healthy. 3 of 3 peers up; can lose 1.   leader")

	if err := only.Kill(); err != nil {
		t.Fatal(err)
	}
	says("status", "Healthy. 3 of 3 peers up; can lose 1. Consumers of 2 topics find no nsqd.")
	says("check", "the last nsqd of 2 topics, such as mails, was "+only.id()+", which has left")
	says("why orders", "the last one, "+only.id()+", left at 20")
	says("why reports", "No fault is proven") // The nsqd never had this topic.
	says("topics --state none -o name", "mails\norders\nplanned\n")
	eventually(t, func(context.Context) error {
		if n := metric(t, c.Peers[2], "lookupd_lost_topics"); n != 2 {
			return fmt.Errorf("%v lost topics", n)
		}
		return nil
	})
	w.start(only)
	says("status", "can lose 1.   leader")

	mustPost(t, c.Peers[1].URL("/topic/tombstone?topic=orders&node="+strings.TrimPrefix(only.url(""), "http://")))
	says("why orders", "Topic orders is tombstoned on "+only.id())
	mustPost(t, c.Peers[1].URL("/topic/delete?topic=mails"))
	says("events --people", "topic mails deleted")
	says("events --people", "127.0.0.1")
	says("nsqd drain "+only.id()+" --yes", "Move its publishers")
	says("events", "nsqd "+only.id()+" is being drained")
	leads := leader(t, c)
	if err := leads.Kill(); err != nil {
		t.Fatal(err)
	}
	w.start(leads)
	says("events", "topic mails deleted")
	says("events --since 1ms", "No matching change is recorded for the last 1ms")
}
