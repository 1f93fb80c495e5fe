package e2e_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// remedy does what a finding advises. command is the command that the finding printed.
type remedy func(command string)

// whyCase is an incident or a healthy state.
type whyCase struct {
	name  string
	cause string
	says  string // a pattern for the verdict, which covers the advice that the remedy follows
	// stage returns once the state is established. For an incident it returns the remedy, otherwise nil.
	stage func(s *scene) remedy

	// A case that affects whole nsqds or peers would disturb the others, so it gets a cluster of this size.
	peers    int
	peerArgs []string

	needsName bool // The incident can only be found by naming the topic or channel.
	inCheck   bool // 'lookupctl check' must report the same nsqd.
}

// TestWhyWithoutQuorum diagnoses a topic that was created during an outage, before and after the survivor restarts.
func TestWhyWithoutQuorum(t *testing.T) {
	t.Parallel()
	for mode, want := range map[string][]string{
		"error": {"no_quorum", "topic_unregistered"},
		"stale": {"no_quorum"},
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s := newScene(t, 2, "-on-no-quorum="+mode)
			s.topic = "old"
			s.offer(s.a)
			survivor := s.cluster.Peers[0]
			must(t, s.cluster.Peers[1].Kill())
			diagnose := func(want ...string) {
				t.Helper()
				eventually(t, func(ctx context.Context) error {
					return says(ctx, survivor, "/v1/status", http.StatusOK, `"state":"no_quorum"`)
				})
				var d diagnosis
				const exitNoQuorum = 4
				if code := s.ctl(&d, "why", "--interval=1s", "new"); code != exitNoQuorum {
					t.Errorf("exit code %d, want %d", code, exitNoQuorum)
				}
				var got []string
				for _, f := range d.Findings {
					got = append(got, f.Cause)
				}
				// Reconnecting an nsqd would not help, and would interrupt fallback responses.
				if !slices.Equal(got, want) || strings.Contains(d.Verdict, "curl") {
					t.Errorf("got %s, want causes %v", mustJSON(d), want)
				}
			}
			s.topic = "new"
			s.on(s.a, "/topic/create")
			s.subscribe(s.a, subscriber{ready: 1})
			eventually(t, func(ctx context.Context) error {
				return says(ctx, survivor, "/channels?topic=new", http.StatusOK, s.channel)
			})
			diagnose(want...)

			must(t, survivor.Kill())
			must(t, survivor.Start())
			diagnose("no_quorum", "stats_unavailable")
		})
	}
}

func TestWhyReportsADepartureOnlyForItsTopics(t *testing.T) {
	t.Parallel()
	s := newScene(t, 3)
	s.topic = "other"
	s.serving(s.b)
	s.topic = "shared"
	s.serving(s.a, s.b)
	s.stop(s.a, 1)
	s.awaitNSQDs(1)
	for topic, want := range map[string]string{"other": "none", "shared": "nsqd_left"} {
		if d := s.why(topic); d.Cause != want {
			t.Errorf("%s: got %s, want cause %q", topic, mustJSON(d), want)
		}
	}
}

// TestWhy stages incidents and healthy states with real nsqds. An incident must get its true cause first, at the
// first attempt, and following the advice must end it. A healthy state must raise no finding. Other tests do not run
// meanwhile, because a consumer that gets no CPU time really is stuck.
func TestWhy(t *testing.T) {
	shared := newScene(t, 3)
	// The cases mostly wait, so they do not use t.Parallel, which would run only as many as there are cores.
	var cases sync.WaitGroup
	semaphore := make(chan struct{}, 10)
	for _, c := range slices.Concat(nsqdIncidents, channelIncidents, healthyStates) {
		semaphore <- struct{}{}
		cases.Go(func() {
			defer func() { <-semaphore }()
			t.Run(c.name, func(t *testing.T) {
				s := shared
				if c.peers > 0 {
					s = newScene(t, c.peers, c.peerArgs...)
				}
				s.t, s.topic = t, strings.ReplaceAll(c.name, " ", "_")
				c.run(t, &s)
			})
		})
	}
	cases.Wait()
}

