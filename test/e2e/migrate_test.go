package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// shell runs commands in the world's directory. lookupctl asks nothing.
func (w *world) shell(ctx context.Context, commands string) (string, error) {
	cmd := exec.CommandContext(ctx, "bash", "-euc", "lookupctl() { command lookupctl --yes \"$@\"; }\n"+commands)
	cmd.Dir = w.dir
	cmd.Env = append(os.Environ(), "PATH="+searchPath(w.t))
	// Kill the whole process group, or lookupctl would outlive an interrupted shell.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// mustShell fails the test if the commands fail. It retries exit code 4, no quorum.
func (w *world) mustShell(commands string) (out string) {
	w.t.Helper()
	ctx := within(w.t, 3*patience)
	err := retryNoQuorum(ctx, func() (err error) {
		out, err = w.shell(ctx, commands)
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitNoQuorum {
			return errNoQuorum
		}
		return err
	})
	if err != nil {
		w.t.Fatalf("%s: %v\n%s", commands, err, out)
	}
	return out
}

// nsqlookupd starts an nsqlookupd 1.3.0 of its own process.
func (w *world) nsqlookupd(name string) (p *supervisor.Process, tcp, http string) {
	w.t.Helper()
	l, err := lab.NewNSQLookupd(w.Group, lab.NSQLookupdConfig{Name: name, Path: nsqlookupdPath(w.t), Dir: w.dir})
	if err != nil {
		w.t.Fatal(err)
	}
	w.start(l)
	return l.Process, l.TCPAddress, l.HTTPAddress
}

// publishSteadily publishes to each nsqd, over a connection that stays open, until stop is called.
func publishSteadily(t *testing.T, topic string, nsqds []*nsqd) (_ *lab.Traffic, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var traffic lab.Traffic
	var wg sync.WaitGroup
	for _, n := range nsqds {
		wg.Go(func() {
			for ctx.Err() == nil { // go-nsq has a data race when it reconnects, so each error gets a new producer.
				p, err := nsq.NewProducer(n.id(), lab.QuietConfig())
				if err != nil {
					t.Error(err)
					return
				}
				for ; err == nil && ctx.Err() == nil; time.Sleep(time.Millisecond) {
					traffic.Publish(1, func(bodies []string) error {
						err = p.Publish(topic, []byte(bodies[0]))
						return err
					})
				}
				p.Stop()
			}
		})
	}
	t.Cleanup(wg.Wait)
	return &traffic, func() { cancel(); wg.Wait() }
}

// stats returns the nsqd's statistics of a topic, or of all topics for "".
func (n *nsqd) stats(t *testing.T, topic string) []nsqstats.Topic {
	t.Helper()
	stats, err := nsqstats.Parse([]byte(mustGet(t, n.url("/stats?format=json"))), topic)
	must(t, err)
	return stats.Topics
}

// consumersOf returns topic, channel and connections, as an nsqd knows them.
func consumersOf(t *testing.T, n *nsqd) (lines []string) {
	t.Helper()
	for _, topic := range n.stats(t, "") {
		for _, c := range topic.Channels {
			for _, client := range c.Clients {
				lines = append(lines, topic.Name+" "+c.Name+" "+client.RemoteAddress)
			}
			lines = append(lines, topic.Name+" "+c.Name)
		}
	}
	slices.Sort(lines)
	return lines
}

// TestMigrateOutput compares the output in docs/migrate.md with that of the programs that the page names.
func TestMigrateOutput(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T, n *network) {
		w := n.documentWorld(t)
		w.startPeers("host")
		for _, host := range []string{"old1", "old2"} {
			w.world.start(w.NewProcess(supervisor.Spec{
				Name: host, Path: nsqlookupdPath(t), Log: filepath.Join(w.dir, host+".log"),
				Args: []string{
					"-broadcast-address", host, "-tcp-address", host + ":4160", "-http-address", host + ":4161",
				},
				Ready: func(ctx context.Context) error { return supervisor.WantOK(ctx, "http://"+host+":4161/ping") },
			}))
		}
		w.startNSQD(supervisor.NSQDConfig{
			Name: "nsqd1", Host: "nsqd1", Ports: supervisor.NSQPorts{TCP: 4150, HTTP: 4151},
			Lookupds: []string{"old1:4160", "old2:4160"},
		})
		must(t, w.run(example{commands: `curl -X POST 'http://nsqd1:4151/topic/create?topic=orders'
curl -X POST 'http://nsqd1:4151/channel/create?topic=orders&channel=billing'`}))
		w.awaitLookup("old1", "nsqd1", "billing")
		w.awaitLookup("old2", "nsqd1", "billing")
		w.runPage("docs/migrate.md")
	})
}

