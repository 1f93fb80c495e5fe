package nsqapi_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// fakeNSQD serves the current body of each path, and returns what the nsqd announces. The key "Date" sets that header.
func fakeNSQD(t *testing.T, bodies map[string]string) registry.ProducerInfo {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := bodies[r.URL.Path]
		if date, ok := bodies["Date"]; ok {
			w.Header().Set("Date", date)
		}
		if !ok {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	if bodies["/info"] == "" {
		bodies["/info"] = `{"broadcast_address":"127.0.0.1","hostname":"h","tcp_port":4150}`
	}
	port := server.Listener.Addr().(*net.TCPAddr).Port
	return registry.ProducerInfo{
		RemoteAddress: "127.0.0.1:5000", BroadcastAddress: "127.0.0.1", Hostname: "h", TCPPort: 4150, HTTPPort: port,
	}
}

func probeOf(nsqd registry.ProducerInfo) func(context.Context) (bool, error) {
	return nsqapi.NewLocator(nsqapi.LocatorConfig{}).EmptyProbe(func() nsqapi.Query { return nsqapi.Query{NSQD: nsqd} })
}

// stats returns a /stats response with one channel, which has two consumers.
func stats(published, depth int) string {
	return fmt.Sprintf(`{"start_time":1,"topics":[{"topic_name":"t","depth":0,"message_count":%d,"channels":[
		{"channel_name":"c","depth":%d,"in_flight_count":0,"deferred_count":0,"clients":[{},{}]}]}]}`, published, depth)
}

// profile returns a goroutine profile with an entry for each group of connections.
func profile(groups ...int) string {
	s := "5 @ 0x7\n#\t0x7\tgithub.com/nsqio/nsq/nsqd.(*NSQD).lookupLoop+0x2c4\n\n"
	for _, n := range groups {
		s += fmt.Sprintf("%d @ 0x4 0x5\n#\t0x4\tnet.(*conn).Read+0x44\n", n)
		s += "#\t0x5\tgithub.com/nsqio/nsq/nsqd.(*protocolV2).IOLoop+0x164\n\n"
	}
	return s
}

func TestEmptyProbeNeedsTwoIdleSamples(t *testing.T) {
	t.Parallel()
	idle, consumers := stats(7, 0), profile(1, 1)
	for name, test := range map[string]struct{ stats, profile, err string }{
		"unread message":      {stats(7, 1), consumers, ""},
		"HTTP publisher":      {stats(8, 0), consumers, ""},
		"TCP publisher":       {`{"producers":[{}],` + idle[1:], consumers, ""},
		"unlisted connection": {idle, profile(2, 1), "published yet: 1"},
		"renamed function":    {idle, profile(), "fewer connections"},
		"restart":             {strings.Replace(idle, "1", "2", 1), consumers, ""},
		"empty object":        {"{}", consumers, `has no "topics"`},
		"no profile":          {idle, "<html>", "does not tell"},
		"no statistics":       {"<html>", consumers, "invalid character"},
	} {
		t.Run(name, func(t *testing.T) {
			bodies := map[string]string{}
			probe := probeOf(fakeNSQD(t, bodies))
			sample := func(stats, profile string, want bool, wantErr string) {
				t.Helper()
				bodies["/stats"], bodies["/debug/pprof/goroutine"] = stats, profile
				empty, err := probe(t.Context())
				if empty != want || !strings.Contains(fmt.Sprint(err), cmp.Or(wantErr, "<nil>")) {
					t.Fatalf("got %v, %v; want %v, %q", empty, err, want, wantErr)
				}
			}
			sample(idle, consumers, false, "")
			sample(test.stats, test.profile, false, test.err)
			sample(idle, consumers, false, "")
			sample(idle, consumers, true, "")
		})
	}
}

func TestEmptyProbeTellsAMissingSampleFromADoubt(t *testing.T) {
	t.Parallel()
	const statsPath, profilePath = "/stats", "/debug/pprof/goroutine"
	for name, tt := range map[string]struct {
		bodies   map[string]string
		noSample bool
	}{
		"no statistics":       {map[string]string{}, true},
		"unlisted connection": {map[string]string{statsPath: stats(0, 0), profilePath: profile(3)}, false},
	} {
		_, err := probeOf(fakeNSQD(t, tt.bodies))(t.Context())
		if err == nil || errors.Is(err, nsqapi.ErrNoSample) != tt.noSample {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The nsqd's clock is decades behind that of this host.
func TestEmptyProbeTakesUptimeFromClockOfNSQD(t *testing.T) {
	t.Parallel()
	dateAt := func(uptime int64) string { return time.Unix(1+uptime, 0).UTC().Format(http.TimeFormat) }
	unready := stats(0, 0)
	for name, tt := range map[string]struct {
		date, stats string
		want        bool
	}{
		"just started":        {dateAt(0), unready, false},
		"almost long enough":  {dateAt(78), unready, false},
		"long enough":         {dateAt(79), unready, true},
		"clock was set back":  {dateAt(-3600), unready, false},
		"no date":             {"", unready, false},
		"consumer is present": {dateAt(0), strings.Replace(unready, "{}", `{"ready_count":1}`, 1), true},
	} {
		bodies := map[string]string{"Date": tt.date, "/stats": tt.stats, "/debug/pprof/goroutine": profile(2)}
		probe := probeOf(fakeNSQD(t, bodies))
		if empty, err := probe(t.Context()); empty || err != nil {
			t.Errorf("%s: the first probe returned %v, %v", name, empty, err)
		}
		empty, err := probe(t.Context())
		if empty != tt.want || strings.Contains(fmt.Sprint(err), "for a consumer to read t/c") == tt.want {
			t.Errorf("%s: got %v, %v", name, empty, err)
		}
	}
}

func TestEmptyProbeIgnoresAStepSinceTheVerification(t *testing.T) {
	t.Parallel()
	dateAt := func(second int64) string { return time.Unix(second, 0).UTC().Format(http.TimeFormat) }
	for _, tt := range []struct {
		verifiedAt int64
		want       bool
	}{{1, false}, {300, true}} {
		bodies := map[string]string{
			"Date": dateAt(tt.verifiedAt), "/stats": stats(0, 0), "/debug/pprof/goroutine": profile(2),
			"/info": `{"broadcast_address":"127.0.0.1","hostname":"h","tcp_port":4150,"start_time":1}`,
		}
		nsqd, locator := fakeNSQD(t, bodies), nsqapi.NewLocator(nsqapi.LocatorConfig{})
		if _, _, err := locator.Reach(t.Context(), nsqd); err != nil {
			t.Fatal(err)
		}
		bodies["Date"] = dateAt(300)
		probe := locator.EmptyProbe(func() nsqapi.Query { return nsqapi.Query{NSQD: nsqd} })
		if _, err := probe(t.Context()); err != nil {
			t.Fatal(err)
		}
		if empty, err := probe(t.Context()); empty != tt.want {
			t.Errorf("verified at %d s: got %v, %v", tt.verifiedAt, empty, err)
		}
	}
}

func TestConsumerTrackerWaitsForEachDurableChannel(t *testing.T) {
	t.Parallel()
	type channel = nsqstats.Channel
	ready := []nsqstats.Client{{}, {Ready: 1}}
	a, b := channel{Name: "a"}, channel{Name: "b"}
	readA, readB := channel{Name: "a", Clients: ready}, channel{Name: "b", Clients: ready}
	at := func(second int64, channels ...channel) nsqapi.Sample {
		topics := []nsqstats.Topic{{Name: "t", Channels: channels}}
		return nsqapi.Sample{At: time.Unix(second, 0), Stats: nsqstats.Stats{Topics: topics}}
	}
	restarted, pausedTopic, old := at(50, a), at(0, readA), at(5, a)
	restarted.StartTime, pausedTopic.Topics[0].Paused, old.Uptime = 1, true, time.Hour
	type samples = []nsqapi.Sample
	for name, tt := range map[string]struct {
		samples samples
		want    int // The seconds that remain.
	}{
		"no channel":                 {samples{at(0)}, 0},
		"ephemeral channel":          {samples{at(0, channel{Name: "a#ephemeral"})}, 0},
		"no consumer":                {samples{at(0, a), at(70, a)}, 8},
		"observed for long":          {samples{at(0, a), at(78, a)}, 0},
		"running for long":           {samples{old}, 0},
		"clock steps forward":        {samples{at(0, a), old}, 73},
		"consumer has just come":     {samples{at(0, a), at(5, readA)}, 73},
		"consumer has left":          {samples{at(0, readA), at(5, a)}, 0},
		"one of two channels":        {samples{at(0, readA, b), at(5, readA, b)}, 73},
		"both channels in turn":      {samples{at(0, readA, b), at(5, a, readB), at(10, a, b)}, 0},
		"consumer has not caught up": {samples{at(0, channel{Name: "a", InFlight: 1, Clients: ready}), at(5, a)}, 73},
		"paused channel":             {samples{at(0, channel{Name: "a", Paused: true, Clients: ready}), at(5, a)}, 73},
		"paused topic":               {samples{pausedTopic, at(5, a)}, 73},
		"restart after a consumer":   {samples{at(0, readA), old, restarted}, 78},
	} {
		var tracker nsqapi.ConsumerTracker
		var wait nsqapi.ConsumerWait
		for _, s := range tt.samples {
			wait = tracker.Observe(s)
		}
		if wait.Remaining != time.Duration(tt.want)*time.Second || wait.IsOver() != (tt.want == 0) {
			t.Errorf("%s: %v remain, want %d s", name, wait.Remaining, tt.want)
		}
	}
}

// A negative depth rises when messages in flight time out, and can reach 0 with messages on disk.
func TestChannelThatHadANegativeDepthWaitsForAConsumer(t *testing.T) {
	t.Parallel()
	var tracker nsqapi.ConsumerTracker
	ready := []nsqstats.Client{{Ready: 1}}
	for i, step := range []struct {
		channel nsqstats.Channel
		isOver  bool
	}{
		{nsqstats.Channel{}, true},
		{nsqstats.Channel{Depth: 1, Miscounted: true}, false},
		{nsqstats.Channel{TimedOut: 1}, false},
		{nsqstats.Channel{TimedOut: 1, Clients: ready}, false},
		{nsqstats.Channel{TimedOut: 1}, true},
	} {
		step.channel.Name = "c"
		sample := nsqapi.Sample{At: time.Unix(int64(3600*i), 0), Uptime: time.Hour}
		sample.Topics = []nsqstats.Topic{{Name: "t", Channels: []nsqstats.Channel{step.channel}}}
		if wait := tracker.Observe(sample); wait.IsOver() != step.isOver {
			t.Errorf("step %d: got %+v", i, wait)
		}
	}
}

// A consumer can come and go between two samples.
func TestNegativeDepthThatReturnsToZeroWithoutAWriteWasRead(t *testing.T) {
	t.Parallel()
	type channel = nsqstats.Channel
	type samples = []channel
	negative, deferred := channel{Depth: 1, Miscounted: true}, channel{Depth: 1, Miscounted: true, Deferred: 1}
	for name, tt := range map[string]struct {
		samples samples
		isOver  bool
	}{
		"read":                   {samples{negative, {}}, true},
		"still negative":         {samples{negative, negative}, false},
		"one is still deferred":  {samples{deferred, {Deferred: 1}}, true},
		"published":              {samples{negative, {Messages: 1}}, false},
		"requeued":               {samples{negative, {Requeued: 1}}, false},
		"a deferred one is due":  {samples{deferred, {}}, false},
		"it is being written":    {samples{deferred, negative, {}}, false},
		"read after the writing": {samples{deferred, negative, negative, {}}, true},
	} {
		var tracker nsqapi.ConsumerTracker
		var wait nsqapi.ConsumerWait
		for _, c := range append(tt.samples, tt.samples[len(tt.samples)-1]) { // The wait ends one sample later.
			c.Name = "c"
			sample := nsqapi.Sample{Uptime: time.Hour}
			sample.Topics = []nsqstats.Topic{{Name: "t", Channels: []channel{c}}}
			wait = tracker.Observe(sample)
		}
		if wait.IsOver() != tt.isOver {
			t.Errorf("%s: got %+v", name, wait)
		}
	}
}
