package main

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
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/tcp"
)

// maxDocument bounds an answer: lists of 100,000 topics stay far below.
const maxDocument = 64 << 20

// answer is what a peer said.
type answer struct {
	*http.Response
	body json.RawMessage
}

func (a answer) address() string { return a.Request.URL.Host }

// notReached is the error of a request for which there was no connection, TLS
// included: the peer surely did nothing.
type notReached struct{ error }

func (e notReached) Unwrap() error { return e.error }

// query adds parameters to a path, as names and values, but none that is empty.
func query(path string, pairs ...string) string {
	values := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			values.Set(pairs[i], pairs[i+1])
		}
	}
	if len(values) == 0 {
		return path
	}
	return path + "?" + values.Encode()
}

// given is the value of a parameter that is only there or not.
func given(is bool) string {
	if is {
		return "true"
	}
	return ""
}

// get returns what a peer answers, and the document in it.
func get[T any](ctx context.Context, o *options, path string) (a answer, document T, err error) {
	a, err = o.send(ctx, http.MethodGet, path, nil, &document)
	return a, document, err
}

// send is get for a request that changes something. An answer other than 200 is an
// error, and into may be nil.
func (o *options) send(ctx context.Context, method, path string, body []byte, into any) (answer, error) {
	a, err := o.ask(ctx, method, path, body)
	switch {
	case err != nil:
		return a, err
	case a.StatusCode != http.StatusOK:
		return a, a.failure()
	case into == nil:
		return a, nil
	}
	if err := json.Unmarshal(a.body, into); err != nil {
		return a, fmt.Errorf("%s does not answer like lookupd. Check the address (-a): %w", a.address(), err)
	}
	return a, nil
}

// ask sends a request and reads the answer, within --timeout.
func (o *options) ask(ctx context.Context, method, path string, body []byte) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	response, err := o.open(ctx, method, path, body)
	if err != nil {
		return answer{}, err
	}
	return read(response)
}

func read(response *http.Response) (a answer, err error) {
	defer response.Body.Close()
	a.Response = response
	if a.body, err = io.ReadAll(io.LimitReader(response.Body, maxDocument)); err != nil {
		err = fmt.Errorf("%s: %w", a.address(), err)
	}
	return a, err
}

// openStream returns an answer that may take as long as it takes to read. Only
// its beginning has --timeout.
func (o *options) openStream(ctx context.Context, path string) (*http.Response, error) {
	response, err := o.open(ctx, http.MethodGet, path, nil)
	if err != nil || response.StatusCode == http.StatusOK {
		return response, err
	}
	a, err := read(response)
	if err != nil {
		return nil, err
	}
	return nil, a.failure()
}

// open asks the addresses in order until one answers something other than an
// error of its own: what 200 and 404 say is final, a peer without a quorum may
// have a neighbour with one. After a change the next address is asked only if the
// last surely did nothing, or says that it is done once or not at all.
func (o *options) open(ctx context.Context, method, path string, body []byte) (*http.Response, error) {
	if len(o.addresses) == 0 {
		return nil, usageError{errors.New("--address is empty: give the HTTP address of a peer")}
	}
	deadline := time.Now().Add(o.timeout)
	var last *http.Response
	var errs []error
	for i, address := range o.addresses {
		share := time.Until(deadline) / time.Duration(len(o.addresses)-i)
		response, err := o.openAt(ctx, method, address, path, body, share)
		switch {
		case err != nil && method != http.MethodGet && !errors.As(err, new(notReached)):
			return nil, fmt.Errorf("%w. The change may have been applied: check before you repeat it", err)
		case err != nil:
			errs = append(errs, err)
		case response.StatusCode >= http.StatusInternalServerError:
			last = response
		default:
			return response, nil
		}
	}
	if last != nil {
		return last, nil
	}
	return nil, fmt.Errorf("no peer answers: %w; is lookupd running there? -a names other addresses", errors.Join(errs...))
}

// baseURL takes a URL as it is. A host name or an IP address may lack its port.
func baseURL(address string) string {
	address = strings.TrimSuffix(address, "/")
	if strings.Contains(address, "://") {
		return address
	}
	return "http://" + tcp.WithPort(address, "4161")
}

// openAt asks one address. A read must be answered within the time. A change must
// only reach the peer: it may take longer, for it cannot be begun again elsewhere.
func (o *options) openAt(ctx context.Context, method, address, path string, body []byte, within time.Duration) (*http.Response, error) {
	ctx, giveUp := context.WithCancelCause(ctx)
	late := time.AfterFunc(within, func() { giveUp(errors.New("no answer in time")) })
	var reached atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) {
		reached.Store(true)
		if method != http.MethodGet {
			late.Stop()
		}
	}})
	request, err := http.NewRequestWithContext(ctx, method, baseURL(address)+path, bytes.NewReader(body))
	if err != nil {
		return nil, usageError{err}
	}
	if o.stale && method == http.MethodGet {
		values := request.URL.Query()
		values.Set("consistency", "stale")
		request.URL.RawQuery = values.Encode()
	}
	if o.token != "" {
		request.Header.Set("Authorization", "Bearer "+o.token)
	}
	if len(body) > 0 {
		request.Header.Set("Content-Type", "application/json")
	}
	response, err := o.client.Do(request)
	if err == nil && response.StatusCode == http.StatusForbidden {
		response = o.insist(request, response, !strings.Contains(address, "://"))
	}
	late.Stop()
	if err != nil && !reached.Load() {
		return nil, notReached{err}
	}
	return response, err
}

