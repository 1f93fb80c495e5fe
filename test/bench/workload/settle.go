package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/target"
)

// verifyFleet waits until a server returns the nsqds of a fleet with groups for every topic. It returns the length of
// the last response.
func verifyFleet(ctx context.Context, n *target.Node, fleet *load.Fleet) (length int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for topic := range fleet.Groups * fleet.Topics {
		err := supervisor.Poll(ctx, func(ctx context.Context) error {
			body, err := get(ctx, client, n.HTTP, lookupPath+load.Topic(topic))
			if err != nil {
				return err
			}
			length = len(body)
			return checkLookup(body, fleet.Hosts(topic))
		})
		if err != nil {
			return 0, fmt.Errorf("verify %s: %w", load.Topic(topic), err)
		}
	}
	return length, nil
}

// checkLookup returns an error unless a response has the fleet's channel and exactly the sorted hosts.
func checkLookup(body string, hosts []string) error {
	var response struct {
		Channels  []string
		Producers []struct{ Hostname string }
	}
	if err := json.Unmarshal([]byte(body), &response); err != nil {
		return err
	}
	if !slices.Equal(response.Channels, []string{load.Channel(0)}) {
		return fmt.Errorf("the channels are %q, want %q", response.Channels, load.Channel(0))
	}
	var got []string
	for _, p := range response.Producers {
		got = append(got, p.Hostname)
	}
	if slices.Sort(got); !slices.Equal(got, hosts) {
		return fmt.Errorf("the %d nsqds of the response are not the %d that have registered", len(got), len(hosts))
	}
	return nil
}

// waitIdle waits until each target uses less than a tenth of a core, so that earlier work stays out of a sample.
func waitIdle(ctx context.Context, targets ...*target.Target) error {
	const window = 50 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	for _, t := range targets {
		for busy := true; busy; {
			before := t.Usage()
			if err := pause(ctx, window); err != nil {
				return fmt.Errorf("wait until %s is idle: %w", t.Name, err)
			}
			busy = t.Usage()-before > window/10
		}
	}
	return nil
}
