package discovery

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

const (
	// dialSpread is the time over which a consumer connects to several nsqds, so that they are not all dialed at once.
	dialSpread = 250 * time.Millisecond
	// checkInterval is how often the consumer's connections are counted.
	checkInterval = time.Second
	// maxRedialBackoff is the longest delay between two attempts to reach an nsqd, each of which costs a lookup.
	maxRedialBackoff = 15 * time.Second
	// suspicionTimeout is how long lookups may keep listing an nsqd that has stopped, because a peer has stopped just
	// before it. A suspicion ends at the next check after this time, and so lasts for about 6 s.
	suspicionTimeout = 5500 * time.Millisecond
)

// connector keeps a consumer connected to the nsqds of its topic. It never disconnects from one that leaves the list,
// because that nsqd may still hold messages.
//
// It dials an nsqd when the watch adds it. After a failed dial or a lost connection, the nsqd may have restarted with
// an empty disk, and a consumer that subscribed before its repair would take the backlog of all channels. So the
// connector dials again only once a fresh lookup has listed the nsqd. Even that listing may still be the old process's,
// so it is suspect until a lookup has omitted the nsqd, or until suspicionTimeout has passed.
//
// Only the goroutine in run changes the fields, apart from running and dials. The others report to it through the
// channels.
type connector struct {
	consumer *nsq.Consumer
	watcher  *Watcher
	running  sync.WaitGroup
	dials    dialCounter
	dialed   chan dialResult
	lookedUp chan lookupResult

	nsqds   map[string]*listing // nsqds has the addresses in the watcher's list.
	hasList bool                // hasList is true once the first list has been applied.
	// departed has the times at which nsqds have recently left the list.
	departed map[string]time.Time
	// surplus is by how many the consumer's connections exceeded the connected listings at the last check.
	surplus int

	redial        *time.Timer
	redialPending bool // redialPending is true from starting the timer until its lookup has returned.
	redialBackoff time.Duration
}

// listing is the state of an nsqd for as long as it is in the list.
type listing struct {
	address   string
	ctx       context.Context // ctx ends when the nsqd leaves the list.
	cancel    context.CancelFunc
	dialing   bool
	connected bool // connected is the outcome of the last dial.
	isNew     bool // isNew is false for an nsqd of the first list, whose listing may be of any age.
	// returned is when the nsqd came back to the list, if go-nsq may then have had the connection to its old process.
	returned time.Time
	// suspectSince is when the nsqd may have stopped although it is still listed. It is zero if there is no suspicion.
	suspectSince time.Time
}

func (n *listing) isSuspect() bool { return !n.suspectSince.IsZero() }

// mayHaveOldConnection reports whether the nsqd has just returned, before go-nsq had finished closing the connection to
// its old process. The loss of that connection says nothing about this listing.
func (n *listing) mayHaveOldConnection() bool { return time.Since(n.returned) < suspicionTimeout }

type dialResult struct {
	nsqd    *listing
	isRetry bool
	err     error
}

type lookupResult struct {
	list List
	err  error
}

func newConnector(consumer *nsq.Consumer, watcher *Watcher) *connector {
	c := &connector{
		consumer: consumer, watcher: watcher, dialed: make(chan dialResult), lookedUp: make(chan lookupResult),
		nsqds: map[string]*listing{}, departed: map[string]time.Time{},
		redial: time.NewTimer(0), redialBackoff: minBackoff,
	}
	c.redial.Stop()
	return c
}

// run works until ctx is done.
func (c *connector) run(ctx context.Context) {
	defer c.stop()
	lists := make(chan List)
	c.running.Go(func() { c.watcher.run(ctx, func(list List) { send(ctx, lists, list) }, func(search) {}) })
	check := time.NewTicker(checkInterval)
	defer check.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case list := <-lists:
			c.applyList(ctx, list)
		case result := <-c.dialed:
			c.applyDial(result)
		case <-check.C:
			c.checkConnections()
			c.expireSuspicions()
		case <-c.redial.C:
			c.running.Go(func() {
				list, err := c.watcher.lookup(ctx)
				send(ctx, c.lookedUp, lookupResult{list, err})
			})
		case result := <-c.lookedUp:
			c.applyLookup(result)
		}
	}
}

func (c *connector) stop() {
	c.redial.Stop()
	c.running.Wait()
	c.watcher.closeIdleConnections()
	for address := range c.nsqds { // go-nsq forgets to close a connection that it made while it was being stopped.
		_ = c.consumer.DisconnectFromNSQD(address)
	}
}

// applyList forgets the nsqds that have left the list, and dials the new ones.
func (c *connector) applyList(ctx context.Context, list List) {
	maps.DeleteFunc(c.departed, func(_ string, at time.Time) bool { return time.Since(at) >= suspicionTimeout })
	for address, n := range c.nsqds {
		if _, listed := list.search(address); !listed {
			n.cancel()
			delete(c.nsqds, address)
			c.departed[address] = time.Now()
		}
	}
	var added []*listing
	for _, nsqd := range list.NSQDs {
		if c.nsqds[nsqd.Address] == nil {
			n := &listing{address: nsqd.Address, isNew: c.hasList}
			n.ctx, n.cancel = context.WithCancel(ctx)
			if _, hasDeparted := c.departed[n.address]; hasDeparted {
				n.returned = time.Now()
			}
			c.nsqds[n.address] = n
			added = append(added, n)
		}
	}
	c.hasList = true
	c.dial(added, false)
}

