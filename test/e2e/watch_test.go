package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

const openWatches = `lookupd_waiting_requests{kind="watch"}`

// waitForWatches waits until the peers together serve so many watches.
func waitForWatches(t *testing.T, peers []*supervisor.Peer, want float64) {
	t.Helper()
	testutil.Eventually(t, func() error {
		var got float64
		for _, p := range peers {
			got += metric(t, p, openWatches)
		}
		if got != want {
			return fmt.Errorf("%v watches are open, want %v", got, want)
		}
		return nil
	})
}

// discoveryClients are a consumer and a publisher of the topic orders. go-nsq polls too seldom to help the consumer.
type discoveryClients struct {
	inbox    *lab.Consumer
	producer *discovery.Producer
}

func startDiscoveryClients(t *testing.T, lookupds ...string) discoveryClients {
	t.Helper()
	inbox := newInbox(t, "orders")
	must(t, discovery.Connect(inbox.Consumer, "orders", lookupds...))
	producer, err := discovery.NewProducer(nsq.NewConfig(), lookupds...)
	must(t, err)
	t.Cleanup(producer.Stop)
	return discoveryClients{inbox, producer}
}

// wantDelivery starts an nsqd, and waits until the publisher uses it and the consumer gets its messages.
func (c discoveryClients) wantDelivery(t *testing.T, w *world, name string, lookupds ...string) {
	t.Helper()
	n := w.nsqd(name, lookupds...)
	eventually(t, func(ctx context.Context) error {
		err := c.producer.PublishContext(ctx, "orders", []byte("for any nsqd"))
		if err == nil && messages(t, n) == 0 {
			err = fmt.Errorf("the publisher does not use %s", name)
		}
		return err
	})
	n.publish(t, "orders", name)
	awaitMessages(t, c.inbox, name)
}

func TestDiscoveryFollowsPeersThroughTheirUpgrade(t *testing.T) {
	t.Parallel()
	old, w := releaseOf(t, lab.LatestRelease, "lookupd"), newWorld(t)
	c := w.NewCluster(supervisor.ClusterConfig{Path: w.install(old), Dir: w.dir, Ports: ports(t, 3)})
	w.startRelease(c)
	clients := startDiscoveryClients(t, c.HTTPAddresses()...)
	clients.wantDelivery(t, w, "before", c.TCPAddresses()...)
	w.install(binaries.lookupd)
	for _, p := range c.Peers {
		stopPeer(t, p)
		w.start(p)
		clients.wantDelivery(t, w, "after-"+p.Name(), c.TCPAddresses()...)
	}
	waitForWatches(t, c.Peers, 2)
}

func TestReleasedDiscoveryWorksWithTodaysPeers(t *testing.T) {
	t.Parallel()
	const release = lab.LatestRelease
	example := func(name string) string {
		return lab.MustBuild(t, lab.Program{
			Name: filepath.Join(release, name), Commit: release, Module: "discovery",
			Package: "./examples/" + name, Flags: []string{"-buildvcs=false"},
		})
	}
	consumerPath, publisherPath := example("consumer"), example("publisher")
	w := newWorld(t)
	c := w.cluster(3)
	consumer := w.NewProcess(supervisor.Spec{
		Name: "consumer", Path: consumerPath, Log: filepath.Join(w.dir, "consumer.log"),
		Args: append([]string{"orders", "c"}, c.HTTPAddresses()...),
	})
	must(t, consumer.Start())
	w.nsqd("nsqd", c.TCPAddresses()...)
	publisher := exec.Command(publisherPath, append([]string{"orders"}, c.HTTPAddresses()...)...)
	publisher.Stdin = strings.NewReader("one coffee\n")
	if out, err := publisher.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	testutil.Eventually(t, func() error {
		text, err := os.ReadFile(consumer.LogPath())
		if err == nil && !strings.Contains(string(text), "one coffee\n") {
			err = fmt.Errorf("the message has not arrived:\n%s", text)
		}
		return err
	})
}

func TestDiscoveryLeavesAFrozenPeer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	inbox := newInbox(t, "orders")
	must(t, discovery.Connect(inbox.Consumer, "orders", c.HTTPAddresses()...))
	var watched *supervisor.Peer
	testutil.Eventually(t, func() error {
		i := slices.IndexFunc(c.Peers, func(p *supervisor.Peer) bool { return metric(t, p, openWatches) > 0 })
		if i < 0 {
			return errors.New("no peer has a watch")
		}
		watched = c.Peers[i]
		return nil
	})
	must(t, watched.Signal(syscall.SIGSTOP))
	others := without(c.Peers, watched)
	w.nsqd("nsqd", others[0].TCPAddress(), others[1].TCPAddress()).publish(t, "orders", "first")
	awaitMessages(t, inbox, "first")
	waitForWatches(t, others, 1)
	must(t, watched.Signal(syscall.SIGCONT))
}

