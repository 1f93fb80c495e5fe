package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/supervisor"
)

// TestDrain empties an nsqd under load, while the leader changes and the nsqd restarts.
func TestDrain(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	leaving, staying := w.nsqd("leaving", c.TCPAddresses()...), w.nsqd("staying", c.TCPAddresses()...)
	at := "-a " + strings.Join(c.HTTPAddresses(), ",")
	ctl := func(command string) string {
		t.Helper()
		return w.mustShell("lookupctl " + at + " " + command)
	}
	eventually(t, func(ctx context.Context) error {
		all, err := nodes(ctx, c.Peers[0])
		if err == nil && len(all) != 2 {
			err = fmt.Errorf("%d of 2 nsqds are connected", len(all))
		}
		return err
	})
	ctl("channel create orders c --nsqd " + leaving.id() + " --nsqd " + staying.id())
	var sent []string
	for i := range 300 {
		sent = append(sent, fmt.Sprint("old-", i))
		leaving.publish(t, "orders", sent[i])
	}
	producer, err := discovery.NewProducer(nsq.NewConfig(), c.HTTPAddresses()...)
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Stop()
	ctx, stop := context.WithCancel(t.Context())
	published := make(chan []string)
	go func() {
		var bodies []string
		for ctx.Err() == nil {
			body := fmt.Sprint("new-", len(bodies))
			if err := producer.Publish("orders", []byte(body)); err != nil {
				t.Error(err)
			}
			bodies = append(bodies, body)
			time.Sleep(time.Millisecond)
		}
		published <- bodies
	}()
	drained := make(chan error, 1)
	go func() {
		out, err := w.shell(within(t, 3*patience), "lookupctl "+at+" nsqd drain --wait "+leaving.id()) // lasts until the end
		if err != nil || !strings.Contains(out, "nobody reads channel c of topic orders") {
			err = fmt.Errorf("%w: %s", err, out)
		}
		t.Log(out)
		drained <- err
	}()
	listed := func(state string) {
		t.Helper()
		eventually(t, func(context.Context) error {
			if out := ctl("nsqd list"); !strings.Contains(out, state) {
				return errors.New(out)
			}
			return nil
		})
	}
	listed("draining")
	ctl("leader transfer")
	if err := leaving.Stop(patience); err != nil {
		t.Fatal(err)
	}
	listed("not connected, and may hold messages")
	w.start(leaving)
	idle, err := net.Dial("tcp", leaving.id()) // a publisher that has not published yet
	if err != nil {
		t.Fatal(err)
	}
	defer idle.Close()
	if _, err := idle.Write([]byte("  V2")); err != nil {
		t.Fatal(err)
	}
	in := newInbox(t, "orders")
	if err := discovery.Connect(in.Consumer, "orders", c.HTTPAddresses()...); err != nil {
		t.Fatal(err)
	}
	if out := ctl("nsqd drain --wait --publishers-moved " + leaving.id()); !strings.Contains(out, "is empty. You can stop it") {
		t.Error(out)
	}
	listed("draining")
	_ = idle.Close()
	if err := <-drained; err != nil {
		t.Fatal(err)
	}
	for _, p := range c.Peers {
		if err := hasProducer(within(t, patience), p, "orders", staying); err != nil {
			t.Error(err)
		}
	}
	if out, _ := w.shell(t.Context(), "lookupctl "+at+" check"); !strings.Contains(out, leaving.id()+" is drained, but still connected") {
		t.Error(out)
	}
	ctl("nsqd undrain " + leaving.id())
	eventually(t, func(ctx context.Context) error {
		got, err := lookupTopic(ctx, c.Peers[0], "orders")
		if len(got.Producers) != 2 {
			err = fmt.Errorf("%w: %+v", err, got)
		}
		return err
	})
	stop()
	awaitMessages(t, in, slices.Concat(sent, <-published)...)
}

