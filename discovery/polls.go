package discovery

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

// Consumer.Stop waits for go-nsq's poll, which retries twice at once. If the next poll is due by then, go-nsq may start
// that too instead of stopping, any number of times. To bound the wait, requests that follow a timeout within
// retryTimeout get only that long, and fail at once after maxTimeouts.
const (
	retryTimeout = 1250 * time.Millisecond
	maxTimeouts  = 3
)

// pollTransport sends go-nsq's own polls like the package's requests: with its client, its token and its timeouts, and
// to each address of a DNS name. go-nsq sends one poll at a time.
type pollTransport struct {
	ctx        context.Context // ctx ends when the consumer has stopped.
	addresses  []*address
	timeouts   int // timeouts counts those in the current series.
	timedOutAt time.Time
}

// pollResult is the outcome of a poll at one endpoint.
type pollResult struct {
	response *http.Response
	err      error
}

// RoundTrip implements http.RoundTripper.
func (t *pollTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	timeout := retryTimeout
	if time.Since(t.timedOutAt) > retryTimeout {
		timeout, t.timeouts = idleTimeout, 0
	}
	if t.timeouts == maxTimeouts {
		return nil, errTimeout
	}
	results := hedge(ctx, t.endpointsFor(ctx, request), func(ctx context.Context, e endpoint) (pollResult, bool) {
		response, err := poll(e, request.WithContext(ctx), timeout)
		return pollResult{response, err}, err == nil && response.StatusCode < http.StatusInternalServerError
	})
	last := results[len(results)-1]
	if errors.Is(last.err, errTimeout) {
		t.timeouts, t.timedOutAt = t.timeouts+1, time.Now()
	}
	return last.response, last.err
}

func (t *pollTransport) endpointsFor(ctx context.Context, request *http.Request) []endpoint {
	for _, a := range t.addresses {
		if a.byName.url.Host == request.URL.Host {
			return a.endpoints(ctx)
		}
	}
	// The program has given this address to go-nsq itself, so the token may not be meant for it.
	return []endpoint{{client: t.addresses[0].byName.client}}
}

// poll returns a response whose body has been read, so that it outlives the request's context.
func poll(e endpoint, request *http.Request, timeout time.Duration) (*http.Response, error) {
	response, err := e.do(request, timeout)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(response.Body)
	_ = response.Body.Close()
	if err != nil {
		return nil, err
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}
