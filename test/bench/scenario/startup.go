package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
)

// Startups returns the scenarios that measure a starting nsqd. They are named after their workloads in package report,
// and each reports one duration.
func Startups() []Scenario {
	return []Scenario{
		{Name: report.Greeting, run: emptyNSQDsStart},
		{Name: report.LongPoll, run: longPollFindsNSQD},
		{Name: report.Startup, run: startOnFastDisks},
		{Name: report.StartupSlowDisks, run: startOnSlowDisks},
		{Name: report.StartupBlocked, run: startWithBlockedPort},
		{Name: report.StartupPublished, run: func(w *world) { startPublished(w, lab.FleetConfig{NoDelay: true}) }},
		{Name: report.StartupDistant, run: func(w *world) { startPublished(w, lab.FleetConfig{}) }},
	}
}

// size returns n, or a tenth of it in a quick run.
func (w *world) size(n int) int {
	if w.job.Quick {
		return n / 10
	}
	return n
}

func startOnFastDisks(w *world) { largeNSQDStarts(w, target.LookupdConfig{}, 200) }

func startOnSlowDisks(w *world) {
	largeNSQDStarts(w, target.LookupdConfig{Configure: w.delaySyncs(5*time.Millisecond, "1+")}, 200)
}

func startWithBlockedPort(w *world) {
	port := w.unresponsivePort(supervisor.Loopback)
	largeNSQDStarts(w, target.LookupdConfig{}, 200, fmt.Sprint("-broadcast-http-port=", port))
}

// startPublished is largeNSQDStarts for an nsqd behind published ports.
func startPublished(w *world, cfg lab.FleetConfig) {
	w.startFleet(cfg)
	d := w.newFleetNSQD(lab.Published, target.Topics("large", w.size(200), 10))
	w.sleep(time.Second) // The servers finish their own start.
	d.start()
	w.poll(largeGreetingTimeout, func() bool { return d.log().greeting() != nil })
	w.reportDuration("it creates topics without their channels for", d.awaitGreeting(), time.Second)
}

// largeNSQDStarts measures the window in which a starting nsqd creates topics without fetching their channels.
// The nsqd has ten channels per topic, all of which are new to the servers.
func largeNSQDStarts(w *world, cfg target.LookupdConfig, topics int, nsqdArgs ...string) {
	w.startServers(cfg)
	w.sleep(time.Second) // The servers finish their own start.
	d := w.launchNSQD(target.Topics("large", w.size(topics), 10), nsqdArgs...)
	w.reportDuration("it creates topics without their channels for", d.awaitGreeting(), time.Second)
}

// emptyNSQDsStart measures the same window for nsqds without topics, for which it ends with the last IDENTIFY.
func emptyNSQDsStart(w *world) {
	w.startServers(target.LookupdConfig{})
	servers := w.servers.V1()
	w.reportMedian("it has greeted all servers after", func(int) time.Duration {
		d := w.newNSQD(nil)
		d.start()
		w.sleep(100 * time.Millisecond) // Polling would compete with the greeting for the CPU.
		var end time.Time
		w.await("the nsqd has greeted all servers", func() (ok bool) {
			end, ok = d.log().identified(servers[len(servers)-1])
			return ok
		})
		return end.Sub(d.log().events[0].at)
	})
}

// longPollFindsNSQD measures the time from a new nsqd's first publish until a long poll returns that nsqd. The servers
// take turns.
func longPollFindsNSQD(w *world) {
	w.startServers(target.LookupdConfig{})
	w.reportMedian("a long poll returns it after", func(trial int) time.Duration {
		d, topic := w.launchNSQD(nil), fmt.Sprint("t", trial)
		var found time.Time
		done := make(chan error, 1)
		go func() {
			err := w.longPoll(w.servers.Nodes[trial%len(w.servers.Nodes)], topic, effectTimeout)
			found = time.Now()
			done <- err
		}()
		w.sleep(250 * time.Millisecond) // The nsqd greets the servers, and the long poll arrives.
		start := time.Now()
		d.post("/pub?topic="+topic, "m")
		w.must(<-done)
		return found.Sub(start)
	})
}

// longPoll returns as soon as a topic has a producer. It retries while there is no quorum. Any goroutine may call it.
func (w *world) longPoll(server *target.Node, topic string, timeout time.Duration) error {
	client := http.Client{Timeout: setupTimeout}
	for index, start := "0", time.Now(); time.Since(start) < timeout; {
		response, err := client.Get("http://" + server.HTTP + "/lookup?wait=30s&topic=" + topic + "&index=" + index)
		if err != nil {
			return err
		}
		if response.StatusCode == http.StatusServiceUnavailable {
			response.Body.Close()
			time.Sleep(100 * time.Millisecond)
			continue
		}
		var lookup struct{ Producers []struct{} }
		err = json.NewDecoder(response.Body).Decode(&lookup)
		response.Body.Close()
		if err != nil || len(lookup.Producers) > 0 {
			return err
		}
		index = response.Header.Get(api.HeaderIndex)
	}
	return fmt.Errorf("no long poll has returned an nsqd for %s within %v", topic, timeout)
}

// reportMedian runs trials one after the other and reports their median.
func (w *world) reportMedian(effect string, trial func(i int) time.Duration) {
	durations := make([]time.Duration, w.size(20))
	for i := range durations {
		durations[i] = trial(i)
	}
	slices.Sort(durations)
	w.reportDuration(effect, load.Quantile(durations, 0.5), time.Millisecond)
}
