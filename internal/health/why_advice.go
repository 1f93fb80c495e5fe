package health

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

const checkConsumer = "check its lookupd addresses and its log"

// describe puts a fault of a topic or channel into words.
func (p *paths) describe(f *fault) Problem {
	problem := Problem{
		Cause: f.cause, Level: levelFor(f.waiting), Topic: f.Topic, Channel: f.Channel, Waiting: f.waiting,
	}
	for _, n := range f.nsqds {
		problem.NSQDs = append(problem.NSQDs, n.ID)
	}
	where := string(f.nsqds[0].ID)
	if len(f.nsqds) > 1 {
		where = fmt.Sprintf("%d of %d nsqds", len(f.nsqds), p.topic(f.Topic).nsqds)
	}
	if f.waiting > 0 {
		where += ", where " + messagesWait(f.waiting)
	}
	if f.Channel == "" {
		p.describeTopic(&problem, f, where)
	} else {
		p.describeChannel(&problem, f, where)
	}
	if f.cause == CauseNoChannel || f.cause == CauseChannelMissing {
		p.adviseOnGap(&problem, f)
	}
	return problem
}

func (p *paths) describeTopic(problem *Problem, f *fault, where string) {
	switch f.cause {
	case CauseTopicDeleted:
		deletion, _ := p.deletion(f.Topic)
		problem.What = fmt.Sprintf("Topic %s was deleted in lookupd %s, but still exists on %s",
			f.Topic, deletion, where)
		problem.Next = fmt.Sprintf("To delete it with its messages, run %s. To keep it, make %s register it again",
			text.Command("topic delete --everywhere", f.Topic), f.repairTarget())
		problem.Command = reconnect(f.nsqds[0])
	case CauseTopicUnregistered:
		problem.What = fmt.Sprintf("Topic %s exists without being registered on %s", f.Topic, where)
		if p.NoQuorum {
			problem.Next = "Restore the quorum, which registering needs, and run this command again"
			return
		}
		if i := slices.IndexFunc(p.Check.Findings, blocksRegistration); i >= 0 {
			problem.What += ". This may be the reason: " + strings.TrimSuffix(p.Check.Findings[i].What, ".")
		}
		problem.Next = fmt.Sprintf("If 'lookupctl check' or the log of a peer reports a limit, raise it. "+
			"Then make %s register the topic again", f.repairTarget())
		problem.Command = reconnect(f.nsqds[0])
	case CauseTopicTombstoned:
		problem.Level = api.LevelWarn
		problem.What = fmt.Sprintf("Topic %s is tombstoned on %s", f.Topic, where)
		problem.Next = "Wait: the tombstone ends by itself after -tombstone-lifetime"
	case CauseTopicPaused:
		problem.What = fmt.Sprintf("Topic %s is paused on %s", f.Topic, where)
		problem.Next, problem.Command = unpause(f)
		if n, _ := p.findGap(f); n != nil {
			problem.Next = fmt.Sprintf("First create all its channels on %s, or only one of them gets the waiting "+
				"messages. %s", n.ID, problem.Next)
		}
	case CauseNoChannel:
		problem.What = fmt.Sprintf("Topic %s has no channel yet on %s", f.Topic, where)
		problem.Next = "Start a consumer, or " + checkConsumer
	case CauseStatsUnavailable:
		problem.Level = api.LevelUnknown
		problem.What = fmt.Sprintf("%s has registered topic %s, but its statistics lack it", f.nsqds[0].ID, f.Topic)
		problem.Next = "Run this command again: the topic may just have been created or deleted"
	}
}

// blocksRegistration reports whether a finding of Check can explain why lookupd has not registered a topic.
func blocksRegistration(f api.Finding) bool {
	return f.Level == api.LevelWarn && (f.Rule == "limits" || f.Rule == "pending") ||
		f.Level == api.LevelCrit && (f.Rule == "disk" || f.Rule == "quorum")
}

