package discovery

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery/internal/nsqconn"
)

// pool holds the nsqds of a Producer and the connections to them. This file decides which nsqds belong to it,
// health.go changes their states, and picker.go chooses one for a message.
//
// A goroutine that holds mu may call the methods of a connection, but neither the filter nor the logger.
type pool struct {
	config *nsq.Config
	zone   string
	filter NSQDFilter
	logger *slog.Logger
	uplink nsqconn.Uplink
	latest latestDelivery
	grace  gracePeriod

	ctx     context.Context // ctx ends when the pool is closed.
	cancel  context.CancelFunc
	running sync.WaitGroup // running counts the watcher and the connections.

	mu       sync.Mutex
	targets  map[string]*target // The key is the address.
	groups   groups
	draining []NSQD // draining has the selected nsqds that are no targets because they are being drained.
	listed   int    // listed is the number of nsqds in the last list, before the filter.
	// searchErr says why no lookupd has responded to the watcher's last search.
	searchErr error
	// permittedTopics has the topics that an nsqd has accepted since their last refusal, if the config has a secret.
	permittedTopics map[string]bool
	// overdueRetries has the times at which overdue messages have last tried a failed nsqd, oldest first.
	overdueRetries [maxLastResorts]time.Time
	// changed is closed at the next change that may give a waiting message an nsqd. It is nil if none is waiting.
	changed chan struct{}
}

func newPool(config *nsq.Config, options Options) *pool {
	ctx, cancel := context.WithCancel(context.Background())
	return &pool{
		config: config, zone: options.Zone, filter: options.PublishFilter, logger: options.Logger,
		ctx: ctx, cancel: cancel, targets: map[string]*target{}, permittedTopics: map[string]bool{},
	}
}

// follow applies the lists of a watcher until the pool is closed.
func (p *pool) follow(watcher *Watcher) {
	p.running.Go(func() { watcher.run(p.ctx, p.applyList, p.applySearch) })
}

// close fails the messages that are left, and returns when all connections are closed.
func (p *pool) close() {
	p.mu.Lock()
	p.cancel()
	for _, t := range p.targets {
		t.cancelProbe()
	}
	p.notifyLocked()
	p.mu.Unlock()
	p.running.Wait()
}

func (p *pool) isClosed() bool { return p.ctx.Err() != nil }

// applyList makes the listed nsqds that pass the filter the targets. A draining nsqd is a target only if all are.
func (p *pool) applyList(list List) {
	var wanted, draining []NSQD
	for _, n := range list.NSQDs {
		switch {
		case p.filter != nil && !p.filter.Match(n):
		case n.Draining:
			draining = append(draining, n)
		default:
			wanted = append(wanted, n)
		}
	}
	if len(wanted) == 0 {
		wanted, draining = draining, nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.draining, p.listed = draining, len(list.NSQDs)
	for address, t := range p.targets {
		_, isWanted := List{NSQDs: wanted}.search(address)
		_, isListed := list.search(address)
		// An nsqd that has only lost its connection to lookupd is better than none.
		isLastHope := len(wanted) == 0 && !isListed
		if !isWanted && !isLastHope {
			p.removeLocked(t)
		}
	}
	// The random order keeps publishers from all starting with the same nsqd.
	for _, i := range rand.Perm(len(wanted)) {
		n := wanted[i]
		t := p.targets[n.Address]
		if t == nil {
			t = &target{state: StateIdle}
			p.targets[n.Address] = t
		}
		t.NSQD = n
		p.regroupLocked(t)
	}
	p.notifyLocked()
}

// removeLocked forgets a target. Its connections close when their requests are done, which a drain waits for.
func (p *pool) removeLocked(t *target) {
	delete(p.targets, t.Address)
	t.group.remove(t)
	t.cancelProbe()
	for _, conn := range t.conns {
		if conn != nil {
			conn.Shutdown()
		}
	}
}

func (p *pool) applySearch(found search) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.searchErr = nil
	if found.kind == sourceFailed {
		p.searchErr = found.reasons()
	}
}

// notifyLocked wakes the messages that are waiting for an nsqd.
func (p *pool) notifyLocked() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// whyUnavailable returns the reason for a message that has reached no nsqd.
func (p *pool) whyUnavailable() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var silent *target
	for _, t := range p.targets {
		if t.err != nil {
			return failureAt(t.Address, t.err)
		}
		if silent == nil || t.state == StateConnecting {
			silent = t
		}
	}
	switch {
	case silent != nil:
		return failureAt(silent.Address, nsqconn.ErrNoResponse)
	case p.searchErr != nil:
		return fmt.Errorf("%w: %w", ErrNoNSQD, p.searchErr)
	case p.listed > 0:
		return fmt.Errorf("%w: Options.PublishFilter matches none of the %d listed nsqds", ErrNoNSQD, p.listed)
	}
	return ErrNoNSQD
}

func (p *pool) statuses() []NSQDStatus {
	p.mu.Lock()
	if p.isClosed() {
		p.mu.Unlock()
		return nil
	}
	statuses := make([]NSQDStatus, 0, len(p.targets)+len(p.draining))
	for _, t := range p.targets {
		statuses = append(statuses, NSQDStatus{NSQD: t.NSQD, State: t.state, Err: t.err})
	}
	for _, n := range p.draining {
		statuses = append(statuses, NSQDStatus{NSQD: n, State: StateDraining})
	}
	p.mu.Unlock()
	slices.SortFunc(statuses, func(a, b NSQDStatus) int { return compareAddresses(a.NSQD, b.NSQD) })
	return statuses
}
