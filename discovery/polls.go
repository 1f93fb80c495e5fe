package discovery

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"reflect"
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
		response, err := pollWithEitherToken(e, request.WithContext(ctx))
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
		if given := a.byName.url; given.Scheme == request.URL.Scheme && given.Host == request.URL.Host {
			return a.endpoints(ctx)
		}
	}
	// The program has given this address to go-nsq itself, so the token may not be meant for it.
	return []endpoint{{client: t.addresses[0].byName.client}}
}

// pollWithEitherToken polls with the endpoint's token. If the server may have rejected that, it repeats the request as
// go-nsq has made it, because a gateway in front of an nsqlookupd may want the AuthSecret of go-nsq's config, or none.
func pollWithEitherToken(e endpoint, request *http.Request) (*http.Response, error) {
	response, body, err := poll(e, request)
	wasTokenReplaced := e.secret != "" && request.Header.Get("Authorization") != "Bearer "+e.secret
	if !wasTokenReplaced || !mayRejectToken(response, body, err) {
		return response, err
	}
	e.secret = ""
	second, _, secondErr := poll(e, request)
	if secondErr != nil || second.StatusCode != http.StatusOK {
		return response, err // The first failure is the one that go-nsq should log.
	}
	return second, nil // go-nsq also reads the wrapped responses of an old nsqlookupd.
}

// mayRejectToken reports whether the result of a poll may be due to its token. A gateway can reject one with any
// status, with a page for signing in, or by closing the connection.
func mayRejectToken(response *http.Response, body []byte, err error) bool {
	if err != nil {
		return isRefusal(err)
	}
	if response.Header.Get(headerIndex) != "" || response.Header.Get(headerError) != "" {
		return false // A peer has served the lookup, or cannot serve any.
	}
	unread := *response
	unread.Body = io.NopCloser(bytes.NewReader(body))
	_, err = readNSQDs(&unread, routeLookup)
	return isRefusal(err)
}

// poll returns a response and its body. The body has been read, so that the response outlives the request's context.
func poll(e endpoint, request *http.Request) (*http.Response, []byte, error) {
	response, err := e.send(request, nil)
	if err != nil {
		return nil, nil, err
	}
	body, err := io.ReadAll(response.Body)
	_ = response.Body.Close()
	if err != nil {
		return nil, nil, err
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, body, nil
}

// canReplacePollClient reports whether the default client works for go-nsq's polls. Each address gets a lookup with
// that client, and one must accept it. If go-nsq's client may differ from it in a CA, a token or a proxy, none may
// refuse it either. Otherwise a refusal does not count, because a poll with a rejected token is repeated as go-nsq's
// client would have sent it.
func canReplacePollClient(consumer *nsq.Consumer, addresses []*address, topic string) bool {
	if !nsq.IsValidTopicName(topic) {
		return false // No lookup would be like go-nsq's.
	}
	refusalsCount := mayHaveOwnClient(consumer) || isDefaultTransportCustomized()
	ctx, cancel := context.WithTimeoutCause(context.Background(), idleTimeout, errTimeout)
	defer cancel()
	probe := func(ctx context.Context, e endpoint, topic string) source {
		attempt := openLookup(ctx, e, topic)
		if isAcceptance(attempt.err) && !refusalsCount {
			cancel() // The search may otherwise wait for a silent IP address of the same name.
		}
		return attempt
	}
	searches := make(chan search, len(addresses))
	for _, a := range addresses {
		go func() {
			// The watcher shares the result of the DNS query, so the end of the probe must not make that fail.
			endpoints := a.endpoints(context.WithoutCancel(ctx))
			searches <- findSource(ctx, endpoints, probe, topic)
		}()
	}

	var accepted, refused bool
	for range addresses {
		for _, attempt := range (<-searches).attempts {
			accepted = accepted || isAcceptance(attempt.err)
			refused = refused || isRefusal(attempt.err)
		}
		if accepted && !refusalsCount {
			return true
		}
	}
	return accepted && !refused
}

// isAcceptance reports whether the result of a lookup shows that the server accepts the client. A peer checks the token
// before it finds that it cannot read.
func isAcceptance(err error) bool {
	code := errorCodeOf(err)
	return err == nil || code == codeNoQuorum || code == codeNotReady
}

// isRefusal reports whether a server has looked at a lookup, and has not accepted it.
func isRefusal(err error) bool {
	wasNotExamined := isDialError(err) || errors.Is(err, errTimeout) || errorCodeOf(err) == codeOverloaded
	return !wasNotExamined && !isAcceptance(err)
}

// mayHaveOwnClient reports whether the program may have called Consumer.SetLookupdHttpClient. go-nsq has no method that
// tells, so this reads its private field. If a version of go-nsq lacks that field, every consumer may have a client.
func mayHaveOwnClient(consumer *nsq.Consumer) bool {
	client := reflect.ValueOf(consumer).Elem().FieldByName("lookupdHttpClient")
	return !client.IsValid() || !client.IsZero()
}

// isDefaultTransportCustomized reports whether the program has wrapped http.DefaultTransport, as tracing libraries do,
// or has given it CAs of its own. The default client inherits those CAs, or the wrapper's proxy. go-nsq's does not.
func isDefaultTransportCustomized() bool {
	transport, isPlain := http.DefaultTransport.(*http.Transport)
	if !isPlain {
		return true
	}
	config := transport.Clone().TLSClientConfig // The original's first request may be setting that field.
	return config != nil && config.RootCAs != nil
}
