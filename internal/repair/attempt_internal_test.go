package repair

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

var (
	errRefused = errors.New("refused")
	theNSQD    = registry.ProducerInfo{Hostname: "n", BroadcastAddress: "n.1", TCPPort: 4150, HTTPPort: 4151}
	stepNames  = map[registry.RepairStep]string{
		registry.RepairList: "list", registry.RepairPause: "intent", registry.RepairFill: "fill",
		registry.RepairMove: "move", registry.RepairDone: "done", registry.RepairUnneeded: "unneeded",
		registry.RepairFailed: "failed", registry.RepairResume: "resume",
	}
)

// recorder records the requests, log levels and calls of OnFinish of a controller. Its registry does not change: topic
// t has the channel a and the required channel b, and theNSQD has registered the topic without them.
type recorder struct {
	*store.State
	c       *controller
	topic   []string // topic has the channels on the nsqd, and "paused" or "gone" if that applies.
	refused string   // refused is the request that fails.
	// misrouted is the request that succeeds without an effect, because it has reached another nsqd.
	misrouted string
	rejected  string // rejected is the step that the registry commits without an effect.
	lags      bool   // lags is set if this peer does not apply what it has committed.
	trace     []string
	steps     []registry.AdvanceRepair

	// then is called once trace has the words of after.
	after string
	then  func()
}

func record(t *testing.T, test func(*testing.T, *recorder)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		state, err := store.CreateState(filepath.Join(t.TempDir(), "state.db"))
		if err != nil {
			t.Fatal(err)
		}
		defer state.Close()
		r := &recorder{State: state}
		r.c = &controller{
			Duty: Duty{
				Term: 1, Enabled: true, Cluster: r, NSQDs: r, Log: slog.New(slog.NewTextHandler(r, nil)),
				Query:    func(registry.ProducerInfo) nsqapi.Query { return nsqapi.Query{} },
				OnFinish: func(registry.RepairStep) { r.trace = append(r.trace, "finish") },
			},
			locating: make(semaphore, 1), relocating: make(semaphore, 1),
			endpoints: map[registry.ProducerID]*endpoint{},
			preparing: make(semaphore, 1), completing: make(semaphore, 1),
		}
		r.apply(t, func(c *store.Change) {
			c.RaiseFormat(store.IdentityFormat, "test")
			c.CreateChannel("t", "a")
			c.RequireChannel("t", "b")
		})
		r.apply(t, func(c *store.Change) { c.Register(open(c, theNSQD), theNSQD.ID(), "t", "") })
		test(t, r)
	})
}

func open(c *store.Change, nsqd registry.ProducerInfo) registry.SessionID {
	id := registry.SessionID{Node: "a-00000001", Epoch: 1, Seq: 1}
	c.OpenSession(id, nsqd)
	return id
}

