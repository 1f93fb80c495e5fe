package why

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// This file has the observations of a diagnosis: facts that may or may not be the cause, and that Diagnose only shows.

// longDelay is the time in a queue from which a message counts as late.
const longDelay = time.Minute

// observe returns the observations that the findings do not cover. One topic's finding must not hide another's
// incident, so they are made with or without findings.
func (e Evidence) observe(nsqds []NSQD, traced *paths, findings []Problem) []string {
	measured, explained := traced.measured, map[registry.Name]bool{}
	for _, p := range findings {
		explained[registry.Name{Topic: p.Topic, Channel: p.Channel}] = true
	}
	unexplained := maps.Clone(measured)
	maps.DeleteFunc(unexplained, func(name registry.Name, m *measurement) bool {
		return m.Partial || explained[name] || explained[registry.Name{Topic: name.Topic}]
	})
	var silence []string
	if len(findings) == 0 || e.Name.Topic != "" || len(measured) <= text.MaxListed { // Of many, some are always idle.
		silence = e.describeSilence(unexplained)
	}
	return slices.Concat(
		e.describeReadFailures(), // It is first, so that a shortened verdict keeps it.
		e.describeFailingClients(findings), e.describeStrays(), traced.describeUnconnected(nsqds),
		describeSharing(measured), e.describeDrains(nsqds), e.describeRecentDepartures(nsqds),
		describeMissedShares(measured, unexplained), e.describeOddities(unexplained), silence,
		e.describeDelays(unexplained), e.describeCheck(findings), e.describeNetworks(findings))
}

// mention returns one observation that lists the names, or none if there are no names. The list is the first operand of
// the format.
func mention(names []string, format string, args ...any) []string {
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf(format, append([]any{text.List(names)}, args...)...)}
}

// describeSilence returns the observations about the topics to which nothing was published.
func (e Evidence) describeSilence(all measurements) []string {
	active, used := map[string]bool{}, map[string]bool{}
	for _, m := range all {
		active[m.Topic], used[m.Topic] = active[m.Topic] || m.Published > 0, used[m.Topic] || m.everUsed
	}
	var idle, unused []string
	for _, topic := range slices.Sorted(maps.Keys(active)) {
		if !used[topic] {
			unused = append(unused, topic)
		} else if !active[topic] {
			idle = append(idle, topic)
		}
	}
	lines := slices.Concat(mention(idle, "Nothing was published to %s in %v.", e.Interval),
		mention(unused, "Nothing has been published to %s since the nsqds created it, or last started."))
	if len(lines) == 0 {
		return nil
	}
	if e.Similar != "" {
		lines = append(lines, "A topic with a similar name exists: "+e.Similar+".")
	}
	return []string{strings.Join(lines, "\n") + "\n  -> If you expect messages, check the publishers: their logs, " +
		"the topic's name, and whether their nsqds are in " + text.Command[string]("nsqd list")}
}

// describeOddities returns the observations about the ways in which messages do not simply get finished.
func (e Evidence) describeOddities(all measurements) (observations []string) {
	for _, oddity := range []struct {
		format string
		holds  func(*measurement) bool
	}{
		{"No message was finished in %s, although some were published.", func(m *measurement) bool {
			return m.Published > 0 && m.Finished == 0 && !m.isBatching()
		}},
		{"The backlog grew in %s.", func(m *measurement) bool {
			return m.growth > max(noise, m.Published/10) && !m.isBatching()
		}},
		{"Messages were requeued in %s.", func(m *measurement) bool { return m.Requeued > 0 }},
		{"Messages timed out in %s.", func(m *measurement) bool { return m.TimedOut > 0 }},
		{"Messages are deferred until later in %s.", func(m *measurement) bool { return m.Deferred > 0 }},
		{"nsqd discards messages in %s, because a consumer has a sample_rate.", func(m *measurement) bool {
			return m.isSampled
		}},
	} {
		observations = append(observations, mention(all.subjects(oddity.holds), oddity.format)...)
	}
	if held := all.where(func(m *measurement) bool { return m.holder != "" && !m.isBatching() }); len(held) > 0 {
		observations = append(observations,
			fmt.Sprintf("%s held messages of %s and finished none.\n  -> To tell slow from stuck, run: %s",
				held[0].holder, held[0].Subject(), e.rerun(e.Name)))
	}
	return append(observations, mention(all.subjects((*measurement).isBatching),
		"nsq_to_file holds the messages of %s until it syncs its file, by default every %v.\n"+
			"  -> To confirm that it does, run: %s", syncInterval, e.rerun(e.Name))...)
}

// describeStrays names the topics to which a publisher may be writing by mistake.
func (e Evidence) describeStrays() []string {
	var strays []string
	for _, s := range e.Strays {
		strays = append(strays, s.Topic+" instead of "+s.Resembles)
	}
	return mention(strays, "A publisher may be writing to a misspelled topic, which has no channel: %s.")
}

// describeSharing says how unlike consumers of a channel divided its messages. That a channel flows does not mean that
// the consumer in question gets anything.
func describeSharing(all measurements) (observations []string) {
	shared := all.where(func(m *measurement) bool { return m.Finished > 0 && m.HasShares() && m.hasUnlikeConsumers() })
	for _, m := range shared[:min(len(shared), maxExplained)] {
		var shares []string
		for _, use := range slices.SortedFunc(maps.Values(m.processes), func(a, b processUse) int {
			return cmp.Or(cmp.Compare(b.finished, a.finished), cmp.Compare(a.host, b.host),
				cmp.Compare(a.program, b.program))
		}) {
			shares = append(shares, use.String())
		}
		observations = append(observations, fmt.Sprintf("Each message of %s goes to only one of its consumers: %s.",
			m.Subject(), text.List(shares)))
	}
	return observations
}

