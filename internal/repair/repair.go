// Package repair creates the channels that an nsqd lacks for a topic, before consumers find it.
//
// An nsqd that cannot request /channels creates a topic without channels. Its messages then wait in the topic, and the
// first channel to be created takes them all. So the leader pauses the topic, creates all channels, and unpauses it.
// Lookups omit the nsqd for that topic meanwhile.
//
// A pause survives a restart of nsqd. The leader therefore commits its intent before it pauses a topic, and the repair
// stays in the registry until some leader has seen the topic unpaused. A leader carries out every repair that it finds
// there, whatever its own settings are.
package repair

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	pollInterval = 50 * time.Millisecond
	// startDelay gives an nsqd that has requested its channels the time to register them, which cancels the repair.
	startDelay = 250 * time.Millisecond
	// hideTimeout is how long lookups omit an nsqd. With the polls and the commit, it stays below 2 s.
	hideTimeout = 1700 * time.Millisecond

	// A failed attempt is retried after retryInterval. That is slower after hideTimeout, and slower still for an nsqd
	// that has been away for awayAfter.
	retryInterval     = 250 * time.Millisecond
	slowRetryInterval = time.Second
	awayRetryInterval = 15 * time.Second
	awayAfter         = time.Minute

	// These limits on concurrent attempts keep an nsqd with many topics from delaying the others.
	maxAttemptsPerNSQD = 4
	maxAttempts        = 256
	maxProposal        = 256
)

// Cluster is the leader's node. cluster.Node documents the methods.
type Cluster interface {
	View(fn func(*store.View) error) error
	WaitApplied(ctx context.Context, index uint64) error
	ReadBarrier(ctx context.Context) (uint64, error)
	Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error)
}

// NSQDs calls the HTTP API of nsqds. It is safe for concurrent use, and limits the duration of each request.
type NSQDs interface {
	// Locate returns the HTTP address of an nsqd, after verifying that this nsqd responds there.
	Locate(ctx context.Context, nsqd registry.ProducerInfo) (address string, err error)
	Topic(ctx context.Context, address, topic string) (_ nsqstats.Topic, found bool, _ error)
	SetPaused(ctx context.Context, address, topic string, paused bool) error
	// CreateChannel does not create the channel's topic.
	CreateChannel(ctx context.Context, address string, name registry.Name) error
}

// Duty is the leader's task of carrying out repairs. It lasts for one term.
type Duty struct {
	Term    uint64
	Cluster Cluster
	NSQDs   NSQDs
	Log     *slog.Logger
	// OnFinish is called with the last step of each repair that this leader ends.
	OnFinish func(registry.RepairStep)
}

type key struct {
	topic string
	nsqd  registry.ProducerID
}

// job schedules the attempts at a repair.
type job struct {
	key
	index              uint64
	began, lastAttempt time.Time
	running            bool
	progress           progress // Only the running attempt uses this field, and only Duty.Run uses the others.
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

// Run carries out repairs until ctx is done. It then waits for the attempts that have paused a topic.
func (d Duty) Run(ctx context.Context) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	jobs, finished := map[key]*job{}, make(chan *job, maxAttempts)
	for ctx.Err() == nil {
		var repairs []registry.Repair
		var index uint64
		// An attempt returns only after its commits are applied, so this view shows them for every job that is idle.
		err := d.Cluster.View(func(v *store.View) error {
			var term uint64
			if index, term = v.Applied(); term == d.Term { // An older state may lack the previous leader's steps.
				repairs = v.Repairs()
			}
			return nil
		})
		jobs = track(jobs, repairs)
		running, total := map[registry.ProducerID]int{}, 0
		for _, j := range jobs {
			if j.running {
				running[j.nsqd], total = running[j.nsqd]+1, total+1
			}
		}
		var overdue []registry.Command
		for _, r := range repairs {
			j, nsqd := jobs[key{r.Topic, r.NSQD.ID()}], r.NSQD.ID()
			if r.Hidden && time.Since(j.began) >= hideTimeout {
				overdue = append(overdue, d.step(r, registry.RepairList))
			}
			if j.isDue(r) && running[nsqd] < maxAttemptsPerNSQD && total < maxAttempts {
				j.running, running[nsqd], total = true, running[nsqd]+1, total+1
				began := j.began
				attempts.Go(func() { d.advance(ctx, &j.progress, r, began); finished <- j })
			}
		}
		for part := range slices.Chunk(overdue, maxProposal) {
			_, _, _ = d.Cluster.Propose(ctx, part...) // After an error, the next poll finds the same repairs.
		}
		if err == nil && len(jobs) == 0 {
			_ = d.Cluster.WaitApplied(ctx, index+1)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pollInterval):
		case j := <-finished:
			j.running, j.lastAttempt = false, time.Now()
		}
		for range len(finished) { // A scan of all repairs for each attempt would take quadratic time.
			j := <-finished
			j.running, j.lastAttempt = false, time.Now()
		}
	}
}

// track returns the jobs of the current repairs, and those whose attempt is still running.
func track(previous map[key]*job, repairs []registry.Repair) map[key]*job {
	jobs := make(map[key]*job, len(repairs))
	for k, j := range previous {
		if j.running {
			jobs[k] = j
		}
	}
	for _, r := range repairs {
		k := key{r.Topic, r.NSQD.ID()}
		j := previous[k]
		if j == nil {
			j = &job{key: k}
		}
		if jobs[k] = j; j.index != r.Index {
			j.index, j.began = r.Index, time.Now()
		}
	}
	return jobs
}

func (d Duty) step(r registry.Repair, step registry.RepairStep) registry.AdvanceRepair {
	return registry.AdvanceRepair{Topic: r.Topic, Producer: r.NSQD.ID(), Index: r.Index, Term: d.Term, Step: step}
}
