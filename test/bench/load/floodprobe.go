package load

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	floodProbeInterval = 50 * time.Millisecond
	// These are the default timeouts of nsqd's HTTP client.
	nsqdConnectTimeout = 2 * time.Second
	nsqdRequestTimeout = 5 * time.Second
)

// FloodProbes are the clients that a flood should not disturb. They run in the caller's process, because a flooding
// process has the lowest priority. Each method repeats a request until ctx ends, and waits for those in flight.
type FloodProbes struct {
	Topic string // It must have Channel(0) on every server.
}

// Lookups looks up the topic.
func (p FloodProbes) Lookups(ctx context.Context, address string) Latencies {
	return probeHTTP(ctx, "http://"+address+"/lookup?topic="+p.Topic)
}

// Channels requests the topic's channels, as nsqd does for a new topic.
func (p FloodProbes) Channels(ctx context.Context, address string) Latencies {
	return probeHTTP(ctx, "http://"+address+"/channels?topic="+p.Topic)
}

// Registers registers and unregisters a channel of another topic in turn, so that each request needs a commit.
func (FloodProbes) Registers(ctx context.Context, address string) (l Latencies) {
	nsqd := &probeNSQD{address: address}
	defer nsqd.close()
	onTick(ctx, func() {
		sent := time.Now()
		err := nsqd.toggle()
		l.add(time.Since(sent), err)
		if err != nil && !errors.Is(err, ErrNotOK) {
			nsqd.close()
		}
	})
	return l
}

// Latencies is what a probe saw.
type Latencies struct {
	Times      []time.Duration // Of all requests, including those that failed. There is at least one.
	Failed     int
	FirstError error
}

func (l *Latencies) add(latency time.Duration, err error) {
	l.Times = append(l.Times, latency)
	if err == nil {
		return
	}
	l.Failed++
	if l.FirstError == nil {
		l.FirstError = err
	}
}

// probeHTTP sends each request on a new connection, from the first IP address of a Flood. It does not wait for earlier
// requests, so that a slow period gets as many as a fast one.
func probeHTTP(ctx context.Context, url string) (l Latencies) {
	dialer := &net.Dialer{Timeout: nsqdConnectTimeout, LocalAddr: ownAddress(0)}
	transport := &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}
	client := &http.Client{Timeout: nsqdRequestTimeout, Transport: transport}
	var mu sync.Mutex
	var wg sync.WaitGroup
	onTick(ctx, func() {
		wg.Go(func() {
			sent := time.Now()
			err := getChannel(client, url)
			latency := time.Since(sent)
			mu.Lock()
			defer mu.Unlock()
			l.add(latency, err)
		})
	})
	wg.Wait()
	return l
}

// getChannel returns an error unless the response is a 200 that names Channel(0).
func getChannel(client *http.Client, url string) error {
	response, err := client.Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return readStatusError(response)
	}
	body, err := io.ReadAll(response.Body)
	if err == nil && !bytes.Contains(body, []byte(Channel(0))) {
		return fmt.Errorf("the response lacks %s: %.100s", Channel(0), body)
	}
	return err
}

// onTick calls do at once, and then at each floodProbeInterval until ctx ends.
func onTick(ctx context.Context, do func()) {
	ticker := time.NewTicker(floodProbeInterval)
	defer ticker.Stop()
	for {
		do()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}