func (r *recorder) apply(t *testing.T, change func(*store.Change)) {
	t.Helper()
	err := r.Update(func(c *store.Change) error {
		index, _ := c.Applied()
		c.Entry(index+1, 1, "a-00000001", 0)
		change(c)
		c.EndEntry()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// want checks what was recorded since the previous call.
func (r *recorder) want(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(r.trace, " "); got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
	r.trace = nil
}

func (r *recorder) request(name string) error {
	r.trace = append(r.trace, name)
	if strings.Join(r.trace, " ") == r.after {
		defer r.then()
	}
	if name == r.refused {
		return errRefused
	}
	return nil
}

func (r *recorder) Write(line []byte) (int, error) {
	return len(line), r.request(strings.TrimPrefix(strings.Fields(string(line))[1], "level="))
}

func (r *recorder) WaitApplied(_ context.Context, index uint64) error {
	if r.lags && index > 0 {
		return context.DeadlineExceeded
	}
	return nil
}

func (r *recorder) ReadBarrier(context.Context) (uint64, error) { return 0, r.request("barrier") }

func (r *recorder) Propose(_ context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	var err error
	result := registry.ResultChanged
	for _, command := range commands {
		step, _ := command.(registry.AdvanceRepair)
		r.steps = append(r.steps, step)
		err = r.request(stepNames[step.Step])
		if stepNames[step.Step] == r.rejected {
			result = registry.ResultUnchanged
		}
	}
	return []registry.Result{result}, uint64(len(r.steps)), err
}

func (r *recorder) Locate(context.Context, nsqapi.Query) (nsqapi.Target, error) {
	target := nsqapi.Target{Identity: nsqapi.Identity{ID: theNSQD.ID(), Hostname: theNSQD.Hostname, StartTime: 7}}
	if len(r.c.relocating) > 0 {
		return target, r.request("relocate")
	}
	return target, r.request("locate")
}

func (r *recorder) Topic(ctx context.Context, _ nsqapi.Target, _ string) (topic nsqstats.Topic, found bool, _ error) {
	if err := ctx.Err(); err != nil {
		return nsqstats.Topic{}, false, err
	}
	if r.refused == "read" {
		return nsqstats.Topic{}, false, r.request("read")
	}
	for _, word := range r.topic {
		if word == "paused" {
			topic.Paused = true
		} else if word != "gone" {
			topic.Channels = append(topic.Channels, nsqstats.Channel{Name: word})
		}
	}
	return topic, !slices.Contains(r.topic, "gone"), r.request("read")
}

func (r *recorder) SetPaused(ctx context.Context, _ nsqapi.Target, _ string, paused bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if !paused {
		if r.misrouted != "unpause" {
			r.topic = slices.DeleteFunc(r.topic, func(word string) bool { return word == "paused" })
		}
		return r.request("unpause")
	}
	r.topic = append(r.topic, "paused")
	return r.request("pause")
}

func (r *recorder) CreateChannel(ctx context.Context, _ nsqapi.Target, name registry.Name) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	request := "+" + name.Channel
	if request != r.refused && request != r.misrouted {
		r.topic = append(r.topic, name.Channel)
	}
	return r.request(request)
}

func TestStepsOfAnAttempt(t *testing.T) {
	const done = " read done finish INFO"
	for name, tt := range map[string]struct {
		topic, refused, misrouted, failure string
		pausing, filling, readOnly, noGap  bool
		progress                           progress
		want                               string
	}{
		"new topic":          {want: "read intent pause read +a +b unpause" + done},
		"beside a channel":   {topic: "a", want: "read barrier +b" + done},
		"nothing is missing": {topic: "a b", want: "read unneeded finish"},
		"operator's pause":   {topic: "paused", want: "read fill read +a +b" + done},
		"after a failure":    {topic: "a", failure: "timeout", want: "read barrier +b" + done},

		"resumed before the pause": {pausing: true, want: "read intent pause read +a +b unpause" + done},
		"resumed after the pause": {
			topic: "paused", pausing: true, want: "read barrier read +a +b unpause" + done,
		},
		"resumed after the channels": {topic: "paused a b", pausing: true, want: "read barrier read unpause" + done},
		"resumed after the unpause":  {topic: "a b", pausing: true, want: "read done finish INFO"},
		"resumed after the fill":     {topic: "paused", filling: true, want: "read barrier read +a +b" + done},

		"overtaken": {topic: "a", pausing: true, want: "read barrier +b read failed finish WARN"},
		"overtaken earlier": {
			topic: "a", progress: progress{overtaken: true}, want: "read barrier +b read failed finish WARN",
		},
		"a channel was added since": {
			topic: "a", pausing: true, progress: progress{created: true}, want: "read barrier +b" + done,
		},

		"read only":                     {readOnly: true, want: "read"},
		"read only, no gap":             {readOnly: true, topic: "a b", want: "read unneeded"},
		"read only, error":              {readOnly: true, refused: "read", want: "read"},
		"topic is gone":                 {topic: "gone", want: "read"},
		"topic is gone after an intent": {topic: "gone", pausing: true, want: "read WARN"},
		"topic is gone, and no gap":     {topic: "gone", noGap: true, want: "read unneeded finish"},

		"barrier fails": {topic: "a", refused: "barrier", want: "read barrier WARN"},
		"intent fails":  {refused: "intent", want: "read intent WARN"},
		"result fails":  {topic: "a", refused: "done", want: "read barrier +b read done"},
		"unpause fails": {refused: "unpause", want: "read intent pause read +a +b unpause WARN"},

		"unpause reaches another nsqd": {misrouted: "unpause", want: "read intent pause read +a +b unpause read WARN"},
		"create reaches another nsqd":  {topic: "a", misrouted: "+b", want: "read barrier +b read WARN"},

		"third pause request": {refused: "pause", progress: progress{pauseErrors: 2}, want: "read intent pause WARN"},
		"no fourth":           {progress: progress{pauseErrors: 3, failure: errRefused}, want: "read WARN"},
		"first pause request after a failure": {
			refused: "pause", failure: "timeout", want: "read intent pause WARN",
		},
		"no second": {failure: "timeout", progress: progress{pauseErrors: 1, failure: errRefused}, want: "read WARN"},

		"third create fails": {
			refused: "+a", progress: progress{createErrors: 2}, want: "read intent pause read +a WARN",
		},
		"fourth create fails": {
			refused: "+a", progress: progress{createErrors: 3},
			want: "read intent pause read +a read unpause read WARN",
		},
		"fourth create fails without a pause": {
			topic: "a", refused: "+b", progress: progress{createErrors: 3}, want: "read barrier +b WARN",
		},
		"fourth create fails, half filled": {
			topic: "paused a", pausing: true, refused: "+b", progress: progress{createErrors: 3},
			want: "read barrier read +b read WARN",
		},
	} {
		t.Run(name, func(t *testing.T) {
			record(t, func(t *testing.T, r *recorder) {
				if tt.noGap {
					r.apply(t, func(c *store.Change) { c.DeleteTopic("t") })
				}
				r.topic, r.refused, r.misrouted = strings.Fields(tt.topic), tt.refused, tt.misrouted
				repair := registry.Repair{Topic: "t", NSQD: theNSQD, Pausing: tt.pausing, Filling: tt.filling}
				j := job{task: store.RepairTask{Repair: repair, Failure: tt.failure}, progress: tt.progress}
				r.c.runBatch(t.Context(), theNSQD, newEndpoint(), []*attempt{j.start(r.c.Duty, tt.readOnly)})
				r.want(t, "locate "+tt.want)
			})
		})
	}
}

func TestWhenAFailureIsRecorded(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*attempt)
		want   string
	}{
		"three failures in 1.7 s": {func(*attempt) {}, "failed finish WARN"},
		"only two failures":       {func(a *attempt) { a.failures-- }, ""},
		"too soon":                {func(a *attempt) { a.began = a.began.Add(1) }, ""},
		"recorded already":        {func(a *attempt) { a.task.Failure = "timeout" }, ""},
		"recorded, but an intent": {func(a *attempt) { a.task.Failure, a.task.Pausing = "timeout", true }, "failed"},
		"the nsqd has left":       {func(a *attempt) { a.task.NSQD.TCPPort++ }, ""},
		"it has left after an intent": {
			func(a *attempt) { a.task.NSQD.TCPPort, a.task.Pausing = 1, true }, "failed finish WARN",
		},
		"the topic may be paused": {func(a *attempt) { a.maybePaused = true }, ""},
		"a pause may still arrive": {func(a *attempt) {
			a.pauseMayArrive, a.unpausedSince = true, a.readAt.Add(-4*time.Second+1)
		}, ""},
		"a pause can no longer arrive": {func(a *attempt) {
			a.pauseMayArrive, a.unpausedSince = true, a.readAt.Add(-4*time.Second)
		}, "failed finish WARN"},
	} {
		t.Run(name, func(t *testing.T) {
			record(t, func(t *testing.T, r *recorder) {
				a := &attempt{Duty: r.c.Duty, began: time.Now().Add(-1700 * ms), readAt: time.Now()}
				a.task.Topic, a.task.NSQD, a.failures = "t", theNSQD, 2
				tt.change(a)
				a.end(t.Context(), errRefused)
				r.want(t, tt.want)
			})
		})
	}
}