// possiblyIntended lists the causes that a deploy, a batch job, a burst or an operator's decision also produces.
var possiblyIntended = []string{
	"topic_paused", "channel_paused", "no_channel", "channel_missing",
	"no_consumer", "consumer_elsewhere", "consumer_reconnecting",
	"consumer_not_ready", "max_in_flight_low", "messages_requeued",
	"messages_dropped", "backlog_growing", "no_progress",
}

func (c whyCase) run(t *testing.T, s *scene) {
	remedy := c.stage(s)
	d := s.why(s.topic, s.channel)
	t.Log(d.Verdict)
	if d.Cause != cmp.Or(c.cause, "none") || !regexp.MustCompile("(?s)"+c.says).MatchString(d.Verdict) {
		t.Fatalf("got %s, want cause %q and a verdict that matches %q", mustJSON(d), c.cause, c.says)
	}
	if d.Level == api.LevelCrit && slices.Contains(possiblyIntended, d.Cause) {
		t.Errorf("a state that may be intended is critical: %s", mustJSON(d))
	}
	overall := slices.DeleteFunc(s.why().Findings, func(p whyFinding) bool {
		return c.peers == 0 && p.Topic != s.topic && p.Topic != "" // It belongs to another case.
	})
	if remedy == nil {
		if d.Level != api.LevelOK || len(d.Findings)+len(overall) > 0 {
			t.Fatalf("a healthy state has findings: %s, and without a topic %s", mustJSON(d), mustJSON(overall))
		}
		return
	}
	if !c.needsName && (len(overall) == 0 || overall[0].Cause != c.cause) {
		t.Errorf("without a topic: got %s, want cause %q first", mustJSON(overall), c.cause)
	}
	if first := d.Findings[0]; c.inCheck {
		var check api.Check
		s.ctl(&check, "check")
		if !slices.ContainsFunc(check.Findings, func(f api.Finding) bool {
			sameLevel := f.Level == first.Level || first.Level == api.LevelUnknown
			return f.Subject == first.NSQDs[0] && (sameLevel || first.Topic != "") // check counts no messages.
		}) || c.cause != "nsqd_gone" && strings.Contains(strings.ToLower(mustJSON(check)), "start it again") {
			t.Errorf("check disagrees with %s: %s", mustJSON(first), mustJSON(check))
		}
	}
	remedy(d.Findings[0].Command)
	testutil.Eventually(t, func() error {
		d := s.why(s.topic, s.channel)
		if d.Level == api.LevelOK && c.peers > 0 && len(d.NSQDs) == 0 { // An nsqd has left for good.
			d = s.why()
		}
		if d.Level != api.LevelOK {
			return errors.New("the advice has not ended the incident: " + d.Verdict)
		}
		return nil
	})
}

// serving stages a topic that works on the given nsqds.
func (s *scene) serving(nsqds ...*nsqd) {
	s.t.Helper()
	s.queue(0, nsqds...)
	s.consume(nsqds...)
}

// runCommand is the remedy that runs the printed command as it is.
func (s *scene) runCommand(command string) {
	if _, err := exec.LookPath("curl"); err != nil && strings.Contains(command, "curl") {
		testutil.SkipMissing(s.t, "curl")
	}
	s.sh(command)
}

// setAddress returns the remedy that fills in the printed 'nsqd address' command with the true address of an nsqd.
func (s *scene) setAddress(n *nsqd) remedy {
	address := fmt.Sprintf("%s --http-port %d", n.id(), n.ports.HTTP)
	return func(command string) {
		s.sh(strings.NewReplacer("NETWORK", "127.0.0.0/8", "HOST:PORT", address).Replace(command))
	}
}

// stop shuts an nsqd down, and waits until the given number of nsqds is left for the topic.
func (s *scene) stop(n *nsqd, left int) {
	s.t.Helper()
	must(s.t, n.Stop(patience))
	s.awaitListed(left)
}

