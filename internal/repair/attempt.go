package repair

import (
	"cmp"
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
	// minFailures is how many attempts must fail before a repair is given up. Listing the nsqd does not end it, because
	// most consumers take up to a minute to find it.
	minFailures = 3
	// maxCreateErrors limits how long a topic stays paused for the sake of channels that could not be created yet.
	maxCreateErrors = 4
	// stopGrace is how long an attempt that has paused a topic continues after the end of the term.
	stopGrace = time.Second
)

var (
	errCanceled  = errors.New("the repair was canceled")
	errOvertaken = errors.New("another client has created a channel first")
)

// progress is what this leader has learned in its attempts at a repair.
type progress struct {
	index         uint64    // index identifies the repair, which a restart of the nsqd requests again.
	uncertain     bool      // uncertain is set if a pause request has an unknown outcome.
	unpausedSince time.Time // unpausedSince is zero while lookupd may have the topic paused.
	createErrors  int       // createErrors counts the attempts that failed to create the channels.
	failures      int       // failures counts all attempts that failed.
	failure       error     // failure is the latest error.
	created       bool      // created is set if an attempt has created all channels.
}

// advance makes one attempt, and ends the repair unless it needs another. began is when this leader first saw it.
func (d Duty) advance(ctx context.Context, p *progress, r registry.Repair, began time.Time) {
	if p.index != r.Index {
		*p = progress{index: r.Index, uncertain: r.Pausing}
	}
	start := time.Now()
	isHopeless := func() bool { return p.failures >= minFailures && time.Since(began) >= hideTimeout }
	a := attempt{Duty: d, progress: p, repair: r, maybePaused: r.Pausing, givingUp: isHopeless()}
	err := a.run(ctx)
	if ctx.Err() != nil || errors.Is(err, errCanceled) {
		return
	}
	log := d.Log.With("nsqd", logring.Clip(r.NSQD.ID()), "topic", r.Topic)
	if err != nil {
		if p.failure, p.failures = err, p.failures+1; p.failures == 1 {
			log.Warn("cannot create the channels of a topic on an nsqd yet", "may_be_paused", a.maybePaused,
				"err", logring.Clip(err.Error()))
		}
	}
	if a.maybePaused {
		p.unpausedSince = time.Time{}
		return
	}
	if p.unpausedSince.IsZero() {
		p.unpausedSince = time.Now()
	}
	if p.uncertain && start.Sub(p.unpausedSince) < settleTime || err != nil && !isHopeless() {
		return
	}

	end := d.step(r, registry.RepairUnneeded)
	switch {
	case p.created:
		end.Step = registry.RepairDone
	case err != nil || len(a.missing) > 0:
		text := strings.ReplaceAll(cmp.Or(p.failure, errOvertaken).Error(), "\n", "; ")
		end.Step = registry.RepairFailed
		end.Failure = strings.ToValidUTF8(text[:min(len(text), registry.MaxRepairFailure)], "")
	case r.Pausing && len(a.topic.Channels) > 0: // An earlier leader has created them, or a response was lost.
		end.Step = registry.RepairDone
	}
	if d.commit(ctx, end) != nil {
		return
	}
	if d.OnFinish(end.Step); end.Step == registry.RepairDone {
		log.Info("created the channels of a topic on an nsqd")
	} else if end.Step == registry.RepairFailed {
		log.Warn("gave up creating the channels of a topic on an nsqd", "err", logring.Clip(end.Failure))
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
	*progress
	repair   registry.Repair
	givingUp bool // givingUp is set if the attempt must not pause the topic again.

	address     string
	topic       nsqstats.Topic // topic is what the nsqd had at the start.
	missing     []string       // missing has the channels that a repair would create.
	maybePaused bool           // maybePaused is set unless the topic is known not to be paused by lookupd.
}

func (a *attempt) run(ctx context.Context) (err error) {
	early, cancel := context.WithTimeout(ctx, pauseDeadline)
	defer cancel()
	if a.address, err = a.NSQDs.Locate(early, a.repair.NSQD); err != nil {
		return err
	}
	var found bool
	if a.topic, found, err = a.NSQDs.Topic(early, a.address, a.repair.Topic); err != nil {
		return fmt.Errorf("read the topic: %w", err)
	}
	a.maybePaused = a.repair.Pausing && a.topic.Paused
	if !found || len(a.topic.Channels) > 0 && !a.repair.Pausing {
		return nil
	}

	// Stopping halfway would leave the topic paused, or give its messages to only some of its channels.
	late, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopGrace, stop) })()
	err = a.findMissing(early)
	if len(a.missing) > 0 && (a.maybePaused || len(a.topic.Channels) == 0 && !a.givingUp) {
		if err := a.pause(early, late); err != nil {
			return errors.Join(err, a.unpause(late))
		}
		err = a.create(late)
	}
	if err != nil && ctx.Err() == nil {
		if a.createErrors++; a.createErrors < maxCreateErrors {
			return err
		}
	}
	return errors.Join(err, a.unpause(late))
}

// findMissing finds the durable channels that the registry has and the nsqd lacks.
func (a *attempt) findMissing(ctx context.Context) error {
	if _, err := a.Cluster.ReadBarrier(ctx); err != nil {
		return err
	}
	return a.Cluster.View(func(v *store.View) error {
		a.missing = slices.DeleteFunc(v.Channels(a.repair.Topic), func(channel string) bool {
			_, exists := a.topic.Channel(channel)
			return exists || registry.IsEphemeral(channel)
		})
		return nil
	})
}

// pause commits the intent and pauses the topic. It does neither if the topic is paused, so an operator's pause stays.
func (a *attempt) pause(early, late context.Context) error {
	if a.topic.Paused {
		return nil
	}
	if !a.repair.Pausing {
		if err := a.commit(early, a.step(a.repair, registry.RepairPause)); err != nil {
			return err
		}
	}
	if err := early.Err(); err != nil {
		return err
	}
	// The end of the term does not cancel the request. Undoing it could undo the next leader's pause.
	deadline, _ := early.Deadline()
	ctx, cancel := context.WithDeadline(late, deadline)
	defer cancel()
	a.maybePaused = true
	if err := a.NSQDs.SetPaused(ctx, a.address, a.repair.Topic, true); err != nil {
		a.uncertain = true
		return fmt.Errorf("pause the topic: %w", err)
	}
	return nil
}

// create creates the missing channels, except for those that are deleted in the meantime.
func (a *attempt) create(ctx context.Context) error {
	for _, channel := range a.missing {
		var exists bool
		err := a.Cluster.View(func(v *store.View) error { exists = v.Exists(a.repair.Topic, channel); return nil })
		if err == nil && exists {
			err = a.NSQDs.CreateChannel(ctx, a.address, registry.Name{Topic: a.repair.Topic, Channel: channel})
		}
		if err != nil {
			return fmt.Errorf("create channel %s: %w", channel, err)
		}
	}
	a.created = true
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
	a.maybePaused, a.unpausedSince = false, time.Now()
	return nil
}