// hasUnlikeConsumers reports whether different programs consume a channel, or one of its consumers accepts nothing.
func (m *measurement) hasUnlikeConsumers() bool {
	programs, hasIdle := map[string]bool{}, false
	for _, use := range m.processes {
		programs[use.program], hasIdle = true, hasIdle || use.isIdle()
	}
	return len(programs) > 1 || hasIdle
}

func (u processUse) isIdle() bool { return !u.wasReady && u.finished == 0 }

// String names the consumer and says what it did.
func (u processUse) String() string {
	name := u.host
	if u.program != "" {
		name += " (" + u.program + ")"
	}
	if u.isIdle() {
		return name + " is not ready (RDY 0)"
	}
	return fmt.Sprintf("%s finished %d", name, u.finished)
}

// describeDrains names the nsqds whose drain has not finished. Their messages flow, but not for much longer.
func (e Evidence) describeDrains(nsqds []NSQD) []string {
	var draining []string
	var published int64
	for _, n := range nsqds {
		if !n.Draining || n.State == registry.IsDrained {
			continue
		}
		draining = append(draining, string(n.ID))
		before := n.First.ByName()
		for _, topic := range n.Last.Topics {
			published += publishedBetween(before[topic.Name], topic)
		}
	}
	if len(draining) == 0 {
		return nil
	}
	return []string{
		fmt.Sprintf("The drain of %s has not finished. In %v, publishers sent %s there.\n",
			text.List(draining), e.Interval, text.Plural(int(published), "message")) +
			"  -> Move any remaining publishers. If the drain is not intended, end it: " +
			text.Command("nsqd undrain", draining[0]),
	}
}

// describeRecentDepartures names the nsqds that have left recently and are no finding, because they were drained or are
// back. Samples that are taken afterwards show no trace of either.
func (e Evidence) describeRecentDepartures(nsqds []NSQD) []string {
	var retired []string
	returns := map[registry.ProducerID]int{}
	for i, c := range e.recentHistory() {
		if c.Kind != registry.NSQDRemoved || c.NSQD == "" {
			continue
		}
		if drained := health.WasDrained(c.NSQD, e.History[i:]); !drained && hasNSQD(nsqds, c.NSQD) {
			returns[c.NSQD] += c.Count
		} else if drained && !hasNSQD(e.NSQDs, c.NSQD) && !slices.Contains(retired, string(c.NSQD)) {
			retired = append(retired, string(c.NSQD))
		}
	}
	var returned []string
	for _, id := range slices.Sorted(maps.Keys(returns)) {
		returned = append(returned, fmt.Sprintf("%s (%s)", id, text.Plural(returns[id], "time")))
	}
	return slices.Concat(
		mention(returned, "These nsqds have recently left and returned: %s. One that crashes or is killed loses "+
			"the messages in its memory.\n  -> To see when: %s", text.Command[string]("events")),
		mention(retired, "Within the last hour, %s left after a drain. A publisher that has not been moved now fails."))
}

// describeMissedShares names the channels that got fewer messages than others of their topic. For an ephemeral channel
// that is no finding, because tools such as nsq_tail often read only one nsqd.
func describeMissedShares(all, unexplained measurements) []string {
	most := map[string]int64{}
	for _, m := range all {
		most[m.Topic] = max(most[m.Topic], m.Published)
	}
	var missed []string
	for _, m := range unexplained.where(func(m *measurement) bool { return m.Published < most[m.Topic] }) {
		missed = append(missed, fmt.Sprintf("%s got %d of %d", m.Subject(), m.Published, most[m.Topic]))
	}
	return mention(missed, "A channel misses the messages of nsqds on which it does not exist: %s.")
}

// describeDelays names the channels whose queue delays new messages, even if it shrinks.
func (e Evidence) describeDelays(all measurements) []string {
	var delays []string
	for _, m := range all.where(func(m *measurement) bool { return m.Finished > 0 }) {
		queued := float64(m.Backlog - m.InFlight - m.Deferred)
		if seconds := queued / float64(m.Finished) * e.Interval.Seconds(); seconds >= longDelay.Seconds() {
			delays = append(delays, fmt.Sprintf("%.0f min in %s", seconds/60, m.Subject()))
		}
	}
	return mention(delays, "At the measured rate, a new message waits behind the backlog for %s.")
}

// describeCheck repeats the problems that Check has found. Next to findings it keeps only those of peers that do not
// serve, because a client that knows only such a peer is missing without a trace. It drops these too without a quorum.
func (e Evidence) describeCheck(findings []Problem) []string {
	var problems []string
	for _, f := range e.Check.Findings {
		if api.CompareLevels(f.Level, api.LevelWarn) >= 0 && (len(findings) == 0 || f.Rule == "peers" && !e.NoQuorum) {
			problems = append(problems, f.What)
		}
	}
	if len(problems) == 0 {
		return nil
	}
	observation := "The cluster's checks report: " + problems[0]
	if len(problems) > 1 {
		observation += fmt.Sprintf(", and %d more", len(problems)-1)
	}
	if len(findings) > 0 {
		observation += ". A consumer or an nsqd that knows no other peer is cut off"
	}
	return []string{observation + ".\n  -> To see what to do: " + text.Command[string]("check")}
}

// describeNetworks names the addresses that were not tried, if a consumer is missing.
func (e Evidence) describeNetworks(findings []Problem) []string {
	if !lacksConsumer(findings) || e.Network != "" || len(e.Networks) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("lookupd gives other nsqd addresses to consumers in these networks: %s.\n"+
		"  -> If the consumer is in one of them, run this where it runs: lookupctl why --network %s",
		text.List(e.Networks), text.Quote(e.Networks[0]))}
}
