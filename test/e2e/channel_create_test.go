package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
)

// depths has the number of waiting messages in each channel of a topic.
type depths map[string]int64

// hasTopic returns an error unless a topic has exactly these channels, and is paused or not.
func (n *nsqd) hasTopic(ctx context.Context, name string, paused bool, want depths) error {
	topic, found, err := statsClient.Topic(ctx, targetOf(n), name)
	got := depths{}
	for _, c := range topic.Channels {
		got[c.Name] = c.Depth
	}
	if err == nil && (!found || topic.Paused != paused || !maps.Equal(got, want)) {
		err = fmt.Errorf("topic %s on %s: found %v, paused %v, channels %v; want paused %v, channels %v",
			name, n.Name(), found, topic.Paused, got, paused, want)
	}
	return err
}

func (n *nsqd) waitTopic(t *testing.T, name string, paused bool, want depths) {
	t.Helper()
	eventually(t, func(ctx context.Context) error { return n.hasTopic(ctx, name, paused, want) })
}

// waitChannel waits until a channel is in the registry. /channels would also name one that is not committed yet.
func waitChannel(t *testing.T, p *supervisor.Peer, topic, channel string) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		var state api.TopicState
		err := getJSON(ctx, p, "/v1/topics/"+topic, &state)
		if err == nil && !slices.Contains(state.Channels, channel) {
			err = fmt.Errorf("topic %s has the channels %q", topic, state.Channels)
		}
		return err
	})
}

// createScene is a topic that has a backlog and no channel, on an nsqd that cannot fetch channels.
type createScene struct {
	w    *world
	peer *supervisor.Peer
	n    *proxiedNSQD
}

func newCreateScene(t *testing.T, flags ...string) createScene {
	t.Helper()
	s := createScene{w: newWorld(t)}
	s.peer = s.w.cluster(1, flags...).Peers[0]
	s.n = s.w.proxiedNSQD(t, "nsqd", cutOff(t, s.peer.TCPAddress())...)
	s.w.start(s.n)
	s.n.publishBacklog(t, "orders")
	showEverywhere(t, []*supervisor.Peer{s.peer}, "orders", s.n.id())
	return s
}

// start starts lookupctl channel create. wait checks its exit code and returns its output.
func (s createScene) start(t *testing.T, args string) (_ *os.Process, wait func(code int) string) {
	t.Helper()
	cmd := exec.CommandContext(within(t, patience), lookupctlPath(t),
		strings.Fields("-a "+s.peer.HTTPAddress()+" channel create orders "+args)...)
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	must(t, cmd.Start())
	return cmd.Process, func(code int) string {
		t.Helper()
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != code {
			t.Fatalf("%s: %v, want exit code %d\n%s", cmd, err, code, &out)
		}
		return out.String()
	}
}

func (s createScene) create(t *testing.T, args string) string {
	t.Helper()
	_, wait := s.start(t, args)
	return wait(0)
}

func (s createScene) wantPauseRequests(t *testing.T, want int) {
	t.Helper()
	if got := s.n.requestsWith("pause?"); len(got) != want {
		t.Errorf("the nsqd has received %q, want %d such requests", got, want)
	}
}

func TestChannelCreateSharesTheBacklog(t *testing.T) {
	t.Parallel()
	s := newCreateScene(t)
	fetching, blind := s.w.nsqd("fetching", s.peer.TCPAddress()), s.w.nsqd("blind", cutOff(t, s.peer.TCPAddress())...)
	waitSession(t, s.peer, fetching.id(), "open", s.peer)
	waitSession(t, s.peer, blind.id(), "open", s.peer)
	s.create(t, "audit tail#ephemeral")
	s.create(t, "billing shipping --everywhere")
	s.n.wantBacklog(t, "orders")
	fetching.waitRepaired(t, "orders")
	blind.waitRepaired(t, "orders")
	s.wantPauseRequests(t, 3) // The unpause is sent twice.

	s.create(t, "late --everywhere")
	s.n.waitTopic(t, "orders", false,
		depths{"audit": backlogSize, "billing": backlogSize, "shipping": backlogSize, "late": 0})
	s.wantPauseRequests(t, 3)
}

func TestChannelCreateSharesOneRepair(t *testing.T) {
	t.Parallel()
	s := newCreateScene(t, repairFlag)
	s.create(t, "audit billing shipping")
	s.n.wantBacklog(t, "orders")
	waitNoRepairs(t, s.peer)
	s.wantPauseRequests(t, 3) // The leader pauses once, and unpauses twice.
}

func TestChannelCreateSpreadsNoPerHostChannel(t *testing.T) {
	t.Parallel()
	s := newCreateScene(t, repairFlag)
	other := s.w.nsqd("other", s.peer.TCPAddress())
	mustPost(t, other.url("/topic/create?topic=orders"))
	mustPost(t, other.url("/channel/create?topic=orders&channel=theirs"))
	waitChannel(t, s.peer, "orders", "theirs")
	s.create(t, "ours --nsqd "+s.n.id())
	s.n.waitTopic(t, "orders", false, depths{"ours": backlogSize})
	s.create(t, "shared") // The leader would create the other channels no later than this one.
	s.n.waitTopic(t, "orders", false, depths{"ours": backlogSize, "shared": 0})
	other.waitTopic(t, "orders", false, depths{"theirs": 0, "shared": 0})
}

