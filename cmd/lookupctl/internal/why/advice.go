package why

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

const (
	checkConsumer = "start it, or check its lookupd addresses and its log"
	startConsumer = "If its consumer should be running, " + checkConsumer
)

// describe puts a fault of a topic or channel into words.
func (p *paths) describe(f *fault) Problem {
	problem := Problem{
		Cause: f.cause, Level: api.LevelWarn, Topic: f.Topic, Channel: f.Channel,
	}
	problem.addWaiting(f.waiting)
	for _, n := range f.nsqds {
		problem.NSQDs = append(problem.NSQDs, n.ID)
	}
	where := string(f.nsqds[0].ID)
	if len(f.nsqds) > 1 {
		where = fmt.Sprintf("%d of %d nsqds", len(f.nsqds), p.topic(f.Topic).nsqds)
	}
	if f.waiting.N > 0 {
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
	isUnlisted := f.cause == CauseTopicDeleted || f.cause == CauseTopicUnregistered
	if isUnlisted && f.waiting.N > 0 && !f.isRead && !registry.IsEphemeral(f.Topic) { // No consumer can find them.
		problem.Level = api.LevelCrit
	}
	switch f.cause {
	case CauseTopicDeleted:
		deletion, _ := p.deletion(f.Topic)
		problem.What = fmt.Sprintf("Topic %s was deleted in lookupd %s, but still exists on %s",
			f.Topic, deletion, where)
		problem.Next = "If that was intended, delete it on the nsqds too. " +
			"To keep it, make lookups return its nsqds again, which takes up to 30 s"
		problem.Command = text.Command("topic create", f.Topic)
	case CauseTopicUnregistered:
		problem.What = fmt.Sprintf("Topic %s exists without being registered on %s", f.Topic, where)
		if p.NoQuorum {
			problem.Next = "Restore the quorum, which registering needs, and run this command again"
			return
		}
		if obstacle, found := registrationObstacle(p.Check.Findings); found {
			problem.What += ". This may be the reason: " + strings.TrimSuffix(obstacle.What, ".")
		}
		problem.Next = "If you have just created the topic, wait 30 s. " +
			"If 'lookupctl check' or the log of a peer reports a limit, raise it; if a full " +
			"disk, free some space. Otherwise create the topic, " +
			"and restart the nsqds that lookups still omit after 30 s"
		problem.Command = text.Command("topic create", f.Topic)
	case CauseTopicTombstoned:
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
		problem.Next = "nsqd keeps the messages for the first channel. If a consumer should be running, " +
			checkConsumer
	case CauseStatsUnavailable:
		problem.Level = api.LevelUnknown
		problem.What = fmt.Sprintf("%s has registered topic %s, but its statistics lack it", f.nsqds[0].ID, f.Topic)
		problem.Next = "Run this command again: the topic may just have been created or deleted"
	}
}

// registrationObstacle returns the finding of health.Check that best explains why lookupd has not registered a topic.
// Pending registrations come last, because they are a symptom of the other findings.
func registrationObstacle(findings []api.Finding) (api.Finding, bool) {
	isCause := func(f api.Finding) bool {
		return f.Level == api.LevelCrit && (f.Rule == "disk" || f.Rule == "quorum") ||
			f.Level == api.LevelWarn && f.Rule == "limits"
	}
	isSymptom := func(f api.Finding) bool { return f.Level == api.LevelWarn && f.Rule == "pending" }
	for _, matches := range []func(api.Finding) bool{isCause, isSymptom} {
		if i := slices.IndexFunc(findings, matches); i >= 0 {
			return findings[i], true
		}
	}
	return api.Finding{}, false
}

func (p *paths) describeChannel(problem *Problem, f *fault, where string) {
	channel := text.Name(f.Name)
	subject := "C" + channel[1:]
	switch f.cause {
	case CauseChannelMissing:
		problem.What = fmt.Sprintf("%s does not exist on %s", subject, where)
		problem.Next = startConsumer
		if use := p.channels[f.Name]; use == nil && len(p.topic(f.Topic).channels) > 0 {
			problem.Next += ". The topic has these channels: " + text.List(p.topic(f.Topic).channels)
		} else if use != nil && use.consumers > 0 {
			problem.What += ", so it misses what is published there"
			problem.Next = findAllNSQDs
		}
	case CauseChannelUnregistered:
		problem.What = fmt.Sprintf("%s exists on %s, but not in lookupd, so it misses the first messages of "+
			"other nsqds that get the topic", subject, where)
		problem.Next = "If it was deleted on purpose, delete it on the nsqds too. To keep it"
		// Without --nsqd, a channel that belongs to one host would become required on all.
		problem.Command = text.Command("channel create --nsqd "+text.Quote(string(f.nsqds[0].ID)), f.Topic, f.Channel)
	case CauseChannelPaused:
		problem.What = fmt.Sprintf("%s is paused on %s", subject, where)
		problem.Next, problem.Command = unpause(f)
	case CauseNoConsumer:
		problem.What = fmt.Sprintf("No consumer is connected to %s on %s", channel, where)
		problem.Next = startConsumer
		if f.restarted {
			problem.Next += ". An nsqd has just started, and consumers find it only at their next poll"
		} else if f.isStale && !p.topic(f.Topic).unsampled { // An nsqd without a sample may have consumers.
			problem.Cause = CauseChannelAbandoned
			problem.What += ". Some have waited for more than a week"
			problem.Next = "Find out whether the channel is still needed. " + startConsumer
		}
		if others := p.consumedChannels(f.Topic); p.Name.Channel != "" && len(others) > 0 { // The table omits them.
			problem.What += ". These channels of the topic have consumers: " + text.List(others)
		}
	case CauseConsumerElsewhere:
		problem.What = fmt.Sprintf("%s has consumers on other nsqds, but none on %s", subject, where)
		problem.Next = findAllNSQDs
	default:
		p.describeConsumers(problem, f, where)
	}
}

// consumedChannels returns the channels of a topic that have a consumer on some nsqd.
func (p *paths) consumedChannels(topic string) []string {
	return slices.DeleteFunc(slices.Clone(p.topic(topic).channels), func(channel string) bool {
		return p.channels[registry.Name{Topic: topic, Channel: channel}].consumers == 0
	})
}

// describeConsumers covers the faults of consumers that are connected. nsqd's statistics show what they do but not
// why, so the advice names the harmless explanations too.
func (p *paths) describeConsumers(problem *Problem, f *fault, where string) {
	channel := text.Name(f.Name)
	responses := fmt.Sprintf("which has requeued %s and finished %d on this connection",
		text.Plural(f.consumer.Requeued, "message"), f.consumer.Finished)
	switch f.cause {
	case CauseConsumerReconnecting:
		problem.What = fmt.Sprintf("Consumers of %s reconnected without finishing a message on %s", channel, where)
		problem.Next = fmt.Sprintf("Unless it is being deployed, look at the log of %s: "+
			"it may crash on a message, or miss heartbeats", f.consumer)
	case CauseConsumerNotReady:
		problem.What = fmt.Sprintf("No consumer of %s is ready (RDY 0) on %s", channel, where)
		problem.Next = fmt.Sprintf("Look at %s, %s: it may be backing off after errors or pausing between batches, "+
			"or its max-in-flight is 0", f.consumer, responses)
	case CauseMaxInFlightLow:
		problem.What = fmt.Sprintf("Consumers of %s are ready on other nsqds, but not on %s", channel, where)
		problem.Next = fmt.Sprintf("A consumer reads its nsqds in turns while it backs off, or if its max-in-flight "+
			"is below their number. If the delay matters, raise that of %s, %s, to at least %d",
			f.consumer, responses, p.topic(f.Topic).nsqds)
	case CauseMessagesTimeOut:
		// The totals of a connection cover more than the samples do.
		if c := f.consumer; c.TimedOut > max(minFailures, c.Finished) && p.measured[f.Name].Finished == 0 {
			problem.Level = api.LevelCrit
		}
		problem.What = fmt.Sprintf("Messages of %s time out on %s. %s", channel, where,
			p.failures(f, "timed out", f.timedOut, f.consumer.TimedOut, f.consumer.RecentTimeouts))
		problem.Next = fmt.Sprintf("Look at the handler of %s. If it needs this long, "+
			"raise its msg-timeout, send TOUCH, or lower its max-in-flight", f.consumer)
		if programOf(f.consumer.Client) == "nsq_to_file" {
			problem.Next += ". Its -sync-interval must be shorter than the timeout"
		}
	case CauseMessagesRequeued:
		problem.What = fmt.Sprintf("Messages of %s are requeued on %s. %s", channel, where,
			p.failures(f, "requeued", f.requeued, f.consumer.Requeued, f.consumer.Requeued-f.consumer.Before.Requeued))
		problem.Next = fmt.Sprintf("Unless it postpones messages on purpose, look for errors in the log of %s",
			f.consumer)
	case CauseMessagesDropped:
		if !registry.IsEphemeral(f.Topic) && !registry.IsEphemeral(f.Channel) {
			problem.What = fmt.Sprintf("Messages disappear from %s on %s. In %v, %d left that its connected "+
				"consumers did not finish", channel, where, p.Interval, f.dropped)
			problem.Next = "Search nsqd's log for /channel/empty, and for consumers that connect only briefly"
			return
		}
		problem.What = fmt.Sprintf("nsqd discards messages of %s on %s. It dropped %d of %d in %v",
			channel, where, f.dropped, f.arrived, p.Interval)
		problem.Next = "An ephemeral topic or channel drops what exceeds nsqd's -mem-queue-size. " +
			"If every message matters, add consumers, raise that flag, or use names that are not ephemeral"
	case CauseBacklogGrowing:
		problem.What = fmt.Sprintf("The backlog of %s did not shrink on %s. In %v, %d arrived and %d finished",
			channel, where, p.Interval, f.arrived, f.finished)
		problem.Next = "If this is more than a burst, add consumers, or raise their max-in-flight and concurrency. " +
			"To watch for longer"
		problem.Command = p.rerun(f.Name)
	case CauseNoProgress:
		problem.Level = api.LevelUnknown
		problem.What = fmt.Sprintf("Consumers of %s finished nothing in %v on %s. "+
			"They may be collecting a batch, or be slow or stuck", channel, p.Interval, where)
		problem.Next = fmt.Sprintf("Look at %s, or watch for longer than a message may take", f.consumer)
		problem.Command = p.rerun(f.Name)
	}
}

const findAllNSQDs = "Consumers find a new nsqd at their next poll, by default within a minute. If this lasts, " +
	"check their logs for failed connections, and whether they discover nsqds through lookupd or have a fixed list"

// failures gives the numbers for a timeout or requeue: those of the channel, or else those of one consumer.
// recent is the channel's count between the samples. total and ownRecent are those of the consumer.
func (p *paths) failures(f *fault, verb string, recent, total, ownRecent int64) string {
	if 2*recent > f.finished {
		return fmt.Sprintf("In %v, %d %s and %d finished", p.Interval, recent, verb, f.finished)
	}
	if 2*total <= f.consumer.Finished { // The consumer used to work, so its totals do not show the fault.
		return fmt.Sprintf("In %v, %d %s and %d finished on one connection",
			p.Interval, ownRecent, verb, f.consumer.Finished-f.consumer.Before.Finished)
	}
	return fmt.Sprintf("Since one consumer connected, %d %s and %d finished", total, verb, f.consumer.Finished)
}

// rerun returns the command for a diagnosis that outlasts nsqd's default message timeout of one minute.
func (e Evidence) rerun(name registry.Name) string {
	const longInterval = 70 * time.Second
	subcommand := "why --interval " + max(2*e.Interval, longInterval).String()
	if e.Network != "" {
		subcommand += " --network " + text.Quote(e.Network)
	}
	names := slices.DeleteFunc([]string{name.Topic, name.Channel}, func(s string) bool { return s == "" })
	return text.Command(subcommand, names...)
}

// unpause returns the advice and the command for a paused topic or channel.
func unpause(f *fault) (next, command string) {
	const advice = "Unless the pause is intended, unpause it in nsqadmin"
	if len(f.nsqds) > maxExplained {
		return advice, ""
	}
	words := []string{"curl -X POST"}
	for _, n := range f.nsqds {
		words = append(words, text.NSQDURL(n.HTTPAddress, "unpause", f.Name))
	}
	return advice + ", or run", strings.Join(words, " ")
}