var nsqdIncidents = []whyCase{
	{
		// nsqd sends a heartbeat every 15 s, so the timeout cannot be shorter.
		name: "silent nsqd", peers: 1, peerArgs: []string{"-inactive-producer-timeout=20s"},
		cause: "nsqd_silent", says: "is silent.*may be frozen", inCheck: true,
		stage: func(s *scene) remedy {
			s.serving(s.a, s.b)
			must(s.t, s.a.Signal(syscall.SIGSTOP))
			s.awaitListed(1)
			return func(string) { must(s.t, s.a.Signal(syscall.SIGCONT)) }
		},
	},
	{
		name: "tombstone", peers: 1, peerArgs: []string{"-tombstone-lifetime=20s"},
		cause: "topic_tombstoned", says: "Wait: the tombstone ends by itself",
		stage: func(s *scene) remedy {
			s.serving(s.a)
			s.sh("lookupctl topic tombstone " + s.topic + " " + supervisor.Address(s.a.ports.HTTP))
			return func(string) { s.awaitListed(1) }
		},
	},
	{
		name: "frozen nsqd", peers: 1, cause: "nsqd_hangs", says: "may be frozen", inCheck: true,
		stage: func(s *scene) remedy {
			s.serving(s.a, s.b)
			must(s.t, s.a.Signal(syscall.SIGSTOP))
			return func(string) { must(s.t, s.a.Signal(syscall.SIGCONT)) }
		},
	},
	{
		name: "no quorum", peers: 2, cause: "no_quorum", says: "(?i)start the missing peers",
		stage: func(s *scene) remedy {
			s.serving(s.a)
			down := follower(s.t, s.cluster)
			must(s.t, down.Kill())
			return func(string) { s.start(down) }
		},
	},
	{
		name: "full disk", peers: 1, cause: "nsqd_unhealthy", inCheck: true,
		says: "no space left on device.*Free or repair the disk",
		stage: func(s *scene) remedy {
			if _, err := os.Stat("/dev/full"); err != nil {
				testutil.SkipMissing(s.t, "/dev/full")
			}
			s.serving(s.a)
			file := filepath.Join(s.dir, "nsqd-a", s.topic+".diskqueue.000000.dat")
			must(s.t, os.Symlink("/dev/full", file))
			overflow := func() int { // A paused topic fills its memory queue, and then writes to disk.
				s.on(s.a, "/topic/pause")
				defer s.on(s.a, "/topic/unpause")
				status, _ := post(s.t, s.a.url("/mpub?topic="+s.topic), "", strings.Repeat("m\n", 2*sceneMemQueue))
				return status
			}
			if status := overflow(); status == http.StatusOK {
				s.t.Fatal("nsqd accepted the messages")
			}
			return func(string) { must(s.t, os.Remove(file)); overflow() }
		},
	},
	{
		name: "last nsqd stopped", peers: 1, cause: "nsqd_gone", says: "Start it again", inCheck: true,
		stage: func(s *scene) remedy {
			s.serving(s.a)
			s.stop(s.a, 0)
			s.awaitCheck("topics")
			return func(string) { s.start(s.a) }
		},
	},
	{
		name: "last nsqd is gone for good", peers: 1, cause: "nsqd_gone", says: "acknowledge the loss",
		stage: func(s *scene) remedy {
			s.serving(s.a)
			s.stop(s.a, 0)
			s.awaitCheck("topics")
			return s.runCommand
		},
	},
	{
		name: "one of two nsqds stopped", peers: 1, cause: "nsqd_left", says: "may wait.*Start it again",
		stage: func(s *scene) remedy {
			s.queue(5, s.a, s.b)
			s.stop(s.a, 1)
			s.consume(s.b)
			return func(string) { s.start(s.a) }
		},
	},
	{
		name: "two of three nsqds stopped", peers: 1, cause: "nsqd_left", says: "may wait.*Start",
		stage: func(s *scene) remedy {
			c := s.addNSQD("c")
			s.serving(s.a, s.b, c)
			must(s.t, errors.Join(s.a.Kill(), s.b.Kill()))
			s.awaitListed(1)
			return func(string) { s.start(s.a); s.start(s.b) }
		},
	},
	{
		name: "nsqd restarted without lookupd addresses", peers: 1, cause: "nsqd_unregistered",
		says: "runs, but.*-lookupd-tcp-address", inCheck: true,
		stage: func(s *scene) remedy {
			s.serving(s.a)
			s.stop(s.a, 0)
			stray := s.startAt(s.a.ports, "a", nil)
			s.awaitCheck("topics")
			return func(string) { must(s.t, stray.Stop(patience)); s.start(s.a) }
		},
	},
	{
		name: "nsqd restarted on an empty directory", peers: 1, cause: "topic_lost",
		says: "is connected.*-data-path", inCheck: true,
		stage: func(s *scene) remedy {
			s.queue(5, s.a)
			s.stop(s.a, 0)
			empty := s.startAt(s.a.ports, "empty", s.cluster.TCPAddresses())
			s.awaitNSQDs(2)
			s.awaitCheck("topics")
			return func(string) { must(s.t, empty.Stop(patience)); s.start(s.a); s.consume(s.a) }
		},
	},
	{
		name: "wrong broadcast tcp port", peers: 1, cause: "nsqd_unreachable", inCheck: true,
		says: "does not answer at.*connection refused",
		stage: func(s *scene) remedy {
			n := s.addNSQD("c", "-broadcast-tcp-port="+strconv.Itoa(s.freePorts(1)[0]))
			s.queue(5, n)
			s.consumer(nil, nil)
			return s.setAddress(n)
		},
	},
	{
		name: "wrong broadcast http port", peers: 1, cause: "stats_unavailable", inCheck: true,
		says: "accepts consumers.*-broadcast-http-port",
		stage: func(s *scene) remedy {
			n := s.addNSQD("c", "-broadcast-http-port="+strconv.Itoa(s.freePorts(1)[0]))
			s.serving(n)
			return func(string) { s.stop(n, 0); s.startAt(n.ports, "c", s.cluster.TCPAddresses()) }
		},
	},
	{
		name: "dead address in a network", peers: 1, cause: "nsqd_unreachable", says: " outside HOST:PORT",
		stage: func(s *scene) remedy {
			s.serving(s.a, s.b)
			closed := s.freePorts(2)
			s.sh(fmt.Sprintf("lookupctl nsqd address %s outside %s --http-port %d",
				s.a.id(), supervisor.Address(closed[0]), closed[1]))
			if d := s.why(s.topic); d.Level != api.LevelOK {
				s.t.Errorf("in this host's network: %s", d.Verdict)
			}
			s.flags = []string{"--network=outside"}
			return s.setAddress(s.a)
		},
	},
	{
		name: "address leads to another nsqd", peers: 1, cause: "address_wrong", inCheck: true,
		says: "leads to nsqd",
		stage: func(s *scene) remedy {
			s.serving(s.a)
			s.sh(fmt.Sprintf("lookupctl nsqd address %s 127.0.0.0/8 %[1]s --http-port %d", s.a.id(), s.b.ports.HTTP))
			return s.setAddress(s.a)
		},
	},
	{
		name: "two nsqds are given one address", peers: 1, cause: "address_shared", inCheck: true,
		says: "both have the address.*an address of its own",
		stage: func(s *scene) remedy {
			s.queue(5, s.a, s.b)
			s.sh("lookupctl nsqd address '*' 127.0.0.0/8 " + s.b.id())
			s.consume(s.b)
			return s.setAddress(s.a)
		},
	},
	{
		name: "topic deleted in lookupd", peers: 1, cause: "topic_deleted", inCheck: true,
		says: "deleted in lookupd by 127.0.0.1.*50 messages wait.*To keep it.*topic create",
		stage: func(s *scene) remedy {
			s.queue(50, s.a)
			s.awaitRegisteredChannel()
			s.sh("lookupctl topic delete " + s.topic)
			s.consumer(nil, nil)
			return s.runCommand
		},
	},
	{
		name: "registration limit", peers: 1, peerArgs: []string{"-max-registrations=1000"},
		cause: "topic_unregistered", says: "being registered.*reports a limit, raise it", inCheck: true,
		stage: func(s *scene) remedy {
			const limit = 1000 / 40 // for one nsqd
			filler := *s
			for i := range limit {
				filler.topic = fmt.Sprint("filler", i)
				filler.offer(s.a)
			}
			s.on(s.a, "/topic/create")
			s.publish(s.a, 5)
			s.consumer(nil, nil)
			return func(command string) {
				peer := s.cluster.Peers[0]
				must(s.t, peer.Stop(patience))
				s.start(s.NewPeer(supervisor.PeerConfig{ // It has the default limit.
					Name: peer.Name(), Path: binaries.lookupd, Dir: s.dir, Ports: peer.Ports(),
				}))
				s.runCommand(command)
			}
		},
	},
}

