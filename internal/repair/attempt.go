package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	// pauseDeadline limits an attempt up to its pause request. A leader that was frozen must not send one much later.
	pauseDeadline = 3 * time.Second
	// settleTime is how long a topic must stay unpaused if a pause request may still be on its way.
	settleTime = pauseDeadline + time.Second
	// createTimeout is how long a topic stays paused for the sake of channels that could not be created yet.
	createTimeout = 5 * time.Second
	// stopGrace is how long an attempt that has paused a topic continues after the end of the term.
	stopGrace = time.Second
)

var errCanceled = errors.New("the repair was canceled")

// job is what this leader knows about a repair.
type job struct {
	key
	// Only Duty.Run uses these fields.
	index              uint64
	began, lastAttempt time.Time
	running            bool

	// Only the running attempt uses these fields.
	uncertain     bool      // uncertain is set if a pause request has an unknown outcome.
	unpausedSince time.Time // unpausedSince is the first of the latest attempts that all left the topic unpaused.
	failure       error     // failure is the latest error.
	created       bool      // created is set if an attempt has created all channels.
}

func (j *job) isDue(r registry.Repair) bool {
	age, interval := time.Since(j.began), retryInterval
	switch {
	case !r.Connected && age > awayAfter:
		interval = awayRetryInterval
	case age > hideTimeout:
		interval = slowRetryInterval
	}
	return !j.running && (r.Pausing || age >= startDelay) && time.Since(j.lastAttempt) >= interval
}

// advance makes one attempt, and ends the repair unless it needs another. age is the time since the repair was requested.
func (d Duty) advance(ctx context.Context, j *job, r registry.Repair, age time.Duration) {
	a := attempt{Duty: d, repair: r, age: age, maybePaused: r.Pausing, givingUp: j.failure != nil && age >= hideTimeout}
	err := a.run(ctx)
	if j.created = j.created || a.created; err != nil {
		if j.failure == nil && ctx.Err() == nil && !errors.Is(err, errCanceled) {
			d.Log.Warn("cannot create the channels of a topic on an nsqd yet", "nsqd", logring.Clip(j.nsqd), "topic", j.topic,
				"may_be_paused", a.maybePaused, "err", logring.Clip(err.Error()))
		}
		j.failure, j.uncertain = err, a.repair.Pausing
	}
	if a.maybePaused || a.foundPaused {
		j.unpausedSince = time.Time{}
	}
	if !a.maybePaused && j.unpausedSince.IsZero() {
		j.unpausedSince = time.Now()
	}
	if a.maybePaused || j.uncertain && time.Since(j.unpausedSince) < settleTime || err != nil && age < hideTimeout {
		return
	}
	end := d.step(r, registry.RepairUnneeded)
	switch {
	case j.created, a.repair.Pausing && a.hasChannels && j.failure == nil: // In the second case, an earlier leader has done the work.
		end.Step = registry.RepairDone
	case j.failure != nil && (err != nil || a.lacksChannels || a.repair.Pausing && a.hasChannels):
		text := strings.ReplaceAll(j.failure.Error(), "\n", "; ")
		end.Step = registry.RepairFailed
		end.Failure = strings.ToValidUTF8(text[:min(len(text), registry.MaxRepairFailure)], "")
	}
	if d.commit(ctx, end) == nil {
		if d.OnFinish(end.Step); end.Step == registry.RepairDone {
			d.Log.Info("created the channels of a topic on an nsqd", "nsqd", logring.Clip(j.nsqd), "topic", j.topic)
		}
	}
}

// commit returns nil once a step has taken effect, and this peer has applied it.
func (d Duty) commit(ctx context.Context, step registry.AdvanceRepair) error {
	results, index, err := d.Cluster.Propose(ctx, step)
	switch {
	case err != nil:
		return err
	case results[0] != registry.ResultChanged:
		return errCanceled
	}
	return d.Cluster.WaitApplied(ctx, index)
}

