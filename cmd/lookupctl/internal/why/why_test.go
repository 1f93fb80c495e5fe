package why_test

import (
	"io"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// TestWhy in test/e2e stages most causes with real nsqds. These tests cover the evidence that is hard to stage.

// sampled returns an nsqd that has channel "c" of topic "t", in two samples.
func sampled(id registry.ProducerID, first, last nsqstats.Channel) why.NSQD {
	stats := func(c nsqstats.Channel) nsqstats.Stats {
		c.Name = "c"
		topics := []nsqstats.Topic{{Name: "t", Messages: uint64(c.Messages), Channels: []nsqstats.Channel{c}}}
		return nsqstats.Stats{Health: nsqstats.Healthy, Topics: topics}
	}
	return why.NSQD{
		ID: id, State: registry.IsFound, Topics: map[string]registry.NSQDState{"t": registry.IsFound},
		First: stats(first), Last: stats(last),
	}
}

// consumed returns a channel with one ready consumer.
func consumed(depth, finished int64) nsqstats.Channel {
	consumer := nsqstats.Client{RemoteAddress: "10.0.0.1:1", Ready: 1, Delivered: finished, Finished: finished}
	return nsqstats.Channel{Depth: depth, Messages: depth + finished, Clients: []nsqstats.Client{consumer}}
}

func causesOf(d why.Diagnosis) string {
	var causes []string
	for _, f := range d.Findings {
		causes = append(causes, string(f.Cause))
	}
	return strings.Join(causes, " ")
}

func TestWhyWeighsAllEvidence(t *testing.T) {
	t.Parallel()
	now := time.Now()
	well := sampled("a:1", consumed(0, 5), consumed(0, 9))
	restarted := sampled("b:1", consumed(0, 5), nsqstats.Channel{})
	restarted.Last.StartTime++
	onDisk := nsqstats.Channel{Depth: 9, OnDisk: 5}
	drained := sampled("b:1", onDisk, onDisk)
	drained.State = registry.IsDrained
	unreachable := why.NSQD{ID: "b:1", State: registry.IsFound, Topics: well.Topics}
	unreachable.HTTPErr, unreachable.TCPErr = io.EOF, io.EOF
	check := func(rule, subject string, level api.Level) api.Check {
		return api.Check{Level: level, Findings: []api.Finding{{Rule: rule, Subject: subject, Level: level}}}
	}
	history := func(changes ...api.PastChange) []api.PastChange { // The changes are given oldest first.
		for i := range changes {
			changes[i].At, changes[i].Count = changes[i].At+now.UnixMilli(), max(1, changes[i].Count)
		}
		slices.Reverse(changes)
		return changes
	}
	left := api.PastChange{Kind: registry.NSQDRemoved, NSQD: "x:1"}
	twoLeft := api.PastChange{Kind: registry.NSQDRemoved, Count: 2}
	change := func(kind registry.EventKind) api.PastChange { return api.PastChange{Kind: kind, NSQD: "x:1"} }
	type evidence = why.Evidence
	for _, test := range []struct {
		name     string
		evidence evidence
		want     string
	}{
		{"a restart between the samples", evidence{NSQDs: []why.NSQD{restarted}}, "stats_unavailable"},
		{
			"an unseen nsqd may have the consumers",
			evidence{NSQDs: []why.NSQD{sampled("a:1", onDisk, onDisk), unreachable}},
			"nsqd_unreachable no_consumer",
		},
		{"a drained nsqd has messages", evidence{NSQDs: []why.NSQD{well, drained}}, "nsqd_drained"},
		{"states differ", evidence{Check: check("state", "", api.LevelCrit)}, "peers_disagree"},
		{"a shared address", evidence{Check: check("shared", "a:1", api.LevelWarn)}, "address_shared"},
		{"a loopback address", evidence{Check: check("producers", "a:1", api.LevelWarn)}, "address_loopback"},
		{"skipped channels", evidence{Check: check("channels", "a:1", api.LevelCrit)}, "channels_skipped"},
		{"a departure", evidence{History: history(left)}, "nsqd_left"},
		{
			"an old departure",
			evidence{History: history(api.PastChange{Kind: left.Kind, NSQD: "x:1", At: -2 * time.Hour.Milliseconds()})},
			"",
		},
		{
			"a retirement whose mark was removed",
			evidence{History: history(change(registry.NSQDDrained), left, change(registry.NSQDUndrained))},
			"",
		},
		{
			"a departure after a cancelled drain",
			evidence{History: history(change(registry.NSQDDrained), change(registry.NSQDUndrained), left)},
			"nsqd_left",
		},
		{"an acknowledged departure", evidence{History: history(left, change(registry.TopicAcknowledged))}, ""},
		{"a departure after that", evidence{History: history(change(registry.TopicAcknowledged), left)}, "nsqd_left"},
		{"an unfinished drain", evidence{Away: []registry.AwayNSQD{{ID: "x:1"}}}, "nsqd_left"},
		{"unnamed departures", evidence{History: history(twoLeft, change(registry.NSQDAdded))}, "nsqd_left"},
		{
			"unnamed departures that are made up for",
			evidence{History: history(change(registry.NSQDDrained), twoLeft, change(registry.NSQDAdded))},
			"",
		},
		{
			"an nsqd that a peer has found running",
			evidence{Status: api.Status{Peers: []api.PeerStatus{{
				PeerSessions: api.PeerSessions{Missing: []registry.ProducerID{"x:1"}},
			}}}},
			"nsqd_unregistered",
		},
	} {
		for _, topic := range []string{"", "t"} {
			e := test.evidence
			e.Name.Topic, e.Topic, e.Now = topic, &api.TopicState{Channels: []string{"c"}}, now
			e.Acknowledged = map[registry.ProducerID]bool{"x:1": true}
			if e.NSQDs == nil {
				e.NSQDs = []why.NSQD{well}
			}
			d := why.Diagnose(e)
			if causesOf(d) != test.want || strings.Contains(d.Verdict, "No fault") != (test.want == "") {
				t.Errorf("%s, topic %q: got %q, want %q\n%s", test.name, topic, causesOf(d), test.want, d.Verdict)
			}
		}
	}
}

func TestWhyCallsAChannelAbandonedOnlyIfItsMessagesAreOld(t *testing.T) {
	t.Parallel()
	now := time.Now()
	const month = 30 * 24 * time.Hour
	for _, test := range []struct {
		uptime  time.Duration
		arrived int64 // The rest of the backlog predates the start of the nsqd.
		want    why.Cause
	}{
		{5 * time.Second, 0, why.CauseNoConsumer},
		{time.Hour, 0, why.CauseNoConsumer},
		{month, 5000, why.CauseNoConsumer},
		{month, 100, why.CauseChannelAbandoned},
	} {
		backlog := nsqstats.Channel{Depth: 5000, OnDisk: 5000, Messages: test.arrived}
		n := sampled("a:1", backlog, backlog)
		n.First.StartTime, n.Last.StartTime = now.Add(-test.uptime).Unix(), now.Add(-test.uptime).Unix()
		d := why.Diagnose(why.Evidence{Now: now, NSQDs: []why.NSQD{n}})
		if d.Cause != test.want || d.Level != api.LevelWarn || strings.Contains(d.Verdict, "delete") {
			t.Errorf("%+v: got %s, %s\n%s", test, d.Level, d.Cause, d.Verdict)
		}
	}
}

func TestWhySumsTheFlowOfEachChannel(t *testing.T) {
	t.Parallel()
	first, last := consumed(10, 5), consumed(4, 20)
	last.InFlight, last.Deferred, last.Messages, last.Requeued = 2, 3, last.Messages+5, 1
	last.Clients[0].Hostname = "worker\n1"
	a, b := sampled("a:1", first, last), sampled("b:1", first, last)
	b.Last.Topics[0].Depth = 100
	unreachable := why.NSQD{ID: "c:1", State: registry.IsFound, Topics: a.Topics}
	unreachable.HTTPErr = io.EOF
	got := why.Diagnose(why.Evidence{NSQDs: []why.NSQD{a, b, unreachable}}).Channels
	want := []why.ChannelFlow{{
		Topic: "t", Channel: "c", Published: 28, Finished: 30, Requeued: 2, Backlog: 118, InFlight: 4, Deferred: 6,
		Consumers: []why.ConsumerHost{{Hostname: "worker 1", Connections: 2, Finished: 30}}, Partial: true,
	}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestWhyWithoutFindingsSaysWhatItSaw(t *testing.T) {
	t.Parallel()
	with := func(c nsqstats.Channel, change func(*nsqstats.Channel)) nsqstats.Channel {
		change(&c)
		return c
	}
	const flowing = "published and finished in t/c.\nNo fault"
	start := consumed(0, 5)
	for says, samples := range map[string][2]nsqstats.Channel{
		flowing:                                 {start, consumed(0, 9)},
		"Nothing was published to t in 2s":      {start, start},
		"Nothing was published":                 {consumed(50, 5), consumed(5, 50)},
		"Nothing has been published to t since": {consumed(0, 0), consumed(0, 0)},
		"No message was finished":               {start, with(start, func(c *nsqstats.Channel) { c.Messages++ })},
		"The backlog grew": {
			start, with(consumed(0, 9), func(c *nsqstats.Channel) { c.Messages, c.InFlight = 509, 500 }),
		},
		"for 46 min in t/c":    {consumed(150_039, 5), consumed(150_000, 114)},
		"were requeued":        {start, with(consumed(0, 9), func(c *nsqstats.Channel) { c.Requeued = 1 })},
		"deferred until later": {start, with(consumed(0, 9), func(c *nsqstats.Channel) { c.Deferred = 4 })},
		"has a sample_rate": {
			start, with(consumed(0, 9), func(c *nsqstats.Channel) { c.Clients[0].SampleRate = 1 }),
		},
	} {
		nsqds := []why.NSQD{sampled("a:1", samples[0], samples[1])}
		d := why.Diagnose(why.Evidence{Interval: 2 * time.Second, NSQDs: nsqds})
		if d.Level != api.LevelOK || d.Cause != why.CauseNone || !strings.Contains(d.Verdict, says) ||
			(len(d.Observations) == 0) != (says == flowing) || !strings.Contains(d.Verdict, "publishes that fail") {
			t.Errorf("got %s, %s, %q; want %q", d.Level, d.Cause, d.Verdict, says)
		}
	}
}

func TestWhyIsCriticalOnlyForRepeatedTimeouts(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		timedOut, finished int64
		want               api.Level
	}{{1, 0, api.LevelWarn}, {20, 1000, api.LevelWarn}, {20, 0, api.LevelCrit}} {
		channel := func(timedOut int64) nsqstats.Channel {
			c := consumed(50, test.finished)
			c.TimedOut, c.Clients[0].Delivered = timedOut, test.finished+timedOut
			return c
		}
		nsqd := sampled("a:1", channel(test.timedOut-1), channel(test.timedOut))
		d := why.Diagnose(why.Evidence{NSQDs: []why.NSQD{nsqd}})
		if d.Cause != why.CauseMessagesTimeOut || d.Level != test.want {
			t.Errorf("%+v: got %s, %s", test, d.Level, d.Cause)
		}
	}
}

func TestWhyBlamesNoConsumerForTheTimeoutsOfItsPredecessor(t *testing.T) {
	t.Parallel()
	first, last := consumed(0, 5), consumed(150, 55)
	first.InFlight, first.Messages, last.TimedOut = 200, last.Messages, 200
	d := why.Diagnose(why.Evidence{NSQDs: []why.NSQD{sampled("a:1", first, last)}})
	if d.Cause == why.CauseMessagesTimeOut {
		t.Error(d.Verdict)
	}
}

func TestWhyClaimsNothingAboutThePastOfARestoredTopic(t *testing.T) {
	t.Parallel()
	d := why.Diagnose(why.Evidence{Name: registry.Name{Topic: "t"}, Topic: &api.TopicState{}})
	if d.Cause != why.CauseTopicUnused || !strings.Contains(d.Verdict, "no nsqd is connected") ||
		strings.Contains(d.Verdict, "has had") || strings.Contains(d.Verdict, "ublish") {
		t.Errorf("got %+v", d)
	}
}

func TestWhyFindsChannelThatWasDeletedOnlyInLookupd(t *testing.T) {
	t.Parallel()
	n := sampled("a:1", consumed(0, 5), consumed(0, 9))
	d := why.Diagnose(why.Evidence{Name: registry.Name{Topic: "t"}, Topic: &api.TopicState{}, NSQDs: []why.NSQD{n}})
	if d.Cause != why.CauseChannelUnregistered ||
		d.Findings[0].Command != "lookupctl channel create --nsqd a:1 t c" {
		t.Errorf("got %+v", d)
	}
}

func TestWhyPrefersALimitToTheRegistrationsThatItHoldsBack(t *testing.T) {
	t.Parallel()
	n := sampled("a:1", consumed(0, 5), consumed(0, 9))
	n.Topics = nil
	pending := api.Finding{Rule: "pending", Level: api.LevelWarn, What: "names wait"}
	limit := api.Finding{Rule: "limits", Level: api.LevelWarn, What: "the registry is full"}
	for want, findings := range map[string][]api.Finding{pending.What: {pending}, limit.What: {pending, limit}} {
		d := why.Diagnose(why.Evidence{
			Name: registry.Name{Topic: "t"}, NSQDs: []why.NSQD{n}, Check: api.Check{Findings: findings},
		})
		if d.Cause != why.CauseTopicUnregistered || !strings.Contains(d.Verdict, "the reason: "+want) {
			t.Errorf("want %q, got %+v", want, d)
		}
	}
}

func TestWhyFindsHungConsumerBesideAHealthyOne(t *testing.T) {
	t.Parallel()
	// The hung consumer holds nothing between a timeout and the next delivery.
	type hung struct{ timedOut, inFlight int64 }
	const timeOut, none = why.CauseMessagesTimeOut, why.CauseNone
	for name, test := range map[string]struct {
		finished    int64 // The consumer finished this many before it hung.
		first, last hung
		want        why.Cause
		says        string
	}{
		"it holds messages":          {0, hung{5, 5}, hung{5, 5}, timeOut, "5 timed out and 0 finished"},
		"they have just timed out":   {0, hung{5, 5}, hung{10, 0}, timeOut, "10 timed out and 0 finished"},
		"both samples fall in a gap": {0, hung{10, 0}, hung{15, 0}, timeOut, "15 timed out and 0 finished"},
		"it used to work":            {1000, hung{7, 1}, hung{8, 1}, timeOut, "1 timed out and 0 finished on one"},
		"its timeouts are past":      {0, hung{10, 0}, hung{10, 0}, none, "in t/c.\nNo fault"},
		"nothing has timed out yet": {
			1000,
			hung{0, 5},
			hung{0, 5},
			none,
			"hung:1 () held messages of t/c and finished none.\n  -> To tell slow from stuck, run: lookupctl why --int",
		},
	} {
		channel := func(finishedByOther int64, h hung) nsqstats.Channel {
			c := consumed(0, finishedByOther)
			c.InFlight, c.TimedOut = h.inFlight, h.timedOut
			c.Clients = append(c.Clients, nsqstats.Client{
				RemoteAddress: "hung:1", Ready: 5, InFlight: h.inFlight, Finished: test.finished,
				Delivered: test.finished + h.timedOut + h.inFlight,
			})
			return c
		}
		nsqd := sampled("a:1", channel(100, test.first), channel(500, test.last))
		d := why.Diagnose(why.Evidence{NSQDs: []why.NSQD{nsqd}})
		if d.Cause != test.want || !strings.Contains(d.Verdict, test.says) {
			t.Errorf("%s: got %s, %q; want %s, %q", name, d.Cause, d.Verdict, test.want, test.says)
		}
	}
}

// A topic without an nsqd is an incident exactly if the cluster counts it as lost.
func TestWhyAgreesWithClusterOnLostTopics(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		absence registry.Absence
		want    why.Cause
	}{
		{registry.Absence{State: registry.IsGone, Lost: true}, why.CauseNSQDGone},
		{registry.Absence{State: registry.IsGone, Lost: true, Connected: true}, why.CauseTopicLost},
		{registry.Absence{State: registry.IsDrained, Lost: true}, why.CauseTopicLost},
		{registry.Absence{State: registry.IsDrained}, why.CauseTopicRetired},
		{registry.Absence{State: registry.IsDeleted, Connected: true}, why.CauseTopicRetired},
		{registry.Absence{State: registry.IsGone, Acknowledged: true}, why.CauseTopicRetired},
	} {
		test.absence.NSQD = "x:1"
		e := why.Evidence{Name: registry.Name{Topic: "t"}, Topic: &api.TopicState{Absence: &test.absence}}
		e.History = []api.PastChange{{Kind: registry.NSQDRemoved, NSQD: "x:1"}}
		if test.absence.Connected {
			e.NSQDs = []why.NSQD{{ID: "x:1", State: registry.IsFound}}
		}
		d := why.Diagnose(e)
		if d.Cause != test.want || (d.Level != api.LevelOK) != test.absence.Lost ||
			strings.Contains(d.Verdict, "Start it") != (test.want == why.CauseNSQDGone) {
			t.Errorf("%+v: got %+v", test.absence, d)
		}
	}
}

func TestBurstBeforeSecondSampleIsInconclusive(t *testing.T) {
	t.Parallel()
	uncounted := consumed(0, 20) // nsqd reads the counters of the consumers before those of the channel.
	uncounted.Messages = 100
	for _, test := range []struct {
		first, last nsqstats.Channel
		want        bool
	}{
		{consumed(0, 0), consumed(5000, 0), true},
		{consumed(0, 0), consumed(5000, 20), true},
		{consumed(0, 0), uncounted, true},
		{consumed(5000, 20), consumed(4000, 1020), false},
		{consumed(0, 0), consumed(300, 900), false},
	} {
		n := sampled("a:1", test.first, test.last)
		if got := why.Inconclusive(n.First, n.Last, ""); got != test.want {
			t.Errorf("from %+v to %+v: got %v", test.first, test.last, got)
		}
	}
}

// A running nsqd reports the new name of its host over HTTP, but keeps the old one in its registration.
func TestAdviceForAWrongAddressNamesARenamedHost(t *testing.T) {
	t.Parallel()
	nsqd := sampled("a:1", consumed(0, 0), consumed(0, 0))
	nsqd.IsOther = true
	findings := why.Diagnose(why.Evidence{NSQDs: []why.NSQD{nsqd}}).Findings
	if len(findings) == 0 || !strings.Contains(findings[0].Next, "If its host was renamed, restart it") {
		t.Errorf("got %+v", findings)
	}
}

func TestWhyQuotesAddressesInCommands(t *testing.T) {
	t.Parallel()
	paused, drained := nsqstats.Channel{Paused: true}, sampled("$(IP):1", consumed(1, 0), consumed(1, 0))
	drained.State = registry.IsDrained
	e := why.Evidence{NSQDs: []why.NSQD{drained, sampled("b:1", paused, paused)}}
	e.NSQDs[1].HTTPAddress = "$(IP):2"
	var commands []string
	for _, f := range why.Diagnose(e).Findings {
		commands = append(commands, f.Command)
	}
	want := []string{
		"lookupctl nsqd undrain '$(IP):1'", "curl -X POST 'http://$(IP):2/channel/unpause?channel=c&topic=t'",
	}
	if !slices.Equal(commands, want) {
		t.Errorf("got %q, want %q", commands, want)
	}
}

func TestEveryCauseIsListedAndDocumented(t *testing.T) {
	t.Parallel()
	for path, pattern := range map[string]string{
		"causes.go":                     `(?m)^\tCause\w+ +Cause = "(\w+)"`,
		"../../../../docs/diagnosis.md": "(?m)^\\| `(\\w+)` \\| (?:ok|unknown|warn|crit)",
	} {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var found []why.Cause
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(content), -1) {
			found = append(found, why.Cause(match[1]))
		}
		if !slices.Equal(found, why.Causes) {
			t.Errorf("%s has\n%v, but Causes is\n%v", path, found, why.Causes)
		}
	}
}