func (p *paths) describeChannel(problem *Problem, f *fault, where string) {
	channel := Describe(f.Name)
	subject := "C" + channel[1:]
	if f.finished > 0 && f.cause != CauseMessagesDropped { // Some messages still get through.
		problem.Level = api.LevelWarn
	}
	switch f.cause {
	case CauseChannelMissing:
		problem.What = fmt.Sprintf("%s does not exist on %s", subject, where)
		problem.Next = "Start its consumer, or " + checkConsumer
		if use := p.channels[f.Name]; use == nil && len(p.topic(f.Topic).channels) > 0 {
			problem.Next += ". The topic has these channels: " + text.List(p.topic(f.Topic).channels)
		} else if use != nil && use.consumers > 0 {
			problem.What += ", so it misses what is published there"
			problem.Next = findAllNSQDs
		}
	case CauseChannelUnregistered:
		problem.What = fmt.Sprintf("%s exists on %s, but not in lookupd, so it misses the first messages of "+
			"other nsqds that get the topic", subject, where)
		problem.Next = fmt.Sprintf("To delete it with its messages, run %s. To keep it",
			text.Command("channel delete --everywhere", f.Topic, f.Channel))
		problem.Command = text.Command("channel create", f.Topic, f.Channel)
	case CauseChannelPaused:
		problem.What = fmt.Sprintf("%s is paused on %s", subject, where)
		problem.Next, problem.Command = unpause(f)
	case CauseNoConsumer:
		problem.What = fmt.Sprintf("Nobody reads %s on %s", channel, where)
		problem.Next = "Start its consumer, or " + checkConsumer
		if f.restarted {
			problem.Next = "Wait a minute: the nsqd has just restarted, and consumers find it at their next poll. " +
				"Otherwise start the consumer, or " + checkConsumer
		} else if f.onDisk > 0 && !p.topic(f.Topic).unsampled { // An nsqd without a sample may have consumers.
			problem.Cause = CauseChannelAbandoned
			problem.What += fmt.Sprintf(". It fills the disk: %d are stored there, and %d arrived in %v",
				f.onDisk, f.arrived, p.Interval)
			problem.Next = "Start its consumer. If nobody needs the channel, delete it with its messages"
			problem.Command = text.Command("channel delete --everywhere", f.Topic, f.Channel)
		}
	case CauseConsumerElsewhere:
		problem.What = fmt.Sprintf("%s has consumers on other nsqds, but none on %s", subject, where)
		problem.Next = findAllNSQDs
	case CauseConsumerReconnecting:
		problem.What = fmt.Sprintf("Consumers of %s reconnect without finishing a message on %s", channel, where)
		problem.Next = fmt.Sprintf("Look at the log of %s: it may crash on a message, or miss heartbeats", f.consumer)
	case CauseConsumerNotReady:
		problem.What = fmt.Sprintf("No consumer of %s is ready (RDY 0) on %s", channel, where)
		problem.Next = fmt.Sprintf("Look at %s: its max-in-flight is 0, or it is backing off after errors", f.consumer)
	case CauseMaxInFlightLow:
		problem.What = fmt.Sprintf("Consumers of %s are ready on other nsqds, but not on %s", channel, where)
		problem.Next = fmt.Sprintf("Unless %s is backing off, raise its max-in-flight to at least %d, one per nsqd",
			f.consumer, p.topic(f.Topic).nsqds)
	case CauseMessagesTimeOut:
		problem.What = fmt.Sprintf("Messages of %s time out on %s. %s", channel, where,
			p.failures(f, "timed out", f.timedOut, nsqstats.Client.TimedOut))
		problem.Next = fmt.Sprintf("Look at the handler of %s. If it needs this long, "+
			"raise its msg-timeout, send TOUCH, or lower its max-in-flight", f.consumer)
	case CauseMessagesRequeued:
		problem.What = fmt.Sprintf("Messages of %s are requeued on %s. %s", channel, where,
			p.failures(f, "requeued", f.requeued, func(c nsqstats.Client) int64 { return c.Requeued }))
		problem.Next = fmt.Sprintf("Look at the log of %s, and fix the error of its handler", f.consumer)
	case CauseMessagesDropped:
		problem.Level = api.LevelCrit
		problem.What = fmt.Sprintf("%s is full on %s. It dropped %d of %d messages in %v",
			subject, where, f.dropped, f.arrived, p.Interval)
		problem.Next = "Add consumers or raise their max-in-flight, or use a channel that is not ephemeral"
	case CauseBacklogGrowing:
		problem.What = fmt.Sprintf("The backlog of %s does not shrink on %s. In %v, %d arrived and %d finished",
			channel, where, p.Interval, f.arrived, f.finished)
		problem.Next = "Add consumers, or raise their max-in-flight and concurrency"
	case CauseNoProgress:
		problem.Level = api.LevelUnknown
		problem.What = fmt.Sprintf("Consumers of %s finished nothing in %v on %s. They are either slow or stuck",
			channel, p.Interval, where)
		problem.Next = fmt.Sprintf("Look at %s, or watch for longer than a message may take", f.consumer)
		problem.Command = p.rerun(f.Name)
	}
}

