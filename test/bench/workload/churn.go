package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	churnInterval = time.Second / 25
	churnChannels = 125 // per sample
	// churnAlive is how many channels exist at a time. Each lives for a second, so the servers must commit it.
	churnAlive = 25
)

// churn measures what short-lived consumers of ephemeral channels on a real nsqd cost the servers.
func (b *Bench) churn(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		targets, err := b.besideNSQ(ctx, f, report.NSQ3, 3)
		if err != nil {
			return err
		}
		nsqds := map[*target.Target]*target.Node{}
		for _, t := range targets {
			if nsqds[t], err = f.NSQD(ctx, t, 1, 1); err != nil {
				return err
			}
			if err := knows(ctx, t, 1, 1); err != nil {
				return err
			}
		}
		for range b.Run.Sizes.Rounds {
			for _, t := range targets {
				if err := b.sampleChurn(ctx, t, nsqds[t]); err != nil {
					return fmt.Errorf("%s, %s: %w", report.Churn, t.Name, err)
				}
			}
		}
		b.logf("%s", report.Churn)
		return nil
	})
}

// sampleChurn measures the time in which channels both come and go. Servers that fall behind would seem cheaper, so
// it also reports how long they still list a channel after the last one is deleted.
func (b *Bench) sampleChurn(ctx context.Context, t *target.Target, nsqd *target.Node) error {
	start := time.Now()
	// steps creates and deletes one channel in each interval, as far as the sample has such channels.
	steps := func(from, to int) error {
		for i := from; i < to; i++ {
			for action, n := range map[string]int{"create": i, "delete": i - churnAlive} {
				if n < 0 || n >= churnAlive+churnChannels {
					continue
				}
				url := fmt.Sprintf("http://%s/channel/%s?topic=t0&channel=e%d%%23ephemeral", nsqd.HTTP, action, n)
				if err := post(url); err != nil {
					return err
				}
			}
			if err := pause(ctx, time.Until(start.Add(time.Duration(i+1)*churnInterval))); err != nil {
				return err
			}
		}
		return nil
	}
	add := func(metric string, value float64) {
		b.Run.Add(report.Key{Workload: report.Churn, System: t.Name, Metric: metric}, value)
	}

	if err := steps(0, churnAlive); err != nil {
		return err
	}
	writtenBefore, err := t.Written()
	if err != nil {
		return err
	}
	usedBefore, began := t.Usage(), time.Now()
	if err := steps(churnAlive, churnAlive+churnChannels); err != nil {
		return err
	}
	seconds := time.Since(began).Seconds()
	written, err := t.Written()
	if err != nil {
		return err
	}
	add(report.Percent, 100*(t.Usage()-usedBefore).Seconds()/seconds)
	add(report.Written, float64(written-writtenBefore)/1e6/seconds)

	if err := steps(churnAlive+churnChannels, 2*churnAlive+churnChannels); err != nil {
		return err
	}
	began = time.Now()
	err = awaitNoEphemeralChannels(ctx, t)
	add(report.Lag, milliseconds(time.Since(began)))
	return err
}

func awaitNoEphemeralChannels(ctx context.Context, t *target.Target) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return supervisor.Poll(ctx, func(ctx context.Context) error {
		for _, address := range t.HTTP() {
			status, body, err := supervisor.Get(ctx, "http://"+address+"/channels?topic=t0")
			if err != nil {
				return err
			}
			if status != http.StatusOK || strings.Contains(string(body), "#ephemeral") {
				return fmt.Errorf("/channels of %s: status %d: %.100s", address, status, body)
			}
		}
		return nil
	})
}

func post(url string) error {
	client := http.Client{Timeout: time.Minute}
	response, err := client.Post(url, "", nil)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("POST %s: %s", url, response.Status)
	}
	return errors.Join(err, response.Body.Close())
}