func TestWhyNamesTheOtherChannelsThatHaveConsumers(t *testing.T) {
	t.Parallel()
	nsqd, typo := sampled("a:1", nsqstats.Channel{Depth: 5}, nsqstats.Channel{Depth: 5}), consumed(0, 5)
	typo.Name = "cc"
	nsqd.Last.Topics[0].Channels = append(nsqd.Last.Topics[0].Channels, typo)
	d := why.Diagnose(why.Evidence{
		Name: registry.Name{Topic: "t", Channel: "c"}, Topic: &api.TopicState{Channels: []string{"c", "cc"}},
		NSQDs: []why.NSQD{nsqd},
	})
	if d.Cause != why.CauseNoConsumer || !strings.Contains(d.Verdict, "have consumers: cc.") {
		t.Errorf("got %s, %q", d.Cause, d.Verdict)
	}
}

func TestWhyCountsWhatAnEphemeralTopicDiscards(t *testing.T) {
	t.Parallel()
	const topic = "t#ephemeral"
	for depth, want := range map[int64]string{0: "messages_dropped", 343: ""} {
		n := sampled("a:1", consumed(0, 0), consumed(0, 7))
		n.Topics = map[string]registry.NSQDState{topic: registry.IsFound}
		first, last := &n.First.Topics[0], &n.Last.Topics[0]
		first.Name, last.Name, last.Messages, last.Depth = topic, topic, 350, depth
		d := why.Diagnose(why.Evidence{NSQDs: []why.NSQD{n}})
		if causesOf(d) != want || strings.Contains(d.Verdict, "dropped 343 of 350") != (want != "") {
			t.Errorf("depth %d: got %q, want %q: %s", depth, causesOf(d), want, d.Verdict)
		}
	}
}

