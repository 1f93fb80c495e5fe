package scenario

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lookupd/lookupd/test/lab"
)

// creationTime is how soon lookupd promises that the nsqds have a channel that an operator creates.
const creationTime = 2 * time.Second

// channelsSpread checks which channels of topic t reach ten nsqds that have the topic already. One that an operator
// creates on the servers must do so within the timeout. One that belongs to a host or was deleted must not.
func channelsSpread(w *world, timeout time.Duration) {
	w.startOrdinaryFleet(repairFlag)
	var nsqds []*nsqd
	for _, kind := range slices.Repeat(lab.Kinds(), 2) {
		d := w.newFleetNSQD(kind, map[string][]string{"t": {"shared", "retired"}})
		d.start()
		d.awaitGreeting()
		nsqds = append(nsqds, d)
	}
	owner := nsqds[0]
	_, stopped := owner.drain(channel{"t", "per-host"}, "")
	<-stopped
	w.measureCreation(nsqds, timeout, "deleted", "dropped")

	// Two channels are deleted as nsqadmin does it, and a third one only on one nsqd.
	for _, d := range nsqds {
		d.flushRegistrations()
	}
	for _, name := range []string{"retired", "deleted"} {
		w.postToServers("/channel/delete?topic=t&channel=" + name)
		for _, d := range nsqds {
			d.deleteChannel(name)
		}
	}
	owner.deleteChannel("dropped")
	w.sleep(detectionTime) // lookupd takes an UNREGISTER shortly before a stop for a part of the shutdown.

	// Restarts, a new nsqd and another creation each make the servers reconsider the topic.
	for _, d := range nsqds[:len(lab.Kinds())] {
		d.flushRegistrations()
		w.must(d.Stop(setupTimeout))
		d.start()
		d.awaitGreeting()
	}
	newcomer := w.newFleetNSQD(lab.Plain, nil)
	newcomer.start()
	newcomer.publish("t", "m")
	w.postToServers("/channel/create?topic=t&channel=last")
	w.sleep(detectionTime)

	// The newcomer may have the per-host channel, because it would have fetched it from nsqlookupd too.
	w.reportViolations("other nsqds that got a per-host channel", len(withChannel(nsqds[1:], "per-host")))
	all := append(nsqds, newcomer)
	w.reportViolations("nsqds that got a channel that was deleted everywhere",
		len(withChannel(all, "retired"))+len(withChannel(all, "deleted")))
	w.reportViolations("nsqds that got back a channel that was deleted there", len(withChannel(nsqds[:1], "dropped")))
}

// measureCreation creates channels of topic t on the servers, and reports when the nsqds have them.
func (w *world) measureCreation(nsqds []*nsqd, timeout time.Duration, names ...string) {
	const effect = "channels created on the servers are on ten nsqds after"
	if w.job.System == NSQLookupd {
		timeout = creationTime // It never writes to an nsqd, so a longer wait would only prolong the gate.
	}
	start := time.Now()
	for _, name := range names {
		w.postToServers("/channel/create?topic=t&channel=" + name)
	}
	lacking := slices.Clone(nsqds)
	if w.poll(timeout-time.Since(start), func() bool {
		lacking = slices.DeleteFunc(lacking, func(d *nsqd) bool {
			topic := d.topics()["t"]
			lacks := func(name string) bool { _, ok := topic.Channel(name); return !ok }
			return !slices.ContainsFunc(names, lacks) && time.Since(start) <= timeout
		})
		return len(lacking) == 0
	}) {
		w.reportDuration(effect, time.Since(start), time.Second)
	} else {
		w.report(effect, "> %.0f s", timeout.Seconds())
	}
	w.reportViolations("nsqds that did not get them in time", len(lacking))
}

// postToServers sends a request to every nsqlookupd, or to one peer. It retries while there is no quorum.
func (w *world) postToServers(path string) {
	for _, n := range w.servers.Nodes {
		if n.Peer != nil && n != w.survivor {
			continue
		}
		status, attempts := 0, 0
		w.await("the servers have a quorum", func() bool {
			status, attempts = w.post(n.HTTP, path, ""), attempts+1
			return status != http.StatusServiceUnavailable
		})
		// A delete may have been applied although its response was an error.
		if status != http.StatusOK && (status != http.StatusNotFound || attempts == 1) {
			w.must(fmt.Errorf("POST %s: status %d", path, status))
		}
	}
}

// flushRegistrations waits until the servers have applied what the nsqd has sent so far.
func (d *nsqd) flushRegistrations() {
	marker := d.w.newTopic()
	d.post("/topic/create?topic="+marker, "")
	d.w.await("the nsqd has registered "+marker, func() bool { return d.listedAnywhere(marker) })
}

// deleteChannel deletes a channel of topic t if the nsqd has it.
func (d *nsqd) deleteChannel(name string) {
	if d.hasChannel("t", name) {
		d.post("/channel/delete?topic=t&channel="+name, "")
	}
}

// withChannel returns the nsqds that have a channel of topic t.
func withChannel(nsqds []*nsqd, name string) []*nsqd {
	return slices.DeleteFunc(slices.Clone(nsqds), func(d *nsqd) bool { return !d.hasChannel("t", name) })
}
