package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

const (
	sceneChannel  = "work"
	sceneMemQueue = 100 // Messages beyond this number go to disk, or are dropped if the channel is ephemeral.
)

// scene is a cluster with two nsqds, on which one case of TestWhy stages a state of its own topic.
type scene struct {
	*world
	t       *testing.T
	cluster *supervisor.Cluster
	a, b    *nsqd
	topic   string
	channel string   // the channel that the diagnosis selects, or "" for all
	flags   []string // further flags of the diagnosis
}

func newScene(t *testing.T, peers int, peerArgs ...string) scene {
	t.Helper()
	s := scene{world: newWorld(t), t: t, channel: sceneChannel}
	s.cluster = s.world.cluster(peers, append(peerArgs, stableLeader)...)
	s.a, s.b = s.addNSQD("a"), s.addNSQD("b")
	return s
}

func (s *scene) freePorts(n int) []int {
	ports, err := testutil.FreePorts(n)
	must(s.t, err)
	return ports
}

func (s *scene) addNSQD(name string, args ...string) *nsqd {
	ports := s.freePorts(2)
	return s.startAt(supervisor.NSQPorts{TCP: ports[0], HTTP: ports[1]}, name, s.cluster.TCPAddresses(), args...)
}

// startAt starts an nsqd on the given ports. Its name selects its data directory.
func (s *scene) startAt(ports supervisor.NSQPorts, name string, lookupds []string, args ...string) *nsqd {
	return s.startNSQD(supervisor.NSQDConfig{
		Name: "nsqd-" + name, Ports: ports, Host: supervisor.Loopback, Lookupds: lookupds,
		Args: append(args, "-mem-queue-size="+strconv.Itoa(sceneMemQueue)),
	})
}

// sh runs commands in which lookupctl uses the scene's cluster.
func (s *scene) sh(commands string) string {
	s.t.Helper()
	w := *s.world
	w.t = s.t
	return w.mustShell("export NO_PROXY=127.0.0.1 no_proxy=127.0.0.1 LOOKUPD_ADDR=" +
		strings.Join(s.cluster.HTTPAddresses(), ",") + "\n" + commands)
}