func TestMigratePlanNamesAChannelThatARepairWouldSpread(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, oldTCP, oldHTTP := w.nsqlookupd("old")
	one, two, peer := w.nsqd("one", oldTCP), w.nsqd("two", oldTCP), w.cluster(1).Peers[0]
	mustPost(t, two.url("/topic/create?topic=logs"))
	mustPost(t, one.url("/topic/create?topic=logs"))
	mustPost(t, one.url("/channel/create?topic=logs&channel=host1"))
	eventually(t, func(ctx context.Context) error {
		body, err := get(ctx, oldHTTP, "/lookup?topic=logs")
		if err == nil && (!strings.Contains(body, "host1") || strings.Count(body, "broadcast_address") != 2) {
			err = fmt.Errorf("incomplete: %s", body)
		}
		return err
	})
	out := w.mustShell("lookupctl migrate plan --from " + oldHTTP + " --to " + peer.HTTPAddress())
	if !strings.Contains(out, "their topic without any:\n  logs/host1\n") {
		t.Error(out)
	}
}

// nsqlookupd remembers a channel that was deleted on its only nsqd.
func TestMigrateImportsDeletedChannelOnlyIfThePlanNamesIt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, oldTCP, oldHTTP := w.nsqlookupd("old")
	n, peer := w.nsqd("nsqd", oldTCP), w.cluster(1, "-repair-channels").Peers[0]
	mustPost(t, n.url("/topic/create?topic=orders"))
	create := func(channel string) {
		mustPost(t, n.url("/channel/create?topic=orders&channel="+channel))
		eventually(t, func(ctx context.Context) error {
			body, err := get(ctx, oldHTTP, "/channels?topic=orders")
			if err == nil && !strings.Contains(body, channel) {
				err = fmt.Errorf("no %s in %s", channel, body)
			}
			return err
		})
	}
	createAndDelete := func(channel string) {
		create(channel)
		mustPost(t, n.url("/channel/delete?topic=orders&channel="+channel))
	}
	wantImported := func(want ...string) {
		t.Helper()
		if got, err := lookupTopic(within(t, patience), peer, "orders"); !slices.Equal(got.Channels, want) {
			t.Fatalf("lookupd has %v, %v; want %v", got.Channels, err, want)
		}
	}
	plan := "lookupctl migrate plan --from " + oldHTTP + " --to " + peer.HTTPAddress()

	create("used")
	createAndDelete("abandoned")
	createAndDelete("kept")
	out := w.mustShell(plan)
	if !strings.Contains(out, "2 channels that no running nsqd has:\n  orders/abandoned\n  orders/kept\n") {
		t.Fatal(out)
	}
	w.mustShell("export no_proxy='*'\n" + regexp.MustCompile(`curl .*`).FindString(out)) // It deletes the first one.

	create("new")
	createAndDelete("late")
	out, err := w.shell(within(t, patience), "lookupctl migrate import")
	if err == nil || !strings.Contains(out, "the plan does not name: orders/late\n") {
		t.Fatalf("%v: %s", err, out)
	}
	wantImported("kept", "new", "used")

	if out := w.mustShell(plan); !strings.Contains(out, "1 channel that no running nsqd has:\n  orders/late\n") {
		t.Fatal(out)
	}
	w.mustShell("lookupctl migrate import")
	wantImported("kept", "late", "new", "used")
}

