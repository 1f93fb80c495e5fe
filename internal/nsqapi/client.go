// Package nsqapi is the client for the HTTP APIs of nsqd, nsqadmin and nsqlookupd. It also decides
// at which address an nsqd is called, and whether an nsqd is empty.
package nsqapi

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/nsqstats"
)

const (
	requestTimeout = 5 * time.Second
	dialTimeout    = 30 * time.Second // A dial can outlive the request that began it.
	maxRedirects   = 10
	maxConcurrency = 32

	maxResponseSize = 64 << 20 // This is enough for the statistics of 10,000 topics.
	maxTopicSize    = 8 << 20  // This is enough for the statistics of a topic with 10,000 channels.
	maxChangeSize   = 4 << 10  // nsqd responds to a change with nothing, or with an error code.
	// A Locator reads at most maxLargeResponses responses beyond smallResponseSize at a time.
	smallResponseSize = 64 << 10
	maxLargeResponses = 2

	// Without this Accept header, NSQ before 1.0 wraps each response in an envelope.
	acceptV1 = "application/vnd.nsq; version=1.0"
)

// Client calls NSQ's daemons, and is safe for concurrent use. An address is host:port or a URL.
//
// Like NSQ's own programs it ignores proxy variables, which Docker may set in every container. It
// follows redirects only within one host, so that an nsqd cannot send a peer elsewhere.
type Client struct {
	direct   *http.Client
	upgraded *http.Client // used after an nsqd has replied TLS_REQUIRED over plain HTTP
	// largeResponses is a semaphore that bounds the memory for responses. It is nil if there is no such limit.
	largeResponses chan struct{}
}

// New returns a Client. config may be nil.
//
// Unless config has RootCAs, the client accepts any certificate after an upgrade from HTTP. nsqds
// often use a private CA, and the plain response that named the HTTPS port was unauthenticated too.
func New(config *tls.Config) *Client { return NewOn(netstack.Kernel, config) }

// NewOn is like New, for a Client that dials through stack.
func NewOn(stack netstack.Stack, config *tls.Config) *Client {
	return &Client{direct: newHTTPClient(stack, config.Clone()), upgraded: newHTTPClient(stack, upgradeConfig(config))}
}

func upgradeConfig(config *tls.Config) *tls.Config {
	upgraded := cmp.Or(config, &tls.Config{}).Clone()
	upgraded.InsecureSkipVerify = upgraded.InsecureSkipVerify || upgraded.RootCAs == nil
	return upgraded
}

func newHTTPClient(stack netstack.Stack, config *tls.Config) *http.Client {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.DialContext = netstack.DialFunc(stack, net.Dialer{Timeout: dialTimeout})
	transport.Proxy, transport.TLSClientConfig, transport.MaxIdleConnsPerHost = nil, config, maxConcurrency
	return &http.Client{Transport: transport, CheckRedirect: func(to *http.Request, via []*http.Request) error {
		if to.URL.Hostname() != via[0].URL.Hostname() || len(via) >= maxRedirects {
			return http.ErrUseLastResponse
		}
		return nil
	}}
}

// StatusError is a response with a status other than 200.
type StatusError struct {
	Status    int    `json:"-"`
	Message   string `json:"message"`    // an error code such as TOPIC_NOT_FOUND, if the response has one
	HTTPSPort int    `json:"https_port"` // set by an nsqd that requires TLS
}

func (e StatusError) Error() string { return fmt.Sprintf("status %d %s", e.Status, e.Message) }

// HasStatus reports whether err is a response with this HTTP status.
func HasStatus(err error, status int) bool {
	e, ok := errors.AsType[StatusError](err)
	return ok && e.Status == status
}

// IsTCPPort reports whether an HTTP request has failed because it has reached the TCP port of an nsqd, an nsqlookupd or
// a peer. All of them respond with E_BAD_PROTOCOL, which net/http only quotes in the text of its error.
func IsTCPPort(err error) bool {
	return err != nil && strings.Contains(err.Error(), `E_BAD_PROTOCOL"`)
}

// Map calls fn for all items concurrently, up to a limit, so that one hanging server does not delay
// the others. It returns the results and errors in the order of the items.
func Map[T, R any](items []T, fn func(T) (R, error)) ([]R, []error) {
	results, errs := make([]R, len(items)), make([]error, len(items))
	var wg sync.WaitGroup
	semaphore := make(chan struct{}, maxConcurrency)
	for i, item := range items {
		semaphore <- struct{}{}
		wg.Go(func() {
			defer func() { <-semaphore }()
			results[i], errs[i] = fn(item)
		})
	}
	wg.Wait()
	return results, errs
}