// ctl runs lookupctl, decodes its output and returns its exit code.
func (s *scene) ctl(into any, args ...string) int {
	s.t.Helper()
	args = append(args, "-o=json", "--timeout=30s", "-a", strings.Join(s.cluster.HTTPAddresses(), ","))
	cmd := exec.CommandContext(within(s.t, 2*patience), lookupctlPath(s.t), args...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, exit := cmd.Output()
	if err := json.Unmarshal(out, into); err != nil {
		s.t.Fatalf("lookupctl %v: %v, %v\n%s%s", args, exit, err, out, &stderr)
	}
	return cmd.ProcessState.ExitCode()
}

// diagnosis is the JSON output of 'lookupctl why', as a script reads it.
type diagnosis struct {
	Verdict, Cause  string
	Level           api.Level
	Findings        []whyFinding
	NSQDs, Channels []json.RawMessage
}

type whyFinding struct {
	Cause, Topic, Channel, What, Command string
	Level                                api.Level
	NSQDs                                []string
}

// why diagnoses the given names, and checks that the exit code is that of the level.
func (s *scene) why(names ...string) (d diagnosis) {
	s.t.Helper()
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	code := s.ctl(&d, slices.Concat([]string{"why", "--exit-code", "--interval=1s"}, names, s.flags)...)
	byExitCode := []api.Level{api.LevelOK, api.LevelWarn, api.LevelCrit, api.LevelUnknown}
	if want := slices.Index(byExitCode, d.Level); code != want {
		s.t.Errorf("exit code %d for level %q, want %d", code, d.Level, want)
	}
	return d
}

// on changes the scene's topic or channel on an nsqd, with a path such as "/channel/pause".
func (s *scene) on(n *nsqd, path string) {
	s.t.Helper()
	mustPost(s.t, n.url(path+"?"+url.Values{"topic": {s.topic}, "channel": {s.channel}}.Encode()))
}

// offer creates the topic on the nsqds, and waits until lookups return them.
func (s *scene) offer(nsqds ...*nsqd) {
	s.t.Helper()
	for _, n := range nsqds {
		s.on(n, "/topic/create")
	}
	s.awaitListed(len(nsqds))
}

func (s *scene) awaitListed(nsqds int) {
	s.t.Helper()
	eventually(s.t, func(ctx context.Context) error {
		topic, err := lookupTopic(ctx, s.cluster.Running()[0], s.topic)
		if err == nil && len(topic.Producers) != nsqds {
			err = fmt.Errorf("lookups return %d nsqds, want %d", len(topic.Producers), nsqds)
		}
		return err
	})
}

// queue creates the topic and the channel on the nsqds, and leaves a number of messages in each channel.
func (s *scene) queue(messages int, nsqds ...*nsqd) {
	s.t.Helper()
	s.offer(nsqds...)
	for _, n := range nsqds {
		s.on(n, "/channel/create")
		s.publish(n, messages)
	}
}

// publish sends messages and waits until nsqd has copied them to the channels.
func (s *scene) publish(n *nsqd, messages int) {
	s.t.Helper()
	if messages > 0 {
		mustRequest(s.t, http.MethodPost, n.url("/mpub?topic="+s.topic), strings.Repeat("m\n", messages))
		s.await(n, func(t nsqstats.Topic) bool { return t.Depth == 0 || t.Paused || len(t.Channels) == 0 })
	}
}

// await waits for a state of the topic on an nsqd.
func (s *scene) await(n *nsqd, holds func(nsqstats.Topic) bool) {
	s.t.Helper()
	testutil.Eventually(s.t, func() error {
		body := mustGet(s.t, n.url("/stats?format=json&topic="+s.topic))
		stats, err := nsqstats.Parse([]byte(body), s.topic)
		if err == nil && (len(stats.Topics) == 0 || !holds(stats.Topics[0])) {
			err = errors.New("unexpected statistics: " + body)
		}
		return err
	})
}

func (s *scene) awaitChannel(n *nsqd, holds func(nsqstats.Channel) bool) {
	s.t.Helper()
	s.await(n, func(t nsqstats.Topic) bool {
		c, ok := t.Channel(s.channel)
		return ok && holds(c)
	})
}

func (s *scene) awaitConsumers(count int, nsqds ...*nsqd) {
	s.t.Helper()
	for _, n := range nsqds {
		s.awaitChannel(n, func(c nsqstats.Channel) bool { return len(c.Clients) == count })
	}
}

// awaitCheck waits until a rule of /v1/check has a finding, and returns it.
func (s *scene) awaitCheck(rule string) (found api.Finding) {
	s.t.Helper()
	eventually(s.t, func(ctx context.Context) error {
		var check api.Check
		err := getJSON(ctx, s.cluster.Running()[0], api.PathCheck, &check)
		for _, found = range check.Findings {
			if found.Rule == rule && (found.Level == api.LevelWarn || found.Level == api.LevelCrit) {
				return nil
			}
		}
		return errors.Join(err, errors.New("no finding of rule "+rule))
	})
	return found
}

// every calls fn at an interval until the test ends or stop is called.
func (s *scene) every(interval time.Duration, fn func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var loop sync.WaitGroup
	loop.Go(func() {
		for ticks := time.Tick(interval); ctx.Err() == nil; {
			fn(ctx)
			select {
			case <-ticks:
			case <-ctx.Done():
			}
		}
	})
	stop = func() { cancel(); loop.Wait() }
	s.t.Cleanup(stop)
	return stop
}

// stream publishes batches of messages until the test ends.
func (s *scene) stream(n *nsqd, batch int, interval time.Duration) {
	s.every(interval, func(ctx context.Context) {
		_, err := withQuorum(ctx, http.MethodPost, n.url("/mpub?topic="+s.topic), strings.Repeat("m\n", batch))
		if err != nil && ctx.Err() == nil {
			s.t.Error(err)
		}
	})
}

// consumer starts a go-nsq consumer that discovers its nsqds through the cluster. Both arguments may be nil.
func (s *scene) consumer(configure func(*nsq.Config), handle nsq.HandlerFunc) *lab.Consumer {
	s.t.Helper()
	consumer, err := lab.NewConsumer(lab.ConsumerConfig{
		Topic: s.topic, Channel: s.channel, PollInterval: 250 * time.Millisecond, Handle: handle,
		Configure: func(c *nsq.Config) {
			c.MaxInFlight, c.LookupdPollJitter = 200, 0
			if configure != nil {
				configure(c)
			}
		},
	})
	must(s.t, err)
	must(s.t, consumer.ConnectToNSQLookupds(s.cluster.HTTPAddresses()))
	s.t.Cleanup(consumer.Stop)
	return consumer
}

// consume starts a consumer that works, and waits until it has connected to the nsqds.
func (s *scene) consume(nsqds ...*nsqd) {
	s.t.Helper()
	s.consumer(nil, nil)
	for _, n := range nsqds {
		s.awaitChannel(n, func(c nsqstats.Channel) bool {
			return slices.ContainsFunc(c.Clients, func(c nsqstats.Client) bool { return c.Ready > 1 })
		})
	}
}

// subscriber is a consumer's connection to one nsqd, which can misbehave in ways that go-nsq does not allow.
type subscriber struct {
	ready    int
	identify map[string]any
	respond  func(nsq.MessageID) *nsq.Command // If it is nil, messages get no response.
}

func finishAfter(delay time.Duration) func(nsq.MessageID) *nsq.Command {
	return func(id nsq.MessageID) *nsq.Command {
		time.Sleep(delay)
		return nsq.Finish(id)
	}
}

// subscribe connects a subscriber, and returns when nsqd has accepted it.
func (s *scene) subscribe(n *nsqd, sub subscriber) (disconnect func()) {
	s.t.Helper()
	disconnect, err := s.trySubscribe(n, sub)
	must(s.t, err)
	s.t.Cleanup(disconnect)
	return disconnect
}

func (s *scene) trySubscribe(n *nsqd, sub subscriber) (disconnect func(), _ error) {
	identity := map[string]any{"hostname": "consumer", "user_agent": "test", "output_buffer_size": -1}
	maps.Copy(identity, sub.identify)
	identify, err := nsq.Identify(identity)
	if err != nil {
		return nil, err
	}
	conn, err := net.Dial("tcp", supervisor.Address(n.ports.TCP))
	if err != nil {
		return nil, err
	}
	request := bytes.NewBuffer(slices.Clone(nsq.MagicV2))
	for _, command := range []*nsq.Command{identify, nsq.Subscribe(s.topic, s.channel), nsq.Ready(sub.ready)} {
		_, _ = command.WriteTo(request) // Writing to a buffer cannot fail.
	}
	_, err = request.WriteTo(conn)
	for i := 0; i < 2 && err == nil; i++ { // IDENTIFY and SUB have a response.
		_, err = nsq.ReadResponse(conn, 0)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	go sub.serve(conn)
	return func() { _ = conn.Close() }, nil
}

// serve responds to messages and heartbeats until the connection is closed.
func (sub subscriber) serve(conn net.Conn) {
	for {
		frame, data, err := nsq.ReadUnpackedResponse(conn, 0)
		if err != nil {
			return
		}
		response := nsq.Nop()
		if message, err := nsq.DecodeMessage(data); frame == nsq.FrameTypeMessage && err == nil && sub.respond != nil {
			response = sub.respond(message.ID)
		}
		_, _ = response.WriteTo(conn) // The next read reports a closed connection.
	}
}

// awaitNSQDs waits until this many nsqds are connected.
func (s *scene) awaitNSQDs(count int) {
	s.t.Helper()
	eventually(s.t, func(ctx context.Context) error {
		all, err := nodes(ctx, s.cluster.Running()[0])
		if err == nil && len(all) != count {
			err = fmt.Errorf("%d nsqds are connected, want %d", len(all), count)
		}
		return err
	})
}

// awaitRegisteredChannel waits until an nsqd has registered the channel. A late registration would
// undo a deletion.
func (s *scene) awaitRegisteredChannel() {
	s.t.Helper()
	testutil.Eventually(s.t, func() error {
		debug := mustGet(s.t, s.cluster.Peers[0].URL("/debug"))
		if !strings.Contains(debug, fmt.Sprintf(`"channel:%s:%s":[{`, s.topic, s.channel)) {
			return errors.New("the channel is not registered")
		}
		return nil
	})
}
