package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// idleTimeout is how long a server may be silent before it counts as hung. A watch gets a heartbeat every second.
const idleTimeout = 2500 * time.Millisecond

// Only these headers and error codes show that lookupd itself has responded, and not a proxy in front of it.
const (
	headerError = "X-Lookupd-Error"
	headerIndex = "X-Lookupd-Index"
	headerStale = "X-Lookupd-Stale-Ms"

	codeNoQuorum    = "NO_QUORUM"
	codeNotReady    = "NOT_READY"
	codeOverloaded  = "OVERLOADED"
	codeTLSRequired = "TLS_REQUIRED"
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
	addressIsTheRoute := route == routeLookup && u.Path != "" && u.Path != "/"
	if !addressIsTheRoute {
		u = *u.ResolveReference(&url.URL{Path: "." + route})
	}
	query := e.url.Query()
	for _, name := range []string{"topic", "wait", "index"} { // These are meant for go-nsq's polls.
		query.Del(name)
	}
	maps.Copy(query, parameters)
	u.RawQuery = query.Encode()
	return (&http.Request{Method: http.MethodGet, URL: &u, Header: http.Header{}}).WithContext(ctx)
}

// consistency returns the parameter of that name in the address, or "" if it has none.
func (e endpoint) consistency() string { return e.url.Query().Get("consistency") }

// asksForStaleData reports whether stale responses were chosen, which are then no reason to leave a peer.
func (e endpoint) asksForStaleData() bool { return e.consistency() == "stale" }

// withStaleData returns a copy of the endpoint whose requests need no quorum.
func (e endpoint) withStaleData() endpoint {
	u, query := *e.url, e.url.Query()
	query.Set("consistency", "stale")
	u.RawQuery = query.Encode()
	e.url = &u
	return e
}

// send sends a request with the endpoint's token. afterProbe is that of tokenTransport.
func (e endpoint) send(request *http.Request, afterProbe func()) (*http.Response, error) {
	client := *e.client
	client.Transport = tokenTransport{endpoint: e, afterProbe: afterProbe}
	response, err := client.Do(request)
	if err != nil {
		// The cause of a url.Error says enough, because callers name the endpoint.
		return nil, cmp.Or(context.Cause(request.Context()), errors.Unwrap(err), err)
	}
	return response, nil
}

// do is send, but fails with errTimeout if the response does not begin within the timeout. So does each read of the
// body after idleTimeout.
func (e endpoint) do(request *http.Request, timeout time.Duration) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(request.Context())
	timer := time.AfterFunc(timeout, func() { cancel(errTimeout) })
	// The timeout starts again after a probe, or a slow proxy would have only half of it.
	response, err := e.send(request.WithContext(ctx), func() { timer.Reset(timeout) })
	timer.Stop()
	if err != nil {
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
	status  int
	code    string // code is the error code that lookupd sends beside the message, or empty.
	message string // message is the server's error code and explanation, as far as it has given them.
}

func (e *statusError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%d %s: %s", e.status, http.StatusText(e.status), e.message), ": ")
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
	code := cmp.Or(body.Code, response.Header.Get(headerError))
	message := cmp.Or(body.Message, code)
	if !strings.HasPrefix(message, code) {
		message = code + ": " + message
	}
	return &statusError{status: response.StatusCode, code: code, message: message}
}

// errorCodeOf returns the error code of the response that err describes, or "" if there is none.
func errorCodeOf(err error) string {
	if status, ok := errors.AsType[*statusError](err); ok {
		return status.code
	}
	return ""
}

// isDialError reports whether a request has failed for lack of a connection, as any other one would.
func isDialError(err error) bool {
	var opErr *net.OpError
	return errors.As(err, &opErr) && opErr.Op == "dial"
}
