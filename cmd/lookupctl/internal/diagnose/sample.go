package diagnose

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
)

const (
	// maxConcurrency limits the nsqds that are being contacted at one time. Each takes two connections.
	maxConcurrency = 128
	// departureTimeout limits the time for all nsqds that have left, whose hosts are often gone.
	departureTimeout = time.Second
)

// Target is a registered nsqd, with its addresses in the consumers' network.
type Target struct {
	nsqapi.NSQD
	TCPAddress string
	SharedWith registry.ProducerID // SharedWith is another nsqd with the same TCPAddress, if this one was given it.
	State      registry.NSQDState
	Draining   bool
}

// Targets returns every nsqd that has a session, and the drain marks of those that have none.
func Targets(ctx context.Context, lookupd *client.Client, network string) ([]Target, []registry.AwayNSQD, error) {
	producers, err := lookupd.Producers(ctx, "", "")
	if err != nil {
		return nil, nil, err
	}
	list, _, err := client.Get[api.NSQDs](ctx, lookupd, api.PathNSQDs, "network", network)
	if err != nil {
		return nil, nil, err
	}
	var targets []Target
	listed := map[registry.ProducerID]bool{}
	for _, n := range list.NSQDs {
		t := Target{
			NSQD: nsqapi.Listed(n), TCPAddress: string(n.ProducerInfo.ID()), State: registry.IsFound,
			Draining: n.Draining,
		}
		if n.Drained {
			t.State = registry.IsDrained
		}
		listed[t.ID], targets = true, append(targets, t)
	}
	at := map[string][]registry.ProducerID{}
	for _, t := range targets {
		at[t.TCPAddress] = append(at[t.TCPAddress], t.ID)
	}
	for i, t := range targets {
		other := slices.IndexFunc(at[t.TCPAddress], func(id registry.ProducerID) bool { return id != t.ID })
		if other >= 0 && t.TCPAddress != string(t.ID) {
			targets[i].SharedWith = at[t.TCPAddress][other]
		}
	}
	isActive := func(s api.ProducerSession) bool { return s.State != api.SessionSuspended }
	for _, p := range producers {
		// An nsqd that is active and yet not listed has left between the two requests.
		if !listed[p.ID] && !slices.ContainsFunc(p.Sessions, isActive) {
			announced := nsqapi.Resolver{}.Resolve(p.ProducerInfo)
			targets = append(targets, Target{NSQD: announced, TCPAddress: string(p.ID), State: registry.IsSilent})
		}
	}
	return targets, list.Away, nil
}

// withoutDeparted removes the nsqds that could not be contacted because they have left meanwhile. current is the result
// of calling Targets again.
func withoutDeparted(contacted []why.NSQD, current []Target) []why.NSQD {
	return slices.DeleteFunc(contacted, func(n why.NSQD) bool {
		return (n.HTTPErr != nil || n.TCPErr != nil) &&
			!slices.ContainsFunc(current, func(t Target) bool { return t.ID == n.ID })
	})
}

// contact tries both ports of an nsqd, and takes one sample of a topic, or of all topics if the name is empty.
func contact(ctx context.Context, nsq *nsqapi.Client, t Target, topic string) why.NSQD {
	n := why.NSQD{ID: t.ID, State: t.State, Draining: t.Draining, SharedWith: t.SharedWith}
	n.HTTPAddress, n.TCPAddress = t.Address, t.TCPAddress
	var connected bool
	handshake := func() { connected, n.TCPErr = nsqapi.Handshake(ctx, t.TCPAddress) }
	if t.State != registry.IsDrained {
		var concurrent sync.WaitGroup
		concurrent.Go(handshake)
		n.Last, n.HTTPErr = sample(ctx, nsq, t, topic)
		concurrent.Wait()
	} else if n.Last, n.HTTPErr = sample(ctx, nsq, t, topic); n.HTTPErr != nil {
		// A drained nsqd is spared the connection if possible, because the leader could take it for a publisher.
		handshake()
	}
	if other, ok := errors.AsType[nsqapi.IdentityError](n.HTTPErr); ok {
		n.IsOther, n.Responder = true, other.Got.ID()
	}
	n.Hangs = connected && errors.Is(n.TCPErr, os.ErrDeadlineExceeded) && n.HTTPErr != nil
	n.First = n.Last
	return n
}

func sample(ctx context.Context, nsq *nsqapi.Client, t Target, topic string) (nsqstats.Stats, error) {
	stats, err := nsq.Stats(ctx, t.NSQD, topic)
	if err == nil && stats.Health == "" {
		return nsqstats.Stats{}, errors.New(`the response has no "health"`)
	}
	return stats, err
}

// sampleAll examines the nsqds independently of each other, so that one that hangs delays no other.
func (c Collector) sampleAll(ctx context.Context, targets []Target) []why.NSQD {
	nsqds := make([]why.NSQD, len(targets))
	semaphore, done := make(chan struct{}, maxConcurrency), make(chan struct{})
	for i, t := range targets {
		go func() {
			nsqds[i] = c.examine(ctx, t, semaphore)
			done <- struct{}{}
		}()
	}
	for i := range targets {
		c.Progress(i, len(targets))
		<-done
	}
	return nsqds
}

// examine takes two samples of an nsqd, and a third if they are inconclusive. It holds the semaphore during requests.
func (c Collector) examine(ctx context.Context, t Target, semaphore chan struct{}) why.NSQD {
	semaphore <- struct{}{}
	n := contact(ctx, c.NSQ, t, c.Name.Topic)
	<-semaphore
	for range 2 {
		if len(n.Last.Topics) == 0 || !periodic.Sleep(ctx, c.Interval) {
			break
		}
		semaphore <- struct{}{}
		n.First = n.Last
		n.Last, n.HTTPErr = sample(ctx, c.NSQ, t, c.Name.Topic)
		<-semaphore
		if !why.Inconclusive(n.First, n.Last, c.Name.Channel) {
			break
		}
	}
	return n
}

// stillRunning finds the nsqds that have left the registry, but respond at the address that they announced.
func stillRunning(ctx context.Context, departures []why.Departure) map[registry.ProducerID]bool {
	ctx, cancel := context.WithTimeout(ctx, departureTimeout)
	defer cancel()
	_, errs := nsqapi.Map(departures, func(d why.Departure) (bool, error) {
		return nsqapi.Handshake(ctx, string(d.ID))
	})
	running := map[registry.ProducerID]bool{}
	for i, d := range departures {
		running[d.ID] = errs[i] == nil
	}
	return running
}
