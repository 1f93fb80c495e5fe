package e2e_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// operator runs lookupctl against one peer.
type operator struct {
	t *testing.T
	w *world
	p *supervisor.Peer
}

// run runs a command once, and checks that its output has the texts. It ignores the width of table columns.
func (o operator) run(command string, want ...string) {
	o.t.Helper()
	out := o.w.mustShell("lookupctl -y -a " + o.p.HTTPAddress() + " " + command)
	for _, text := range want {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			o.t.Fatalf("lookupctl %s: no %q in:\n%s", command, text, out)
		}
	}
}

// awaitLost waits until the list, the metric and check agree that exactly these topics are lost.
func (o operator) awaitLost(topics ...string) {
	o.t.Helper()
	eventually(o.t, func(context.Context) error {
		listed, _ := lookupctl(o.t, nil, "-a", o.p.HTTPAddress(), "topics", "--state", "lost", "-o", "name")
		check, _ := lookupctl(o.t, nil, "-a", o.p.HTTPAddress(), "check")
		counted := int(metric(o.t, o.p, "lookupd_lost_topics"))
		if strings.Join(strings.Fields(listed), " ") != strings.Join(topics, " ") || counted != len(topics) ||
			strings.Contains(check, "the last nsqd of") != (len(topics) > 0) {
			return fmt.Errorf("want %q, the metric is %d, listed are:\n%s%s", topics, counted, listed, check)
		}
		return nil
	})
}

// await waits until the response to a GET request has the text.
func (o operator) await(path, text string) {
	o.t.Helper()
	eventually(o.t, func(ctx context.Context) error { return says(ctx, o.p, path, http.StatusOK, text) })
}

// offer creates a topic with the channel c on the nsqd, and waits until both are registered.
func (o operator) offer(n *nsqd, topic string) {
	o.t.Helper()
	mustPost(o.t, n.url("/topic/create?topic="+topic))
	mustPost(o.t, n.url("/channel/create?channel=c&topic="+topic))
	o.await("/debug", `"channel:`+topic+`:c"`)
}

// drain drains an nsqd that has one offered topic. It has just started, so the drain waits for a consumer.
func (o operator) drain(n *nsqd, topic string) {
	o.t.Helper()
	consumer, err := net.Dial("tcp", n.id())
	must(o.t, err)
	o.t.Cleanup(func() { _ = consumer.Close() })
	_, err = fmt.Fprintf(consumer, "  V2SUB %s c\nRDY 1\n", topic)
	must(o.t, err)
	o.run("nsqd drain --wait " + n.id())
}

func TestPlannedChangesEndGreen(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	o := operator{t, w, c.Peers[0]}
	nsqds := map[string]*nsqd{}
	for _, name := range []string{"drained", "deleted", "crashed", "stopped"} {
		nsqds[name] = w.nsqd(name, c.TCPAddresses()...)
		o.offer(nsqds[name], name)
	}
	mustPost(t, nsqds["deleted"].url("/topic/delete?topic=deleted"))
	o.drain(nsqds["drained"], "drained")
	o.await("/v1/topics/deleted", `"state":"deleted"`)
	o.awaitLost()
	o.await("/v1/history?topic=deleted", "topic_withdrawn")
	for _, name := range []string{"drained", "deleted", "stopped"} {
		must(t, nsqds[name].Stop(patience))
	}
	must(t, nsqds["crashed"].Kill())
	o.await(api.PathNSQDs, `"nsqds":[]`)
	o.awaitLost("crashed", "stopped")

	o.run("topic ack crashed --dry-run", "Would acknowledge 1 lost topic (crashed)")
	o.run("topic ack --nsqd "+nsqds["stopped"].id(), "Acknowledged 1 lost topic")
	o.awaitLost("crashed")
	o.run("topic ack crashed", "Acknowledged 1 lost topic")
	o.awaitLost()
	o.run("channels crashed -o csv", "CHANNEL c")
	o.run("topics -o wide", "acknowledged: "+nsqds["crashed"].id()+" is gone", "planned: deleted on")
	o.run("events stopped --people", "loss of topic stopped acknowledged 127.0.0.1", "The history reaches back to")

	w.start(nsqds["crashed"])
	showEverywhere(t, c.Peers, "crashed", nsqds["crashed"].id())
	must(t, nsqds["crashed"].Kill())
	o.awaitLost("crashed")
	sameState(t, c)
}

