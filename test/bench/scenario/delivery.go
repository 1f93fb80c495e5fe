package scenario

import (
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
)

// maxHiddenTime is how long lookupd hides an nsqd whose topic it has not repaired yet.
const maxHiddenTime = 2 * time.Second

// Deliveries returns the scenarios that count lost messages and misplaced channels in an ordinary fleet.
func Deliveries() (all []Scenario) {
	add := func(name string, run func(*world)) {
		all = append(all, Scenario{Name: name, Exclusive: true, run: run})
	}
	for _, kind := range lab.Kinds() {
		add("waiting publisher, "+string(kind), func(w *world) { manyStarts(w, kind) })
	}
	add("dead lookup address, 200 topics", func(w *world) {
		w.reportViolations(lossyTopics, deadLookupAddress(w, 200))
	})
	add("dead lookup address, 1,000 topics", func(w *world) {
		w.reportCount(lossyTopics, deadLookupAddress(w, 1000))
	})
	add("channel creation", func(w *world) { channelsSpread(w, creationTime) })
	return all
}

// startCounts counts starts of nsqds.
type startCounts struct {
	raced int // The nsqd created the topic without requesting its channels.
	lossy int // A channel lacks a message.
	late  int // A channel lacks a message, and no consumer got one before maxHiddenTime had passed.
}

// startWithPublishers starts n nsqds in turn. A publisher and the consumers of a topic are waiting for each.
func (w *world) startWithPublishers(kind lab.Kind, n int) (counts startCounts) {
	for streams := range slices.Chunk(w.newStreams(2*n), 2) {
		d, fresh, stored := w.newFleetNSQD(kind, nil), streams[:1], streams[1:]
		if kind == lab.Moving { // It brings the messages of another topic from its previous address.
			w.must(target.WriteNSQDMetadata(d.Data, map[string][]string{stored[0].topic: streamChannels}))
			d.start()
			d.publishBacklogs(stored)
			d.awaitGreeting()
			w.must(d.Stop(setupTimeout))
		} else {
			streams = fresh
		}
		w.subscribe(streams, 250*time.Millisecond)
		d.start()
		start := time.Now()
		d.publishBacklogs(fresh)
		if lossy := d.finish(streams); len(lossy) > 0 {
			counts.lossy++
			if lossy[0].firstReceipt.Load().Sub(start) > maxHiddenTime {
				counts.late++
			}
		}
		counts.raced += len(d.log().blindTopics)
		w.must(d.Stop(setupTimeout))
	}
	return counts
}

func manyStarts(w *world, kind lab.Kind) {
	w.startOrdinaryFleet()
	starts := w.size(50)
	counts := w.startWithPublishers(kind, starts)
	w.reportCount("starts", starts)
	w.reportCount("starts with a publish before the greeting", counts.raced)
	w.reportViolations("starts after which a channel lacks messages", counts.lossy)
}

// fewStarts is the gate's version of manyStarts. A machine that stalls can make a repair miss maxHiddenTime, so such
// losses are violations only if no repair for that kind of nsqd was in time.
func fewStarts(w *world) {
	w.startOrdinaryFleet()
	const starts = 4
	var raced, stalled int
	for _, kind := range lab.Kinds() {
		counts := w.startWithPublishers(kind, starts)
		if counts.lossy < counts.raced {
			counts.lossy -= counts.late
			stalled += counts.late
		}
		raced += counts.raced
		w.reportViolations(fmt.Sprintf("starts of %d that lost messages: %s", starts, kind), counts.lossy)
	}
	w.reportCount(fmt.Sprint("other starts that lost messages, after more than ", maxHiddenTime), stalled)
	w.reportCount("starts with a publish before the greeting", raced)
}

const lossyTopics = "topics in which a channel lacks messages"

// deadLookupAddress starts an nsqd whose first lookup server does not respond. The nsqd waits a second for it, creates
// topics without their channels meanwhile, and then registers them all at once. The result is how many lose messages.
func deadLookupAddress(w *world, topics int) int {
	w.startOrdinaryFleet()
	streams := w.newStreams(w.size(topics))
	w.subscribe(streams, 15*time.Second)
	d := w.newFleetNSQD(lab.Plain, nil, fmt.Sprint(lab.Address, ":", w.unresponsivePort(lab.Address)))
	d.start()
	start := time.Now()
	d.publishBacklogs(streams)
	lossy := d.finish(streams)
	w.reportDuration("the consumers have drained all topics after", time.Since(start), time.Second)
	w.reportCount("topics created before the greeting", len(d.log().blindTopics))
	return len(lossy)
}
