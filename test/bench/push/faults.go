package push

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// fault disturbs a peer or the nsqd, and returns when that began.
type fault func(ctx context.Context, peer *supervisor.Peer, n *nsqd, consumers []*receiver) (time.Time, error)

// Faults measures how soon consumers reach an nsqd while a peer hangs or is down.
// It returns a table whose first row is the header.
func Faults(ctx context.Context, cfg Config) (rows [][]string, err error) {
	w, err := newWorld(ctx, cfg)
	if err != nil {
		return rows, err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	n, err := w.startNSQD(ctx, "nsqd")
	if err != nil {
		return rows, err
	}
	rows = [][]string{{"consumer", "fault", "p50", "max"}}
	for name, fault := range map[string]fault{
		"a new topic while a peer hangs":        newTopicWhileOneHangs,
		"an nsqd restarts while a peer is down": restartWhileOneIsDown,
	} {
		found := make([][]time.Duration, len(consumers))
		for round := range cfg.Faults {
			took, err := w.during(ctx, fault, round, n)
			if err != nil {
				return rows, fmt.Errorf("%s: %w", name, err)
			}
			for i := range consumers {
				found[i] = append(found[i], took[i])
			}
		}
		for i, c := range consumers {
			slices.Sort(found[i])
			median, longest := found[i][cfg.Faults/2], found[i][cfg.Faults-1]
			rows = append(rows, []string{c.name, name, milliseconds(median), milliseconds(longest)})
		}
	}
	return rows, nil
}

// during returns how long after the fault began each consumer was connected.
func (w *world) during(ctx context.Context, fault fault, round int, n *nsqd) ([]time.Duration, error) {
	// One topic: nsqd announces several one after the other, and waits for the peer that hangs each time.
	topic := fmt.Sprintf("t%d", time.Now().UnixNano())
	all, err := w.newReceivers(func(int) string { return topic })
	if err != nil {
		return nil, err
	}
	defer func() {
		for _, r := range all {
			r.Stop()
		}
	}()
	sleep(ctx, 5*time.Second+rand.N(3*time.Second)) // as in measure
	peer := w.peers.Peers[round%len(w.peers.Peers)]
	began, err := fault(ctx, peer, n, all)
	if err != nil {
		return nil, err
	}
	took, errs := make([]time.Duration, len(all)), make([]error, len(all)+1)
	var waiting sync.WaitGroup
	for i, r := range all {
		waiting.Go(func() {
			errs[i] = r.connected(ctx, 1)
			took[i] = time.Since(began)
		})
	}
	errs[len(all)] = n.publish(ctx, topic) // nsqd asks the peer that hangs for channels, and waits for 5 s
	waiting.Wait()
	err = errors.Join(errs...)
	if peer.Running() {
		return took, errors.Join(err, peer.Signal(syscall.SIGCONT))
	}
	return took, errors.Join(err, lab.Start(ctx, peer))
}

func newTopicWhileOneHangs(_ context.Context, peer *supervisor.Peer, _ *nsqd, _ []*receiver) (time.Time, error) {
	return time.Now(), peer.Signal(syscall.SIGSTOP)
}

func restartWhileOneIsDown(
	ctx context.Context, peer *supervisor.Peer, n *nsqd, consumers []*receiver,
) (time.Time, error) {
	err := n.publish(ctx, consumers[0].topic)
	for _, r := range consumers {
		err = errors.Join(err, r.connected(ctx, 1))
	}
	err = errors.Join(err, peer.Kill(), n.Stop(patience))
	for _, r := range consumers {
		err = errors.Join(err, r.connected(ctx, 0))
	}
	began := time.Now()
	return began, errors.Join(err, lab.Start(ctx, n))
}

func (n *nsqd) publish(ctx context.Context, topic string) error {
	return send(ctx, http.MethodPost, "http://"+n.http+"/pub?topic="+topic, "x")
}