func TestChannelCreateKeepsAPause(t *testing.T) {
	t.Parallel()
	s := newCreateScene(t)
	mustPost(t, s.n.url("/topic/pause?topic=orders"))
	s.create(t, "audit")
	if out := s.create(t, "billing --everywhere"); !strings.Contains(out, "stays paused") {
		t.Errorf("no warning in:\n%s", out)
	}
	s.n.waitTopic(t, "orders", true, depths{"audit": 0, "billing": 0})
	s.wantPauseRequests(t, 0)
}

func TestChannelCreateFinishesAfterAnInterrupt(t *testing.T) {
	t.Parallel()
	s := newCreateScene(t)
	held := s.n.holdAt("orders", repairStep{"/channel/create", "delayed"})
	process, wait := s.start(t, "audit billing shipping --everywhere")
	held.wait(t)
	must(t, process.Signal(os.Interrupt))
	stays(t, time.Now().Add(200*time.Millisecond), func(ctx context.Context) error {
		return s.n.hasTopic(ctx, "orders", true, nil)
	})
	held.release()
	wait(0)
	s.n.wantBacklog(t, "orders")
}

// After a failure, the command that lookupctl prints must finish the work. So must the one that a second run prints.
func TestChannelCreateSaysHowToFinish(t *testing.T) {
	t.Parallel()
	steps := []repairStep{{"/topic/pause", "before"}, {"/channel/create", "before"}, {"/topic/unpause", "never"}}
	concurrently(t, 2*len(steps), 2, func(t *testing.T, i int) {
		s := newCreateScene(t)
		s.create(t, "audit billing")
		held := s.n.holdAt("orders", steps[i/2])
		_, wait := s.start(t, "shipping --everywhere")
		held.wait(t)
		held.release()
		out := wait(1)
		if i%2 == 1 {
			out = s.create(t, "shipping --everywhere")
		}
		advice := regexp.MustCompile(`paused.*: (curl .*)`).FindStringSubmatch(out)
		if advice == nil {
			t.Fatalf("no state and command in:\n%s", out)
		}
		s.w.mustShell(advice[1])
		s.n.wantBacklog(t, "orders")
	})
}

// The leader or lookupctl is delayed at each step while the other one does its work.
func TestChannelCreateDuringARepair(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/stats", "/topic/pause", "/channel/create", "/topic/unpause"} {
		t.Run("leader"+path, func(t *testing.T) {
			s := newCreateScene(t, repairFlag)
			held := s.n.holdAt("orders", repairStep{path, "delayed"})
			s.create(t, "audit billing shipping")
			held.wait(t)
			s.create(t, "shipping --everywhere")
			held.release()
			waitNoRepairs(t, s.peer)
			s.n.wantBacklog(t, "orders")
		})
		t.Run("lookupctl"+path, func(t *testing.T) {
			s := newCreateScene(t, repairFlag)
			held := s.n.holdAt("orders", repairStep{path, "delayed"})
			_, wait := s.start(t, "audit billing shipping --everywhere")
			held.wait(t)
			for _, channel := range repairedChannels {
				eventually(t, func(ctx context.Context) error {
					topic, _, err := statsClient.Topic(ctx, targetOf(s.n.nsqd), "orders")
					if _, exists := topic.Channel(channel); err == nil && !exists {
						err = fmt.Errorf("the leader has not created channel %s", channel)
					}
					return err
				})
			}
			held.release()
			wait(0)
			waitNoRepairs(t, s.peer)
			s.n.wantBacklog(t, "orders")
		})
	}
}

// Lookups omit an nsqd that awaits a repair. lookupctl must still learn which channels it lacks.
func TestChannelCreateOnAHiddenNSQD(t *testing.T) {
	t.Parallel()
	s := newCreateScene(t, repairFlag)
	s.create(t, "audit billing")
	n := s.w.proxiedNSQD(t, "hidden", cutOff(t, s.peer.TCPAddress())...)
	s.w.start(n)
	held := n.holdAt("orders", repairStep{"/stats", "never"})
	n.publishBacklog(t, "orders")
	held.wait(t)
	s.create(t, "shipping --nsqd "+n.id())
	held.release()
	n.wantBacklog(t, "orders")
}

// waitNoRepairs waits until lookupd has no topic paused, and no nsqd lacks a channel of the topic "orders".
func waitNoRepairs(t *testing.T, p *supervisor.Peer) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		var topic api.TopicState
		var status api.Status
		err := errors.Join(getJSON(ctx, p, "/v1/topics/orders", &topic), getJSON(ctx, p, api.PathStatus, &status))
		if err == nil && len(status.Pauses)+len(topic.Hidden)+len(topic.MissingChannels) > 0 {
			err = fmt.Errorf("pauses %+v, topic %+v", status.Pauses, topic)
		}
		return err
	})
}