// repairTarget names the nsqds for advice whose command covers only the first of them.
func (f *fault) repairTarget() string {
	if len(f.nsqds) == 1 {
		return string(f.nsqds[0].ID)
	}
	return fmt.Sprintf("each of the %d nsqds, starting with %s,", len(f.nsqds), f.nsqds[0].ID)
}

const findAllNSQDs = "Let the consumers discover nsqds through lookupd, and check their logs for failed " +
	"connections. They find a new nsqd only at their next poll, by default within a minute"

// failures gives the numbers for a timeout or requeue: those of the channel, or else those of one consumer.
func (p *paths) failures(f *fault, verb string, recent int64, count func(nsqstats.Client) int64) string {
	if recent > f.finished {
		return fmt.Sprintf("In %v, %d %s and %d finished", p.Interval, recent, verb, f.finished)
	}
	total := count(f.consumer.Client)
	if total <= f.consumer.Finished { // The consumer used to work, so its totals do not show the fault.
		return fmt.Sprintf("In %v, %d %s and %d finished on one connection",
			p.Interval, total-count(f.consumer.Before), verb, f.consumer.Finished-f.consumer.Before.Finished)
	}
	return fmt.Sprintf("On one connection, %d %s and %d finished", total, verb, f.consumer.Finished)
}

// rerun returns the command for a diagnosis that outlasts nsqd's default message timeout of one minute.
func (p *paths) rerun(name registry.Name) string {
	const longInterval = 70 * time.Second
	subcommand := "why --interval " + max(2*p.Interval, longInterval).String()
	if p.Network != "" {
		subcommand += " --network " + text.Quote(p.Network)
	}
	names := slices.DeleteFunc([]string{name.Topic, name.Channel}, func(s string) bool { return s == "" })
	return text.Command(subcommand, names...)
}

// unpause returns the advice and the command for a paused topic or channel.
func unpause(f *fault) (next, command string) {
	if len(f.nsqds) > maxExplained {
		return "Unpause it in nsqadmin", ""
	}
	words := []string{"curl -X POST"}
	for _, n := range f.nsqds {
		words = append(words, nsqdURL(n.HTTPAddress, "unpause", f.Name))
	}
	return "Unpause it in nsqadmin, or run", strings.Join(words, " ")
}

// reconnect returns a command that empties and restores an nsqd's list of lookupds. The nsqd then registers all its
// topics again, and keeps its clients. It applies the list asynchronously, hence the pause.
func reconnect(n NSQD) string {
	setting := url.URL{Scheme: "http", Host: n.HTTPAddress, Path: "/config/nsqlookupd_tcp_addresses"}
	return "u=" + text.Quote(setting.String()) +
		`; l=$(curl -fsS "$u") && curl -X PUT -d '[]' "$u" && sleep 1 && curl -X PUT -d "$l" "$u"`
}
