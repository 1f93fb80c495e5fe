package discovery

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// pollTimeout limits each of go-nsq's own polls. An overloaded peer takes up to 2 s for a connection slot, 5 s for its
// queue and 1 s for a quorum.
const pollTimeout = 10 * time.Second

// pollTransport sends go-nsq's own polls like the package's requests: with its client and its token, and to each
// address of a DNS name.
type pollTransport struct {
	ctx       context.Context // ctx ends when the consumer is being stopped.
	addresses []*address
}

// pollResult is the outcome of a poll at one endpoint.
type pollResult struct {
	response *http.Response
	err      error
}

// RoundTrip implements http.RoundTripper.
func (t *pollTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithTimeoutCause(t.ctx, pollTimeout, errTimeout)
	defer cancel()
	endpoints := t.endpointsFor(ctx, request)
	results := hedge(ctx, endpoints, hedgeDelay, func(ctx context.Context, e endpoint) (pollResult, bool) {
		response, err := poll(e, request.WithContext(ctx))
		if err != nil {
			return pollResult{err: err}, false
		}
		// A peer also sends its index with the 404 for an unknown topic.
		isFinal := response.StatusCode == http.StatusOK || response.Header.Get(headerIndex) != ""
		return pollResult{response: response}, isFinal
	})
	last := results[len(results)-1]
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
func poll(e endpoint, request *http.Request) (*http.Response, error) {
	response, err := e.send(request)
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

// canReplacePollClient reports whether the default client works for go-nsq's polls. The program may have given go-nsq
// a client with a CA, a token or a proxy, and go-nsq offers no way to find out. So each address gets a lookup with the
// default client: one must accept it, and none may refuse it.
func canReplacePollClient(addresses []*address, topic string) bool {
	if !nsq.IsValidTopicName(topic) {
		return false // No lookup would be like go-nsq's.
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), idleTimeout, errTimeout)
	defer cancel()
	searches := make(chan search, len(addresses))
	for _, a := range addresses {
		go func() { searches <- findSource(ctx, a.endpoints(ctx), openLookup, topic) }()
	}
	var accepted, refused bool
	for range addresses {
		for _, attempt := range (<-searches).attempts {
			switch code := errorCodeOf(attempt.err); {
			case attempt.err == nil, code == codeNoQuorum, code == codeNotReady:
				accepted = true // A peer checks the token before it finds that it cannot read.
			case isDialError(attempt.err), errors.Is(attempt.err, errTimeout), code == codeOverloaded:
				// The server has not looked at the request, so this says nothing about the client.
			default:
				refused = true
			}
		}
	}
	return accepted && !refused
}
