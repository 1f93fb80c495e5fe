package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	// idleTimeout is how long a server may be silent before it counts as hung. A watch gets a heartbeat every second.
	idleTimeout = 2500 * time.Millisecond
	// maxResponseTimeout is how long a request waits for its response if no server is quicker.
	maxResponseTimeout = 10 * time.Second
	// hedgeDelay is how long a request may take before it is also sent to the next endpoint.
	hedgeDelay = 200 * time.Millisecond
)

var errTimeout = errors.New("timed out waiting for a response")

// endpoint is one way to reach one server.
type endpoint struct {
	name   string // name identifies the endpoint in errors.
	url    *url.URL
	client *http.Client
	secret string
}

// newRequest returns a GET request for a route. As in go-nsq, an address with a path is the URL of /lookup, and the
// other routes are relative to it. The address's parameters, such as network, are kept.
func (e endpoint) newRequest(ctx context.Context, route string, parameters url.Values) *http.Request {
	u := *e.url
	addressIsTheRoute := route == "/lookup" && u.Path != "" && u.Path != "/"
	if !addressIsTheRoute {
		u = *u.ResolveReference(&url.URL{Path: "." + route})
	}
	query := e.url.Query()
	for _, name := range []string{"topic", "wait", "index"} { // These are meant for go-nsq's polls.
		query.Del(name)
	}
	for name, values := range parameters {
		query[name] = values
	}
	u.RawQuery = query.Encode()
	return (&http.Request{Method: http.MethodGet, URL: &u, Header: http.Header{}}).WithContext(ctx)
}

// asksForStaleData reports whether the program has chosen stale responses, which are then no reason to leave a peer.
func (e endpoint) asksForStaleData() bool { return e.url.Query().Get("consistency") == "stale" }

// do sends a request with the endpoint's token. It fails with errTimeout if the response does not begin within the
// timeout, and so does each read of the body after idleTimeout.
func (e endpoint) do(request *http.Request, timeout time.Duration) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(request.Context())
	request = request.Clone(ctx)
	if e.secret != "" {
		request.Header.Set("Authorization", "Bearer "+e.secret)
	}
	timer := time.AfterFunc(timeout, func() { cancel(errTimeout) })
	response, err := e.client.Do(request)
	timer.Stop()
	if err != nil {
		// The cause of a url.Error says enough, because callers name the endpoint.
		err = cmp.Or(context.Cause(ctx), errors.Unwrap(err), err)
		cancel(nil)
		return nil, err
	}
	response.Body = &timedBody{ReadCloser: response.Body, ctx: ctx, cancel: cancel, timer: timer}
	return response, nil
}

// timedBody is the body of a response. Its timer cancels the request, and runs only during a Read.
type timedBody struct {
	io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func (b *timedBody) Read(p []byte) (int, error) {
	b.timer.Reset(idleTimeout)
	n, err := b.ReadCloser.Read(p)
	b.timer.Stop()
	if err != nil && !errors.Is(err, io.EOF) {
		err = cmp.Or(context.Cause(b.ctx), err)
	}
	return n, err
}

func (b *timedBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

// statusError is a response that has another status than 200.
type statusError struct {
	code    int
	message string // message is the server's error code and explanation, as far as it has given them.
}

func (e *statusError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%d %s: %s", e.code, http.StatusText(e.code), e.message), ": ")
}

// readStatusError reads the body of an error response.
func readStatusError(response *http.Response) *statusError {
	const maxSize = 4 << 10
	var body struct {
		Code    string `json:"code"` // nsqlookupd's routes have no such field, and put the code in Message.
		Message string `json:"message"`
	}
	// The status is the error, so a body that is cut off or is not JSON only lacks an explanation.
	data, _ := io.ReadAll(io.LimitReader(response.Body, maxSize))
	_ = json.Unmarshal(data, &body)
	code := cmp.Or(body.Code, response.Header.Get("X-Lookupd-Error"))
	message := cmp.Or(body.Message, code)
	if !strings.HasPrefix(message, code) {
		message = code + ": " + message
	}
	return &statusError{response.StatusCode, message}
}

// statusOf returns the HTTP status in an error, or 0 if it has none.
func statusOf(err error) int {
	var status *statusError
	if errors.As(err, &status) {
		return status.code
	}
	return 0
}

// hedge calls try for one endpoint after another, until it returns a final result. It starts the next call when one
// has returned, or after hedgeDelay, so that a hung server delays nobody for long.
//
// It returns the results in the order in which they arrived, so only the last can be final. It cancels the calls that
// are still running and waits for them. The contexts of the others end with ctx.
func hedge[T any](ctx context.Context, endpoints []endpoint, try func(context.Context, endpoint) (T, bool)) []T {
	type attempt struct {
		index  int
		result T
		final  bool
	}
	finished := make(chan attempt)
	running, next := map[int]context.CancelFunc{}, 0
	startNext := func() {
		if next == len(endpoints) {
			return
		}
		attemptCtx, cancel := context.WithCancel(ctx)
		running[next] = cancel
		go func(index int) {
			result, final := try(attemptCtx, endpoints[index])
			finished <- attempt{index, result, final}
		}(next)
		next++
	}
	defer func() {
		for _, cancel := range running {
			cancel()
		}
		for range running {
			<-finished
		}
	}()

	var results []T
	for startNext(); len(running) > 0; startNext() {
		select {
		case <-time.After(hedgeDelay):
		case a := <-finished:
			delete(running, a.index)
			results = append(results, a.result)
			if a.final {
				return results
			}
		}
	}
	return results
}