// TestDeleteEverywhere: programs that use a topic bring it back, and lookupctl says which.
func TestDeleteEverywhere(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1)
	nsqds := []*nsqd{w.nsqd("one", c.TCPAddresses()...), w.nsqd("two", c.TCPAddresses()...)}
	for _, n := range nsqds {
		n.publish(t, "orders", "x")
		eventually(t, func(ctx context.Context) error {
			status, body, err := supervisor.Get(ctx, c.Peers[0].URL("/lookup?topic=orders"))
			if err == nil && (status != 200 || !strings.Contains(string(body), fmt.Sprint(n.ports.TCP))) {
				err = errors.New(string(body))
			}
			return err
		})
	}
	in := newInbox(t, "orders")
	if err := in.ConnectToNSQLookupds(c.HTTPAddresses()); err != nil {
		t.Fatal(err)
	}
	awaitMessages(t, in, "x")
	_, stopPublishing := publishSteadily(t, "orders", nsqds[:1])
	deleteAll := "lookupctl -a " + c.Peers[0].HTTPAddress() + " topic delete orders --everywhere"
	eventually(t, func(ctx context.Context) error { // until the publisher has published
		out, err := w.shell(ctx, deleteAll)
		for _, want := range []string{"is on 2 nsqds", "publishes, and may create it again", "reads c, and may", "is back. Stop these programs"} {
			if err == nil || !strings.Contains(out, want) {
				return fmt.Errorf("no %q: %w\n%s", want, err, out)
			}
		}
		t.Log(out)
		return nil
	})
	stopPublishing() // Some of its messages went with the topic.
	in.Close()
	if out, err := w.shell(within(t, patience), deleteAll); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if status, body := do(t, "GET", c.Peers[0].URL("/lookup?topic=orders"), "", ""); status != 404 {
		t.Error(status, body)
	}
	for _, n := range nsqds {
		if _, body := do(t, "GET", n.url("/stats?format=json"), "", ""); strings.Contains(body, "orders") {
			t.Error(body)
		}
	}
}

// TestSetLookupds: an nsqd changes over to an address of its peer only if that works for it.
func TestSetLookupds(t *testing.T) {
	t.Parallel()
	const unreachable = "127.0.0.2" // the peer listens at 127.0.0.1 alone
	for name, test := range map[string]struct {
		announced string
		also      bool   // nsqd knows the new address already
		want      string // "": it works
	}{
		"good":                     {announced: "localhost"},
		"wrong":                    {announced: unreachable, want: "it does not reach " + unreachable},
		"wrong, and there already": {announced: unreachable, also: true, want: "an old address may still be needed"},
	} {
		// One case waits for a minute. As a parallel subtest, it would start last and prolong the suite.
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			c := w.cluster(1, "-broadcast-address="+test.announced)
			_, port, _ := net.SplitHostPort(c.TCPAddresses()[0])
			old, next := "127.0.0.1:"+port, test.announced+":"+port
			known := []string{old}
			if test.also {
				known = append(known, next)
			}
			n := w.nsqd("nsqd", known...)
			n.publish(t, "orders", "x")
			found := func(ctx context.Context) error { return hasProducer(ctx, c.Peers[0], "orders", n) }
			eventually(t, found)
			out, err := w.shell(within(t, 2*patience), "lookupctl -a "+c.Peers[0].HTTPAddress()+" nsqd set-lookupds")
			if (err == nil) != (test.want == "") || !strings.Contains(out, test.want) {
				t.Errorf("%v, want %q:\n%s", err, test.want, out)
			}
			eventually(t, found)
			_, list := do(t, "GET", n.url("/config/nsqlookupd_tcp_addresses"), "", "")
			if want := test.want != ""; strings.Contains(list, old) != want {
				t.Errorf("nsqd knows %s", list)
			}
		})
	}
}

func TestCommandsTakeEitherAddressOfAnNSQD(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1)
	o, n := operator{t, w, c.Peers[0]}, w.nsqd("nsqd", c.TCPAddresses()...)
	o.offer(n, "orders")
	addresses := []string{n.id(), producerID(n.host, n.ports.HTTP)}
	for _, address := range addresses {
		for _, command := range []string{
			"nsqd show %s", "nsqd drain %s --dry-run", "nsqd undrain %s", "nsqd address %s outside h --dry-run",
			"channel create orders c --nsqd %s",
		} {
			o.run(fmt.Sprintf(command, address), n.id())
		}
		o.run("topics --without "+address, "orders")
		o.run("nsqd set-lookupds " + address)
	}
	for _, address := range addresses {
		o.run("topic tombstone orders "+address, "Tombstoned")
		o.awaitLost("orders")
		o.run("topic ack --nsqd "+address, "The topics of "+n.id())
	}
}