// attempt is one pass over the steps of a repair. It resumes wherever an earlier one has stopped.
type attempt struct {
	Duty
	repair   registry.Repair
	age      time.Duration
	givingUp bool // givingUp is set if the attempt only has to make sure that the topic is not paused.
	address  string

	// These fields are the outcome.
	maybePaused   bool // maybePaused is set unless the topic is known not to be paused by lookupd.
	foundPaused   bool // foundPaused is set if it was paused at the start.
	lacksChannels bool // lacksChannels is set if it had no channel at the start.
	hasChannels   bool // hasChannels is set if it had channels at the start.
	created       bool // created is set if this attempt has created all channels.
}

func (a *attempt) run(ctx context.Context) (err error) {
	early, cancel := context.WithTimeout(ctx, pauseDeadline)
	defer cancel()
	if a.address, err = a.NSQDs.Locate(early, a.repair.NSQD); err != nil {
		return err
	}
	topic, found, err := a.NSQDs.Topic(early, a.address, a.repair.Topic)
	if err != nil {
		return fmt.Errorf("read the topic: %w", err)
	}
	a.foundPaused, a.hasChannels, a.lacksChannels = topic.Paused, len(topic.Channels) > 0, found && len(topic.Channels) == 0
	a.maybePaused = a.repair.Pausing && topic.Paused
	if !a.maybePaused && (!a.lacksChannels || a.givingUp) {
		return nil
	}
	if !topic.Paused && !a.repair.Pausing { // A topic that an operator has paused stays so.
		if err := a.commit(early, a.step(a.repair, registry.RepairPause)); err != nil {
			return err
		}
		a.repair.Pausing = true
	}

	// Stopping halfway would leave the topic paused, or give its messages to only some of its channels.
	late, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopGrace, stop) })()
	if !topic.Paused {
		a.maybePaused = true
		if err := a.NSQDs.SetPaused(early, a.address, a.repair.Topic, true); err != nil {
			return errors.Join(fmt.Errorf("pause the topic: %w", err), a.unpause(late))
		}
	}
	channels, err := a.missingChannels(early, topic)
	if err != nil {
		return errors.Join(err, a.unpause(late))
	}
	if err = a.create(late, channels); err != nil && a.age < createTimeout && ctx.Err() == nil {
		return err
	}
	a.created = err == nil && len(channels) > 0
	return errors.Join(err, a.unpause(late))
}

// missingChannels returns the durable channels that the registry has and the nsqd lacks.
func (a *attempt) missingChannels(ctx context.Context, topic nsqstats.Topic) (channels []string, err error) {
	if _, err := a.Cluster.ReadBarrier(ctx); err != nil {
		return nil, err
	}
	err = a.Cluster.View(func(v *store.View) error { channels = v.Channels(a.repair.Topic); return nil })
	return slices.DeleteFunc(channels, func(channel string) bool {
		_, exists := topic.Channel(channel)
		return exists || registry.IsEphemeral(channel)
	}), err
}

// create creates channels, except for those that are deleted in the meantime.
func (a *attempt) create(ctx context.Context, channels []string) error {
	for _, channel := range channels {
		var exists bool
		err := a.Cluster.View(func(v *store.View) error { exists = v.Exists(a.repair.Topic, channel); return nil })
		if err == nil && exists {
			err = a.NSQDs.CreateChannel(ctx, a.address, registry.Name{Topic: a.repair.Topic, Channel: channel})
		}
		if err != nil {
			return fmt.Errorf("create channel %s: %w", channel, err)
		}
	}
	return nil
}

// unpause undoes a pause of lookupd, if there may be one.
func (a *attempt) unpause(ctx context.Context) error {
	if !a.maybePaused {
		return nil
	}
	if err := a.NSQDs.SetPaused(ctx, a.address, a.repair.Topic, false); err != nil {
		return fmt.Errorf("unpause the topic: %w", err)
	}
	a.maybePaused = false
	return nil
}