var channelIncidents = []whyCase{
	{
		name: "unknown topic", cause: "topic_unknown", says: "does not exist.*publish", needsName: true,
		stage: func(s *scene) remedy {
			s.consumer(nil, nil)
			return func(string) { s.publish(s.a, 1) }
		},
	},
	{
		name: "topic created in advance", cause: "topic_unused", says: "publish a message", needsName: true,
		stage: func(s *scene) remedy {
			s.sh("lookupctl channel create " + s.topic + " " + s.channel)
			s.consumer(nil, nil)
			return func(string) { s.publish(s.a, 1) }
		},
	},
	{
		name: "paused topic", cause: "topic_paused", says: "paused on 127.*5 messages wait",
		stage: func(s *scene) remedy {
			s.serving(s.a, s.b)
			s.on(s.a, "/topic/pause")
			s.publish(s.a, 5)
			return s.runCommand
		},
	},
	{
		name: "paused channel", cause: "channel_paused", says: "on 2 of 2 nsqds, where 10 messages wait",
		stage: func(s *scene) remedy {
			s.queue(5, s.a, s.b)
			s.on(s.a, "/channel/pause")
			s.on(s.b, "/channel/pause")
			s.consume(s.a, s.b)
			return s.runCommand
		},
	},
	{
		name: "no channel", cause: "no_channel", says: "5 messages wait.*consumer should be running",
		stage: func(s *scene) remedy {
			s.offer(s.a)
			s.publish(s.a, 5)
			s.channel = ""
			return func(string) { s.channel = sceneChannel; s.consume(s.a) }
		},
	},
	{
		name: "consumer subscribes under another name", cause: "channel_missing", needsName: true,
		says: "consumer should be running.*has these channels: wrok",
		stage: func(s *scene) remedy {
			s.channel = "wrok"
			s.serving(s.a)
			s.channel = sceneChannel
			return func(string) { s.consume(s.a) }
		},
	},
	{
		name: "channel is on one of two nsqds", cause: "channel_missing", says: "discover nsqds through",
		stage: func(s *scene) remedy {
			s.offer(s.a, s.b)
			s.publish(s.b, 5)
			s.subscribe(s.a, subscriber{ready: 1, respond: nsq.Finish})
			return func(string) { s.consume(s.a, s.b) }
		},
	},
	{
		name: "consumer is down", cause: "no_consumer", says: "2 of 2 nsqds.*10 messages wait.*start it",
		stage: func(s *scene) remedy {
			s.queue(5, s.a, s.b)
			return func(string) { s.consume(s.a, s.b) }
		},
	},
	{
		name: "backlog on disk", cause: "no_consumer", says: "channel old .*500 messages wait",
		stage: func(s *scene) remedy {
			s.serving(s.a)
			s.channel = "old"
			s.queue(sceneMemQueue+400, s.a)
			s.awaitChannel(s.a, func(c nsqstats.Channel) bool { return c.OnDisk == 400 })
			s.awaitRegisteredChannel()
			s.channel = ""
			return func(string) { s.sh("lookupctl channel delete --everywhere -y " + s.topic + " old") }
		},
	},
	{
		name: "consumer knows one of two nsqds", cause: "consumer_elsewhere", says: "discover nsqds through",
		stage: func(s *scene) remedy {
			s.queue(2*sceneMemQueue, s.a, s.b)
			s.subscribe(s.a, subscriber{ready: 10, respond: nsq.Finish})
			return func(string) { s.consume(s.a, s.b) }
		},
	},
	{
		name: "consumer crashes in a loop", cause: "consumer_reconnecting", says: "may crash on a message",
		stage: func(s *scene) remedy {
			s.queue(1000, s.a)
			crash := func() {}
			stop := s.every(200*time.Millisecond, func(context.Context) {
				next, err := s.trySubscribe(s.a, subscriber{ready: 1})
				if err != nil {
					s.t.Error(err)
					return
				}
				crash()
				crash = next
			})
			s.awaitChannel(s.a, func(c nsqstats.Channel) bool { return c.InFlight > 0 })
			return func(string) { stop(); crash(); s.stream(s.a, 1, 100*time.Millisecond); s.consume(s.a) }
		},
	},
	{
		name: "max in flight is zero", cause: "consumer_not_ready", says: "RDY 0.*max-in-flight is 0",
		stage: func(s *scene) remedy {
			s.queue(500, s.a)
			consumer := s.consumer(func(c *nsq.Config) { c.MaxInFlight = 0 }, nil)
			s.awaitConsumers(1, s.a)
			return func(string) { consumer.ChangeMaxInFlight(100) }
		},
	},
	{
		name: "max in flight is below the number of nsqds", cause: "max_in_flight_low", says: "to at least 2",
		stage: func(s *scene) remedy {
			s.queue(50, s.a, s.b)
			consumer := s.consumer(func(c *nsq.Config) {
				c.MaxInFlight, c.RDYRedistributeInterval, c.LowRdyIdleTimeout = 1, 5*time.Second, 5*time.Minute
				c.LowRdyTimeout = 5 * time.Minute
			}, nil)
			s.awaitConsumers(1, s.a, s.b)
			return func(string) { consumer.ChangeMaxInFlight(2) }
		},
	},
	{
		name: "handler hangs", cause: "messages_time_out", says: `time out.*handler of \w+ at 127\S+ \(hung\)`,
		stage: func(s *scene) remedy {
			s.queue(500, s.a)
			disconnect := s.subscribe(s.a, subscriber{ready: 1, identify: hungIdentity})
			s.awaitChannel(s.a, func(c nsqstats.Channel) bool { return c.TimedOut > 0 })
			return func(string) { disconnect(); s.consume(s.a) }
		},
	},
	{
		name: "one of two consumers hangs", cause: "messages_time_out", says: `handler of .*\(hung\)`,
		stage: func(s *scene) remedy {
			s.serving(s.a)
			s.stream(s.a, 20, 50*time.Millisecond)
			disconnect := s.subscribe(s.a, subscriber{ready: 5, identify: hungIdentity})
			s.awaitChannel(s.a, func(c nsqstats.Channel) bool { return c.TimedOut > 0 })
			return func(string) { disconnect() }
		},
	},
	{
		name: "handler requeues everything", cause: "messages_requeued", says: "errors in the log",
		stage: func(s *scene) remedy {
			s.queue(50, s.a)
			var fixed atomic.Bool
			s.subscribe(s.a, subscriber{ready: 10, respond: func(id nsq.MessageID) *nsq.Command {
				if fixed.Load() {
					return nsq.Finish(id)
				}
				return nsq.Requeue(id, 500*time.Millisecond)
			}})
			return func(string) { fixed.Store(true) }
		},
	},
	{
		name: "consumer backs off after an error", cause: "messages_requeued", says: "errors in the log",
		stage: func(s *scene) remedy {
			s.queue(50, s.a)
			consumer := s.consumer(func(c *nsq.Config) { c.MaxInFlight, c.BackoffMultiplier = 1, time.Minute },
				func(*nsq.Message) error { return errors.New("the database is down") })
			s.awaitChannel(s.a, func(c nsqstats.Channel) bool { return c.Requeued > 0 })
			return func(string) { consumer.Stop(); s.consume(s.a) }
		},
	},
	{
		name: "consumer is too slow", cause: "backlog_growing", says: "did not shrink.*add consumers",
		stage: func(s *scene) remedy {
			s.queue(200, s.a)
			s.stream(s.a, 20, 50*time.Millisecond)
			s.subscribe(s.a, subscriber{ready: 1, respond: finishAfter(50 * time.Millisecond)})
			return func(string) { s.consume(s.a) }
		},
	},
	{
		name: "ephemeral channel overflows", cause: "messages_dropped", says: "It dropped.*add consumers",
		stage: func(s *scene) remedy {
			s.channel = "tail#ephemeral"
			s.offer(s.a)
			s.subscribe(s.a, subscriber{ready: 1, respond: finishAfter(50 * time.Millisecond)})
			s.publish(s.a, sceneMemQueue)
			s.stream(s.a, 20, 50*time.Millisecond)
			return func(string) { s.consume(s.a) }
		},
	},
	{
		name: "a job empties the channel", cause: "messages_dropped", says: "did not finish.*/channel/empty",
		stage: func(s *scene) remedy {
			s.offer(s.a)
			// The consumer finishes nothing, because nsqd can panic if FIN races with emptying the channel.
			disconnect := s.subscribe(s.a, subscriber{ready: 1})
			s.stream(s.a, 20, 50*time.Millisecond)
			stop := s.every(100*time.Millisecond, func(ctx context.Context) {
				path := "/channel/empty?topic=" + s.topic + "&channel=" + s.channel
				if _, err := withQuorum(ctx, http.MethodPost, s.a.url(path), ""); err != nil && ctx.Err() == nil {
					s.t.Error(err)
				}
			})
			return func(string) { stop(); disconnect(); s.consume(s.a) }
		},
	},
	{
		name: "handler is stuck before its first timeout", cause: "no_progress",
		says: `slow or stuck.*Look at consumer at 127\S+ \(test\).*--interval 1m10s`,
		stage: func(s *scene) remedy {
			s.queue(50, s.a)
			unblocked := make(chan struct{})
			unblock := sync.OnceFunc(func() { close(unblocked) })
			s.t.Cleanup(unblock)
			s.subscribe(s.a, subscriber{ready: 100, respond: func(id nsq.MessageID) *nsq.Command {
				<-unblocked
				return nsq.Finish(id)
			}})
			return func(string) { unblock() }
		},
	},
}