// The configurations have only what each proxy needs to run in a test. HAProxy has the timeouts of Debian's package.
const (
	nginxConfig = `daemon off; master_process off; pid DIR/nginx.pid; error_log stderr;
events {}
http {
	access_log off;
	client_body_temp_path DIR/body; proxy_temp_path DIR/proxy; fastcgi_temp_path DIR/fastcgi;
	uwsgi_temp_path DIR/uwsgi; scgi_temp_path DIR/scgi;
	upstream peers { server PEER1; server PEER2; server PEER3; }
	server { listen ADDRESS; location / { proxy_pass http://peers; } }
}
`
	haproxyConfig = `defaults
	mode MODE
	timeout connect 5s
	timeout client 50s
	timeout server 50s
listen peers
	bind ADDRESS
	server a PEER1
	server b PEER2
	server c PEER3
`
)

func TestDiscoveryWatchesThroughProxies(t *testing.T) {
	t.Parallel()
	for _, proxy := range []struct{ program, mode, flag, config string }{
		{"nginx", "http", "-c", nginxConfig},
		{"haproxy", "http", "-f", haproxyConfig},
		{"haproxy", "tcp", "-f", haproxyConfig},
	} {
		t.Run(proxy.program+" "+proxy.mode, func(t *testing.T) {
			t.Parallel()
			path, err := exec.LookPath(proxy.program)
			if err != nil {
				testutil.SkipMissing(t, proxy.program)
			}
			w := newWorld(t)
			c := w.cluster(3)
			address, file, peers := testutil.FreeAddress(t), filepath.Join(w.dir, "proxy.conf"), c.HTTPAddresses()
			config := strings.NewReplacer("DIR", w.dir, "ADDRESS", address, "MODE", proxy.mode,
				"PEER1", peers[0], "PEER2", peers[1], "PEER3", peers[2]).Replace(proxy.config)
			must(t, os.WriteFile(file, []byte(config), 0o600))
			must(t, w.NewProcess(supervisor.Spec{
				Name: "proxy", Path: path, Args: []string{proxy.flag, file}, Log: filepath.Join(w.dir, "proxy.log"),
			}).Start())
			eventually(t, func(ctx context.Context) error {
				_, _, err := supervisor.Get(ctx, "http://"+address+"/ping")
				return err
			})

			clients := startDiscoveryClients(t, address)
			clients.wantDelivery(t, w, "first", c.TCPAddresses()...)
			clients.wantDelivery(t, w, "second", c.TCPAddresses()...)
			// Had the proxy buffered the streams, the clients would be using long polls.
			waitForWatches(t, c.Peers, 2)
		})
	}
}

// The consumers outlive the restarts, so one that redialed too early would take the other channel's messages. The
// nsqd cannot ask for the channels itself, which leaves them to the repair in every round.
func TestRepairSurvivesRestartsWithAnEmptyDisk(t *testing.T) {
	w := newWorld(t)
	servers := w.lookupPeers(repairFlag)
	channels := []string{"audit", "billing"}
	var received [2]atomic.Int64
	for i, channel := range channels {
		mustPost(t, "http://"+servers.http[0]+"/channel/create?topic=orders&channel="+channel)
		consumer := newConsumer(t, lab.ConsumerConfig{
			Topic: "orders", Channel: channel,
			Handle: func(*nsq.Message) error { received[i].Add(1); return nil },
		})
		must(t, discovery.Connect(consumer.Consumer, "orders", servers.http...))
	}
	n := w.newNSQD(supervisor.NSQDConfig{Name: "nsqd", Lookupds: cutOff(t, servers.tcp...)})
	for round := range 1 + repairTrials(5, 50) {
		must(t, n.Start())
		n.publishBacklog(t, "orders")
		testutil.Eventually(t, func() error {
			for i, channel := range channels {
				if got, want := received[i].Load(), int64(round+1)*backlogSize; got != want {
					return fmt.Errorf("after %d restarts, %s has %d of %d messages", round, channel, got, want)
				}
			}
			return nil
		})
		must(t, n.Kill())
		data := filepath.Join(w.dir, n.Name())
		must(t, os.RemoveAll(data))
		must(t, os.Mkdir(data, 0o700))
	}
}