func TestPrune(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1)
	o := operator{t, w, c.Peers[0]}
	live, retired := w.nsqd("live", c.TCPAddresses()...), w.nsqd("retired", c.TCPAddresses()...)
	o.offer(live, "orders")
	o.offer(retired, "dead")
	o.offer(retired, "revived")
	mustPost(t, live.url("/channel/delete?topic=orders&channel=c"))
	must(t, retired.Stop(patience))
	o.run("channel create orders planned")
	o.awaitLost("dead", "revived")
	o.await(api.PathUnused, `"topic":"orders","channel":"c"`)

	o.run("prune --older-than 7d", "Nothing to prune with these options")
	o.run("prune", "Keeping 2 topics and 3 channels that an nsqd had", "Nothing to prune with these options")
	o.run("prune --older-than 1ms --dry-run", "Would delete 2 topics and 3 channels", "keep: needs --never-used")
	o.run("prune ord --older-than 1ms", "Deleted 0 topics and 1 channel")

	// The proxy holds the deletion back, like an operator who is slow to confirm.
	arrived, resume := make(chan struct{}), make(chan struct{})
	forward := httputil.ReverseProxy{Transport: testutil.Operator.Transport, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: o.p.HTTPAddress()})
	}}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == api.PathPrune {
			close(arrived)
			select {
			case <-resume:
			case <-t.Context().Done():
			}
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	result := make(chan string, 1)
	go func() {
		command := fmt.Sprintf("lookupctl prune -y --older-than 1ms --timeout %v -a %s", patience, proxy.URL)
		out, _ := w.shell(t.Context(), command)
		result <- out
	}()
	select {
	case <-arrived:
	case out := <-result:
		t.Fatalf("prune sent no deletion:\n%s", out)
	}
	visitor := w.nsqd("visitor", c.TCPAddresses()...)
	o.offer(visitor, "revived")
	must(t, visitor.Kill())
	o.await("/v1/topics/revived", `"nsqd":"`+visitor.id())
	close(resume)
	if out := <-result; !strings.Contains(out, "Deleted 1 topic and 1 channel") ||
		!strings.Contains(out, "Skipped channel c of topic revived") {
		t.Errorf("prune printed:\n%s", out)
	}
	o.run("topics -o csv", "TOPIC orders revived")
	o.run("channels orders -o csv", "CHANNEL planned")
	o.run("events dead --people", "topic dead deleted 127.0.0.1")
}

func TestPruneForgetsADepartedNSQD(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1)
	o := operator{t, w, c.Peers[0]}
	live, retired := w.nsqd("live", c.TCPAddresses()...), w.nsqd("retired", c.TCPAddresses()...)
	mustPost(t, live.url("/topic/create?topic=orders"))
	mustPost(t, retired.url("/topic/create?topic=orders"))
	showEverywhere(t, c.Peers, "orders", live.id(), retired.id())
	must(t, retired.Kill())
	o.await(api.PathLeftovers, `"topic":"orders","nsqd":"`+retired.id()+`","age_ms":`)

	o.run("prune --older-than 7d", "Keeping 1 leftover of 1 departed nsqd", "Nothing to prune")
	o.run("prune other", "Nothing to prune")
	o.run("prune", "Keeping 1 leftover of 1 departed nsqd", "pass --older-than=")
	o.run("prune --older-than 1ms --dry-run", "Would forget 1 leftover of 1 departed nsqd")
	o.run("prune ord --older-than 1ms", "Forgot 1 leftover of 1 departed nsqd")
	o.await(api.PathLeftovers, `"leftovers":[]`)
}

func TestPageTellsPlannedChangesFromLosses(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		c := w.cluster(1)
		o := operator{t, w, c.Peers[0]}
		page := o.p.URL("/ui/")
		live, drained := w.nsqd("live", c.TCPAddresses()...), w.nsqd("drained", c.TCPAddresses()...)
		crashed := w.nsqd("crashed", c.TCPAddresses()...)
		for topic, n := range map[string]*nsqd{"orders": live, "trial": live, "monthly": drained, "mails": crashed} {
			o.offer(n, topic)
		}
		o.run("topic create planned")
		mustPost(t, live.url("/topic/delete?topic=trial"))
		o.drain(drained, "monthly")
		must(t, drained.Stop(patience))
		must(t, crashed.Kill())
		o.awaitLost("mails")
		look := func(view, fragment string, texts ...string) {
			t.Helper()
			b.open(page + fragment)
			for _, text := range texts {
				b.sees(text)
			}
			b.shot(view)
			b.wantAccessible(view)
		}
		look("retire overview", "", "Consumers of 1 topic find no nsqd.", "lookupctl topic ack --nsqd="+crashed.id())
		b.click("h1 a", "find no nsqd")
		b.waitFor(`[...document.querySelectorAll("tbody th")].map(th => th.textContent).join() === "mails"`)
		look("retire topics", "#/topics", "mails none: nsqd gone", "monthly none: nsqd drained", "planned none yet")
		look("retire lost", "#/topics/mails", crashed.id()+" left", "lookupctl topic ack mails")
		look("retire deleted", "#/topics/trial", "the topic was deleted")
		look("retire drained", "#/topics/monthly", drained.id()+" was drained")
		b.open(page)
		o.run("topic ack mails")
		b.sees("Consumers find their nsqds.")
		b.sees("loss of mails acknowledged")
		look("retire acknowledged", "#/topics/mails", "That is acknowledged.")
		look("retire events", "#/events", "search back to")
		b.wantNoErrors()
	})
}