// applyLookup dials every nsqd that a fresh lookup has confirmed. go-nsq skips those that it is connected to.
func (c *connector) applyLookup(result lookupResult) {
	c.redialPending = false
	if result.err != nil {
		c.scheduleRedial()
		return
	}
	var confirmed []*listing
	for address, n := range c.nsqds {
		_, listed := result.list.search(address)
		if !listed {
			n.suspectSince = time.Time{} // The old process is gone, so the next listing is that of a new one.
		}
		if listed && !n.dialing {
			confirmed = append(confirmed, n)
		}
		if !listed && !n.connected {
			c.scheduleRedial()
		}
	}
	c.checkConnections() // The lookup says nothing about a connection that was lost since the last check.
	c.dial(slices.DeleteFunc(confirmed, (*listing).isSuspect), true)
}

func (c *connector) applyDial(result dialResult) {
	n, wasConnected := result.nsqd, errors.Is(result.err, nsq.ErrAlreadyConnected)
	n.dialing, n.connected = false, result.err == nil || wasConnected
	if !wasConnected {
		n.returned = time.Time{} // go-nsq dials only when the old connection has gone.
	}
	switch {
	case n.connected:
	case result.isRetry:
		c.scheduleRedial()
	default:
		if !n.isNew { // The listing may have been outdated before the consumer started.
			n.suspectSince = time.Now()
		}
		c.redialSoon()
	}
}

// checkConnections looks for lost connections. go-nsq reveals only how many it has, including those to nsqds that are
// not listed, so any drop in the surplus counts as a loss, and makes all connected listings suspect.
func (c *connector) checkConnections() {
	surplus := c.consumer.Stats().Connections
	for _, n := range c.nsqds {
		if n.connected {
			surplus--
		}
	}
	switch {
	case surplus < c.surplus:
		for _, n := range c.nsqds {
			if n.connected && !n.mayHaveOldConnection() {
				n.suspectSince = time.Now()
			}
		}
		c.redialSoon()
	case surplus < 0:
		c.scheduleRedial()
	}
	c.surplus = surplus
}

// expireSuspicions redials the nsqds that lookups have listed for too long to be outdated.
func (c *connector) expireSuspicions() {
	for _, n := range c.nsqds {
		if n.isSuspect() && time.Since(n.suspectSince) >= suspicionTimeout {
			n.suspectSince = time.Time{}
			c.redialSoon()
		}
	}
}

// redialSoon handles a new failure, which must not wait for the backoff of an nsqd that has long been unreachable.
func (c *connector) redialSoon() {
	c.redialBackoff = minBackoff
	if c.redial.Stop() {
		c.redialPending = false
	}
	c.scheduleRedial()
}

// scheduleRedial arranges for a lookup after the backoff, unless one is pending.
func (c *connector) scheduleRedial() {
	if !c.redialPending {
		c.redialPending = true
		c.redial.Reset(jitter(c.redialBackoff))
		c.redialBackoff = min(2*c.redialBackoff, maxRedialBackoff)
	}
}

// dial connects to nsqds. New ones, except for the first, are spread over dialSpread. Retries are not, because their
// lookup must stay fresh, and their backoff has jitter already.
func (c *connector) dial(nsqds []*listing, isRetry bool) {
	for i, n := range nsqds {
		n.dialing = true
		if i == 0 || isRetry {
			c.startDial(n, isRetry)
			continue
		}
		c.running.Go(func() {
			sleep(n.ctx, rand.N(dialSpread))
			c.startDial(n, isRetry)
		})
	}
}

// startDial counts a dial before its goroutine runs, so that Connect cannot miss one that is about to begin.
//
// A dial does not count while it waits for its turn in dialSpread. go-nsq's first poll usually connects to that nsqd
// meanwhile, so Connect would wait for nothing. If the consumer is stopped before that turn, go-nsq refuses the dial.
func (c *connector) startDial(n *listing, isRetry bool) {
	c.dials.begin()
	c.running.Go(func() {
		defer c.dials.end()
		if n.ctx.Err() == nil {
			send(n.ctx, c.dialed, dialResult{n, isRetry, connectToNSQD(c.consumer, n.address)})
		}
	})
}

// connectToNSQD returns nil if it has made a connection, and nsq.ErrAlreadyConnected if go-nsq has or is making one.
func connectToNSQD(consumer *nsq.Consumer, address string) error {
	if err := consumer.ConnectToNSQD(address); err != nil {
		return err
	}
	// A consumer that was stopped meanwhile would be left with a connection and no handler. Another call reveals that.
	err := consumer.ConnectToNSQD(address)
	if err != nil && !errors.Is(err, nsq.ErrAlreadyConnected) {
		_ = consumer.DisconnectFromNSQD(address)
		return err
	}
	return nil
}

// send sends a value, unless ctx is done first.
func send[T any](ctx context.Context, to chan<- T, value T) {
	select {
	case to <- value:
	case <-ctx.Done():
	}
}