func TestIntentAloneIsNoRepair(t *testing.T) {
	a := &attempt{task: store.RepairTask{Repair: registry.Repair{Pausing: true}}}
	if step := a.outcome(nil); step.Step != registry.RepairUnneeded {
		t.Errorf("a topic without channels ends with the step %s", stepNames[step.Step])
	}
}

func TestFailureIsOneShortLineOfUTF8(t *testing.T) {
	step := new(attempt).outcome(errors.Join(errRefused, errors.New("x"+strings.Repeat("é", 200))))
	if want := "refused; x" + strings.Repeat("é", 122); step.Failure != want {
		t.Errorf("got %q, want %q", step.Failure, want)
	}
}

func TestLogHasTheCauseAfterALongURL(t *testing.T) {
	t.Parallel()
	const cause = "the response exceeds 8 MiB"
	var log strings.Builder
	a := attempt{Duty: Duty{Log: slog.New(slog.NewTextHandler(&log, nil))}}
	host, topic := strings.Repeat("h", registry.MaxFieldLength), strings.Repeat("t", 64)
	a.countFailure(errors.New("GET http://" + host + ":4151/stats?format=json&topic=" + topic + ": " + cause))
	if !strings.Contains(log.String(), cause) {
		t.Error(log.String())
	}
}
