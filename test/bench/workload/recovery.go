package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	// normalLatency is the maximum latency of a lookup at a peer that serves normally.
	normalLatency = 500 * time.Millisecond
	// recoveryTimeout is far above the goal, so that a run shows by how much it has missed that.
	recoveryTimeout = time.Minute
)

// awaitRecovery returns how long it takes until each peer has served all topics of a fleet in a row, each within
// normalLatency and with all its nsqds. It only counts the nsqds, because decoding the responses would take seconds.
func awaitRecovery(ctx context.Context, t *target.Target, fleet *load.Fleet) (time.Duration, error) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	client := &http.Client{Timeout: normalLatency, Transport: &http.Transport{DisableCompression: true}}
	defer client.CloseIdleConnections()
	lookUpAll := func(ctx context.Context, n *target.Node) error {
		for topic := range fleet.Groups * fleet.Topics {
			body, err := get(ctx, client, n.HTTP, lookupPath+load.Topic(topic))
			if err != nil {
				return err
			}
			if got, want := strings.Count(body, perProducer), len(fleet.Hosts(topic)); got != want {
				return fmt.Errorf("%s has %d of %d nsqds", load.Topic(topic), got, want)
			}
		}
		return nil
	}
	errs := make([]error, len(t.Nodes))
	var wg sync.WaitGroup
	for i, n := range t.Nodes {
		wg.Go(func() {
			if err := supervisor.Poll(ctx, func(ctx context.Context) error { return lookUpAll(ctx, n) }); err != nil {
				errs[i] = fmt.Errorf("%s does not serve normally: %w", n.Name(), err)
			}
		})
	}
	wg.Wait()
	return time.Since(start), errors.Join(errs...)
}