var hungIdentity = map[string]any{"msg_timeout": 1000, "user_agent": "hung"}

var healthyStates = []whyCase{
	{name: "idle", says: "^Nothing has been published", stage: func(s *scene) remedy {
		s.serving(s.a, s.b)
		return nil
	}},
	{name: "steady", says: "published and finished", stage: func(s *scene) remedy {
		s.serving(s.a, s.b)
		s.stream(s.a, 5, 50*time.Millisecond)
		return nil
	}},
	{name: "bursty", stage: func(s *scene) remedy {
		s.queue(0, s.a)
		const burst = 300
		count := 0
		// One pause per burst makes it visible. A pause per message would let a busy machine cause a real backlog.
		s.subscribe(s.a, subscriber{ready: 50, respond: func(id nsq.MessageID) *nsq.Command {
			if count++; count%burst == 1 {
				time.Sleep(300 * time.Millisecond)
			}
			return nsq.Finish(id)
		}})
		s.stream(s.a, burst, 2700*time.Millisecond)
		return nil
	}},
	{name: "deferred messages", says: "deferred until later", stage: func(s *scene) remedy {
		s.serving(s.a)
		mustRequest(s.t, http.MethodPost, s.a.url("/pub?defer=600000&topic="+s.topic), "m")
		return nil
	}},
	{name: "shrinking backlog", says: "^Nothing was published", stage: func(s *scene) remedy {
		s.queue(5000, s.a)
		s.subscribe(s.a, subscriber{ready: 5, respond: finishAfter(20 * time.Millisecond)})
		return nil
	}},
	{name: "nsq_to_file collects a batch", says: "until it syncs", stage: func(s *scene) remedy {
		nsqToFile := lab.MustBuild(s.t, lab.NSQCommand("nsq_to_file"))
		s.queue(5, s.a)
		cmd := exec.CommandContext(s.t.Context(), nsqToFile, "-topic", s.topic,
			"-channel", s.channel, "-nsqd-tcp-address", s.a.id(), "-output-dir", s.t.TempDir())
		must(s.t, cmd.Start())
		s.t.Cleanup(func() { _ = cmd.Wait() }) // The end of the context has killed it.
		s.awaitChannel(s.a, func(c nsqstats.Channel) bool { return c.InFlight == 5 })
		return nil
	}},
	{name: "occasional retries", stage: func(s *scene) remedy {
		s.queue(0, s.a)
		count := 0
		s.subscribe(s.a, subscriber{ready: 50, respond: func(id nsq.MessageID) *nsq.Command {
			if count++; count%10 == 0 {
				return nsq.Requeue(id, 100*time.Millisecond)
			}
			return nsq.Finish(id)
		}})
		s.stream(s.a, 5, 50*time.Millisecond)
		return nil
	}},
	{name: "sampling consumer of an ephemeral channel", stage: func(s *scene) remedy {
		s.channel = "sample#ephemeral"
		s.offer(s.a)
		s.subscribe(s.a, subscriber{ready: 50, respond: nsq.Finish, identify: map[string]any{"sample_rate": 20}})
		s.stream(s.a, 10, 50*time.Millisecond)
		return nil
	}},
	{name: "idle with a low max in flight", stage: func(s *scene) remedy {
		s.queue(0, s.a, s.b)
		s.consumer(func(c *nsq.Config) { c.MaxInFlight = 1 }, nil)
		s.awaitConsumers(1, s.a, s.b)
		return nil
	}},
	{name: "one of two nsqds retired", peers: 1, says: "No fault", stage: func(s *scene) remedy {
		s.serving(s.a, s.b)
		s.sh("lookupctl nsqd drain --wait " + s.a.id())
		s.stop(s.a, 1)
		s.awaitNSQDs(1)
		return nil
	}},
	{name: "draining nsqd still gets messages", peers: 1, says: "published and finished", stage: func(s *scene) remedy {
		s.serving(s.a, s.b)
		s.stream(s.a, 5, 50*time.Millisecond)
		s.sh("lookupctl nsqd drain " + s.a.id())
		return nil
	}},
	{
		name: "last nsqd retired", peers: 1, cause: "topic_retired", says: "not in use.*is drained",
		stage: func(s *scene) remedy {
			s.queue(0, s.a)
			s.subscribe(s.a, subscriber{ready: 1}) // The drain of an nsqd that has just started waits for a consumer.
			s.sh("lookupctl nsqd drain --wait " + s.a.id())
			s.stop(s.a, 0)
			s.awaitNSQDs(1)
			return nil
		},
	},
	{
		name: "topic deleted on its last nsqd", cause: "topic_retired", says: "deleted on its last nsqd",
		stage: func(s *scene) remedy {
			s.queue(0, s.a)
			s.awaitRegisteredChannel()
			s.on(s.a, "/topic/delete")
			s.awaitListed(0)
			return nil
		},
	},
}