func TestExplainPrefersDifferentCauses(t *testing.T) {
	t.Parallel()
	var d why.Diagnosis
	for _, what := range []string{"a", "b", "c", "d"} {
		d.Findings = append(d.Findings, why.Problem{Cause: why.CauseNoConsumer, What: what})
	}
	d.Findings = append(d.Findings, why.Problem{Cause: why.CauseChannelPaused, What: "paused"})
	const want = "a. b. paused. More findings: 2 no_consumer. -o wide shows all."
	if got := strings.ReplaceAll(d.Explain(3), "\n  -> \n", " "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWhyReportsTimeoutsOfMostMessages(t *testing.T) {
	t.Parallel()
	type counts struct{ timedOut, finished int64 }
	for name, test := range map[string]struct {
		nsqds       int
		first, last counts
		says        string // It is empty if there must be no finding.
	}{
		"every message":             {1, counts{0, 900}, counts{10, 910}, "10 timed out and 10 finished"},
		"the finishes are ahead":    {1, counts{5, 900}, counts{13, 912}, "8 timed out and 12 finished"},
		"one message on each nsqd":  {5, counts{0, 900}, counts{1, 901}, "5 timed out and 5 finished"},
		"a quiet channel":           {1, counts{20, 20}, counts{20, 20}, "20 timed out and 20 finished"},
		"only the late finish":      {1, counts{20, 19}, counts{20, 20}, "20 timed out and 20 finished"},
		"one message in ten":        {5, counts{90, 900}, counts{100, 1000}, ""},
		"one on a quiet channel":    {1, counts{5, 900}, counts{6, 901}, ""},
		"a consumer that recovered": {1, counts{200, 200}, counts{200, 202}, ""},
	} {
		channel := func(n counts) nsqstats.Channel {
			c := consumed(0, n.finished)
			c.TimedOut, c.InFlight, c.Clients[0].InFlight = n.timedOut, 1, 1
			c.Clients[0].Delivered += n.timedOut + 1
			return c
		}
		nsqds := slices.Repeat([]why.NSQD{sampled("a:1", channel(test.first), channel(test.last))}, test.nsqds)
		want := "messages_time_out"
		if test.says == "" {
			want = ""
		}
		d := why.Diagnose(why.Evidence{NSQDs: nsqds})
		if causesOf(d) != want || d.Level == api.LevelCrit || !strings.Contains(d.Verdict, test.says) {
			t.Errorf("%s: got %s, %q; want %q", name, d.Level, d.Verdict, test.says)
		}
	}
}

func TestWhyCountsTheRequeuesOfAConsumerThatBacksOff(t *testing.T) {
	t.Parallel()
	unready := func(id registry.ProducerID, requeued int64) why.NSQD {
		c := nsqstats.Channel{Depth: 50, Clients: []nsqstats.Client{
			{RemoteAddress: "standby:1"}, {RemoteAddress: "worker:1", Finished: 900, Requeued: requeued},
		}}
		return sampled(id, c, c)
	}
	d := why.Diagnose(why.Evidence{NSQDs: []why.NSQD{unready("a:1", 0), unready("b:1", 7)}})
	if !strings.Contains(d.Verdict, "worker:1 (), which has requeued 7 messages and finished 900") {
		t.Error(d.Verdict)
	}
}

func TestWhyTellsABatchOfNSQToFileFromAHang(t *testing.T) {
	t.Parallel()
	const toFile = "nsq_to_file/1.3.0 go-nsq/1.1.0"
	for name, test := range map[string]struct {
		userAgent              string
		ready, depth, timedOut int64
		interval               time.Duration
		want                   string
	}{
		"between two syncs":  {toFile, 200, 0, 0, time.Second, ""},
		"another program":    {"go-nsq/1.1.0", 200, 0, 0, time.Second, "no_progress"},
		"a full batch":       {toFile, 50, 0, 0, time.Second, "no_progress"},
		"a queue":            {toFile, 200, 5, 0, time.Second, "no_progress"},
		"an earlier timeout": {toFile, 200, 0, 1, time.Second, "no_progress"},
		"a missed sync":      {toFile, 200, 0, 0, time.Minute, "no_progress"},
	} {
		holding := func(n int64) nsqstats.Channel {
			consumer := nsqstats.Client{
				UserAgent: test.userAgent, Ready: test.ready, InFlight: n, Finished: 900,
				Delivered: 900 + n + test.timedOut,
			}
			return nsqstats.Channel{
				Messages: 900 + n, Depth: test.depth, InFlight: n, TimedOut: test.timedOut,
				Clients: []nsqstats.Client{consumer},
			}
		}
		nsqds := []why.NSQD{sampled("a:1", holding(10), holding(50))}
		d := why.Diagnose(why.Evidence{Interval: test.interval, NSQDs: nsqds})
		explained := len(d.Observations) == 1 && strings.Contains(d.Verdict, "until it syncs")
		if causesOf(d) != test.want || explained != (test.want == "") {
			t.Errorf("%s: got %q, want %q: %s", name, causesOf(d), test.want, d.Verdict)
		}
	}
}