// PingAll requests /ping from each address, and returns the errors of those that failed or exceeded
// the timeout. skipped counts the addresses that had no result when ctx ended.
func (c *Client) PingAll(
	ctx context.Context, addresses []string, timeout time.Duration,
) (unreachable map[string]error, skipped int) {
	cancelled, errs := Map(addresses, func(address string) (bool, error) {
		pingCtx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_, err := c.do(pingCtx, http.MethodGet, address, "/ping", nil)
		return ctx.Err() != nil, err
	})
	unreachable = map[string]error{}
	for i, address := range addresses {
		if cancelled[i] {
			skipped++
		} else if errs[i] != nil {
			unreachable[address] = errs[i]
		}
	}
	return unreachable, skipped
}

// get requests a JSON document and decodes it. A response without the required keys is an error.
func get[T any](ctx context.Context, c *Client, address, path string, required ...string) (document T, err error) {
	body, err := c.do(ctx, http.MethodGet, address, path, nil)
	if err != nil {
		return document, err
	}
	if err := nsqstats.Decode(body, &document, required...); err != nil {
		return document, fmt.Errorf("GET %s%s: %w", address, path, err)
	}
	return document, nil
}

// request is a request to one of NSQ's daemons.
type request struct {
	method, address, path string
	body                  []byte
	limit                 int64 // limit is the maximum size of the response body.
}

// do sends a request whose response may have up to maxResponseSize bytes.
func (c *Client) do(ctx context.Context, method, address, path string, body []byte) ([]byte, error) {
	return c.send(ctx, request{method: method, address: address, path: path, body: body, limit: maxResponseSize})
}

// send sends a request and returns the response body. Like nsqadmin, it retries over HTTPS if nsqd requires that.
func (c *Client) send(ctx context.Context, r request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if !strings.Contains(r.address, "://") {
		r.address = "http://" + r.address
	}
	target, err := url.Parse(r.address + r.path)
	if err != nil {
		return nil, err
	}
	response, err := c.roundTrip(ctx, c.direct, target, r)
	if refusal, ok := errors.AsType[StatusError](err); ok && refusal.HTTPSPort != 0 {
		target.Scheme, target.Host = "https", net.JoinHostPort(target.Hostname(), strconv.Itoa(refusal.HTTPSPort))
		return c.roundTrip(ctx, c.upgraded, target, r)
	}
	return response, err
}

func (c *Client) roundTrip(ctx context.Context, hc *http.Client, target *url.URL, r request) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, r.method, target.String(), bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", acceptV1)
	request.Close = target.Path == "/ping" // The next ping must show that new connections work.
	response, err := hc.Do(request)
	if err != nil {
		return nil, errors.Unwrap(err) // Drop the URL from the *url.Error: callers name the server.
	}
	defer response.Body.Close()
	body, err := c.readBody(ctx, response, r.limit)
	if response.StatusCode != http.StatusOK {
		refusal := StatusError{Status: response.StatusCode}
		_ = json.Unmarshal(body, &refusal) // If the body is not JSON, the status is enough.
		return nil, refusal
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", r.method, target, err)
	}
	return body, nil
}

// readBody reads a response of up to limit bytes. The rest of a large one waits in the socket until there is a slot.
func (c *Client) readBody(ctx context.Context, response *http.Response, limit int64) ([]byte, error) {
	if response.ContentLength > limit {
		return nil, errTooLarge(limit)
	}
	limited := io.LimitReader(response.Body, limit+1)
	body, err := io.ReadAll(io.LimitReader(limited, smallResponseSize))
	if err == nil && len(body) == smallResponseSize {
		if c.largeResponses != nil {
			select {
			case c.largeResponses <- struct{}{}:
				defer func() { <-c.largeResponses }()
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		body, err = io.ReadAll(io.MultiReader(bytes.NewReader(body), limited))
	}
	if int64(len(body)) > limit {
		return nil, errTooLarge(limit)
	}
	return body, err
}

func errTooLarge(limit int64) error {
	if limit < 1<<20 {
		return fmt.Errorf("the response exceeds %d KiB", limit>>10)
	}
	return fmt.Errorf("the response exceeds %d MiB", limit>>20)
}