// insist sends a request that was refused, and so did nothing, in the ways that a peer may want
// it: by HTTPS, if the address leaves that open, and from loopback. That proves that this is the
// peer's own host. The host's other addresses do not: in a rootless container of Podman, all
// clients seem to have the container's own. It returns the last answer.
func (o *options) insist(request *http.Request, answer *http.Response, anyScheme bool) *http.Response {
	again := func(client *http.Client) {
		next := request.Clone(request.Context())
		next.Body, _ = request.GetBody() // of a bytes.Reader
		if other, err := client.Do(next); err == nil {
			_ = answer.Body.Close()
			answer = other
		}
	}
	if anyScheme && o.token == "" { // a token must not cross the network in the clear each time
		text, _ := io.ReadAll(io.LimitReader(answer.Body, maxDocument))
		answer.Body = io.NopCloser(bytes.NewReader(text))
		if bytes.Contains(text, []byte("TLS_REQUIRED")) {
			request.URL.Scheme = "https"
			again(o.client)
		}
	}
	if answer.StatusCode == http.StatusForbidden {
		again(fromLoopback(o.client))
	}
	return answer
}

// fromLoopback returns a client that reaches this host alone, at any of its addresses.
func fromLoopback(client *http.Client) *http.Client {
	transport, ok := client.Transport.(*http.Transport)
	if !ok {
		transport = http.DefaultTransport.(*http.Transport)
	}
	transport = transport.Clone()
	transport.Proxy, transport.DisableKeepAlives = nil, true
	transport.DialContext = func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		for _, loopback := range []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback} {
			dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: loopback}, Timeout: time.Second}
			if conn, err = dialer.DialContext(ctx, network, address); err == nil {
				break
			}
		}
		return conn, err
	}
	return &http.Client{Transport: transport}
}

// newClient returns a client for peers that trusts the authorities in a file, "" for those
// of the system. It uses the proxy of the environment, as curl does: operators may be in
// another network than the cluster.
func newClient(caFile string) (*http.Client, error) {
	if caFile == "" {
		return http.DefaultClient, nil
	}
	roots, err := secrets.LoadRoots(caFile)
	if err != nil {
		return nil, err
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = &tls.Config{RootCAs: roots}
	return &http.Client{Transport: transport}, nil
}

// failure turns an answer that is not 200 into an error with the exit code that
// it deserves. The legacy routes tell a word in message or a header, those under /v1/
// in code.
func (a answer) failure() error {
	var document struct{ Code, Message, Hint string }
	_ = json.Unmarshal(a.body, &document) // an answer without a message is shown by its status
	word, text := document.Code, document.Message
	if word == "" {
		word, text = cmp.Or(document.Message, a.Header.Get("X-Lookupd-Error")), ""
	}
	switch word {
	case "NO_QUORUM":
		text := a.address() + " cannot reach a majority of the peers. Run 'lookupctl status' to see which are down. "
		if a.Request.Method == http.MethodGet {
			return exitError{exitNoQuorum, text + "--stale shows the last known data"}
		}
		return exitError{exitNoQuorum, text + "The change may or may not have been applied; run the command again when they are back"}
	case "TLS_REQUIRED":
		return fmt.Errorf("%s requires HTTPS: use -a https://..., and --ca-file if the system does not trust its CA", a.address())
	case "UNAUTHORIZED":
		return fmt.Errorf("%s requires a token: pass one that it accepts, or the admin token, with --token-file", a.address())
	case "FORBIDDEN":
		return fmt.Errorf("FORBIDDEN: %s lets admins alone do that: run lookupctl on the peer's own host, or pass the admin token with --token-file", a.address())
	case "NOT_FOUND":
		if path := a.Request.URL.Path; document.Code != "" && !strings.HasSuffix(path, "/") {
			return a.tooOld(path)
		}
	case "NOT_READY":
		return fmt.Errorf("%s is still starting; try again, or choose another peer with -a", a.address())
	case "DISK_LOW":
		return fmt.Errorf("%s has too little free disk space: make room there, or choose another peer with -a", a.address())
	case "TOO_MANY_NAMES":
		return fmt.Errorf("%s takes no more new names from this address for now: try again later, or use the admin token", a.address())
	case "TOPIC_NOT_FOUND":
		return fmt.Errorf("topic %q is not known: no nsqd has registered it and nobody created it", a.Request.URL.Query().Get("topic"))
	case "INVALID_ARG_TOPIC", "INVALID_ARG_CHANNEL":
		return errors.New("invalid name of a topic or channel: use up to 64 letters, digits, '.', '_' and '-'")
	case "":
		if proxy, _ := http.ProxyFromEnvironment(a.Request); proxy != nil {
			return fmt.Errorf("the proxy %s answered with HTTP status %d: if it does not lead to %s, add that host to NO_PROXY",
				proxy.Host, a.StatusCode, a.address())
		}
		return fmt.Errorf("%s answered with HTTP status %d: check that it is the HTTP address of lookupd", a.address(), a.StatusCode)
	}
	switch text {
	case "":
		return fmt.Errorf("%s answered %d %s", a.address(), a.StatusCode, word)
	case word: // there is no more to say
		return fmt.Errorf("%s: %s", word, document.Hint)
	}
	return fmt.Errorf("%s: %s\n%s", word, text, document.Hint)
}

// tooOld returns the error for a feature that the peer's release lacks.
func (a answer) tooOld(feature string) error {
	return fmt.Errorf("peer %s is too old for %s: upgrade it, or choose another with -a", a.address(), feature)
}

// printAge tells how old a stale answer may be.
func (o *options) printAge(response *http.Response) {
	if age := response.Header.Get("X-Lookupd-Stale-Ms"); age != "" {
		fmt.Fprintf(o.err, "Stale: at most %s ms old.\n", age)
	}
}