// TestMigrate does what docs/migrate.md says, with traffic: to lookupd, back, and there for good.
func TestMigrate(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		oldDies   bool   // one nsqlookupd is dead from the start of the migration
		adminCIDR string // from which nsqadmin takes changes
		interrupt bool   // each step is killed once
	}{
		"as documented":     {adminCIDR: "127.0.0.1/8"},
		"with all troubles": {oldDies: true, adminCIDR: "192.0.2.0/24", interrupt: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			_, tcp1, http1 := w.nsqlookupd("old1")
			second, tcp2, http2 := w.nsqlookupd("old2")
			var nsqds []*nsqd
			for i := range 3 {
				nsqds = append(nsqds, w.nsqd(fmt.Sprint("nsqd-", i), tcp1, tcp2))
				nsqds[i].publish(t, "orders", "first")
			}
			if status, answer := post(t, "http://"+http1+"/channel/create?topic=waiting&channel=later", "", ""); status != 200 {
				t.Fatal(answer)
			}
			admin := w.startNSQAdmin(supervisor.NSQAdminConfig{Lookupds: []string{http1, http2}, Args: []string{"-allow-config-from-cidr", test.adminCIDR}})
			for _, lookupd := range []string{http1, http2} { // the consumer asks each once, and then after minutes
				eventually(t, func(ctx context.Context) error {
					body, err := get(ctx, lookupd, "/lookup?topic=orders")
					for _, n := range nsqds {
						if err == nil && !strings.Contains(body, fmt.Sprintf(`"tcp_port":%d`, n.ports.TCP)) {
							err = fmt.Errorf("no %s in %s", n.Name(), body)
						}
					}
					return err
				})
			}
			in := newInbox(t, "orders")
			if err := in.ConnectToNSQLookupds([]string{http1, http2}); err != nil {
				t.Fatal(err)
			}
			eventually(t, func(context.Context) error {
				if n := in.Stats().Connections; n != len(nsqds) {
					return fmt.Errorf("%d connections", n)
				}
				return nil
			})
			traffic, stopPublishing := publishSteadily(t, "orders", nsqds)
			before := make([][]string, len(nsqds))
			eventually(t, func(context.Context) error {
				for i, n := range nsqds {
					if before[i] = consumersOf(t, n); len(before[i]) != 2 {
						return fmt.Errorf("%s: the consumer has not subscribed: %v", n.Name(), before[i])
					}
				}
				return nil
			})
			c := w.cluster(3)
			if test.oldDies {
				if err := second.Kill(); err != nil {
					t.Fatal(err)
				}
			}
			words := strings.NewReplacer("old1:4161", http1, "old2:4161", http2,
				"migrate plan", "migrate plan --nsqadmin "+strings.TrimPrefix(admin, "http://"),
				"host1:4161", c.Peers[0].HTTPAddress(), "host2:4161", c.Peers[1].HTTPAddress(),
				"host3:4161", c.Peers[2].HTTPAddress())
			var blocks []string
			for _, e := range examplesOf(t, "docs/migrate.md") {
				blocks = append(blocks, words.Replace(e.commands))
			}
			run := func(blocks ...string) {
				t.Helper()
				for _, block := range blocks {
					if test.interrupt {
						for _, after := range []time.Duration{10 * time.Millisecond, 50 * time.Millisecond} {
							killed, cancel := context.WithTimeout(t.Context(), after)
							_, _ = w.shell(killed, block)
							cancel()
						}
					}
					t.Logf("%s%s", block, w.mustShell(block))
				}
			}
			known := func(p string, want bool) {
				t.Helper()
				eventually(t, func(ctx context.Context) error {
					_, body, err := supervisor.Get(ctx, "http://"+p+"/lookup?topic=orders")
					for _, n := range nsqds {
						if has := strings.Contains(string(body), fmt.Sprintf(`"tcp_port":%d`, n.ports.TCP)); err == nil && has != want {
							return fmt.Errorf("%s: %s", p, body)
						}
					}
					return err
				})
			}
			const back = 6 // the block of the way back
			const cutover = back - 1
			run(blocks[:cutover]...)
			// To lookupd, a lookup from the consumer's host means that it has moved.
			lookUpAs(t, c.Peers[0], "orders", "go-nsq")
			run(blocks[cutover : back+1]...)
			known(http1, true)
			known(c.Peers[0].HTTPAddress(), true) // for consumers that have not moved yet
			// Without the flag, the command waits for three minutes to see whether that lookup is repeated.
			run(strings.TrimSpace(blocks[back+1]) + " --ignore-clients")
			known(http1, true)
			known(c.Peers[0].HTTPAddress(), false)
			run(blocks[1:back]...)
			known(http1, false)
			known(c.Peers[0].HTTPAddress(), true)
			for command, want := range map[string]string{blocks[1]: "add      connects no nsqd", "lookupctl migrate verify": "The nsqds use lookupd alone"} {
				if out, err := w.shell(within(t, patience), command); err != nil || !strings.Contains(out, want) {
					t.Errorf("%s after the cutover: %v, want %q:\n%s", command, err, want, out)
				}
			}
			run(blocks[2:back]...) // The guide repeats these steps for an nsqd that restarted with its old settings.
			known(http1, false)
			if got, err := lookupTopic(within(t, patience), c.Peers[1], "waiting"); err != nil || !slices.Equal(got.Channels, []string{"later"}) {
				t.Errorf("topic waiting has channels %v, %v", got.Channels, err)
			}
			if test.adminCIDR == "127.0.0.1/8" {
				if answer := mustAskAdmin(t, http.MethodGet, admin+"/api/topics/orders", nil); len(answer.Nodes) != len(nsqds) {
					t.Errorf("nsqadmin sees %d nsqds", len(answer.Nodes))
				}
			}
			// Back once more, without one peer or without all.
			dying := c.Peers
			if !test.oldDies {
				nsqds = append(nsqds, w.nsqd("late", c.TCPAddresses()...)) // was started for lookupd
				nsqds[3].publish(t, "orders", "late")
				known(c.Peers[1].HTTPAddress(), true)
				dying = c.Peers[:1]
			}
			for _, p := range dying {
				if err := p.Kill(); err != nil {
					t.Fatal(err)
				}
			}
			run(blocks[back])
			known(http1, true)
			for i, n := range nsqds[:3] {
				if got := consumersOf(t, n); !slices.Equal(got, before[i]) {
					t.Errorf("%s: channels and connections are %v, were %v", n.Name(), got, before[i])
				}
			}
			stopPublishing()
			must(t, errors.Join(traffic.Errors()...))
			awaitMessages(t, in, traffic.Acknowledged()...)
		})
	}
}
