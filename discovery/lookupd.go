package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// A peer may wait for a change for so long, and must have answered so long after that. The sum is how
	// long one that hangs can blind a program.
	longPollWait, responseTimeout = 1250 * time.Millisecond, 1250 * time.Millisecond

	// askNextAfter is how long a peer may think before the next one is asked, too.
	askNextAfter = 200 * time.Millisecond

	firstPause   = 100 * time.Millisecond
	longestPause = 5 * time.Second
	pollInterval = 30 * time.Second // plain nsqlookupds, which scan all they know for an answer
)

// errPlain: it is an nsqlookupd, which cannot tell of changes.
var errPlain = errors.New("a plain nsqlookupd")

// nsqd is an nsqd in an answer.
type nsqd struct {
	BroadcastAddress string `json:"broadcast_address"`
	TCPPort          int    `json:"tcp_port"`
	Zone             string `json:"topology_zone"`
	Draining         bool   `json:"draining"`
}

func (n nsqd) address() string { return net.JoinHostPort(n.BroadcastAddress, strconv.Itoa(n.TCPPort)) }

// answer is that of /lookup and /nodes, which have producers, or of /v1/nsqds.
type answer struct {
	Producers []nsqd `json:"producers"`
	NSQDs     []nsqd `json:"nsqds"`
}

// lookupds asks lookupd peers.
type lookupds struct {
	client *http.Client
	secret string
	urls   []*url.URL
	log    *slog.Logger // nil for none
}

func newLookupds(options Options, secret string, addresses []string) (*lookupds, error) {
	if len(addresses) == 0 {
		return nil, errors.New("discovery: no address of a lookupd")
	}
	l := &lookupds{client: options.Client, secret: secret, log: options.Logger}
	if l.client == nil {
		l.client = &http.Client{Transport: direct()}
	}
	for _, address := range addresses {
		if !strings.Contains(address, "://") {
			address = "http://" + address
		}
		u, err := url.Parse(address)
		if err != nil || u.Host == "" {
			return nil, fmt.Errorf("discovery: %q is no address of a lookupd: give host:port", address)
		}
		l.urls = append(l.urls, u)
	}
	return l, nil
}

// direct returns a transport that uses no proxy, as go-nsq's own requests do: one in the
// environment seldom leads to nsqds and those who know them.
var direct = sync.OnceValue(func() http.RoundTripper {
	t, ok := http.DefaultTransport.(*http.Transport)
	if !ok { // the program has its own
		return http.DefaultTransport
	}
	t = t.Clone()
	t.Proxy = nil
	return t
})

// follow calls found with each new answer to GET path, until ctx ends. It follows the peer that
// answers first; when that fails, the next that does. Each time that none of them could answer,
// it calls none with the reason, which reports whether nsqds are known.
func (l *lookupds) follow(ctx context.Context, path string, query url.Values, found func(answer), none func(error) bool) {
	query.Set("wait", longPollWait.String())
	said := ""
	for pause := firstPause; ctx.Err() == nil; {
		query.Del("index") // the answer comes at once
		r, answers := l.first(ctx, path, query), 0
		for ; r.err == nil && (answers == 0 || !r.fallback); r = l.get(ctx, r.from, path, query, longPollWait) {
			answers++
			said = ""
			query.Set("index", r.index)
			found(r.answer)
		}
		switch {
		case ctx.Err() != nil:
			return
		case r.err == nil: // A long poll got a fallback response: look for a peer that has a quorum.
			pause = firstPause
		case answers > 1: // it has worked until now
			pause = firstPause
			continue
		case answers == 0:
			if text := r.err.Error(); l.log != nil && text != said {
				said = text
				l.log.Warn("no lookupd tells of new nsqds", "err", r.err)
			}
			if none(r.err) && errors.Is(r.err, errPlain) {
				pause = pollInterval
			}
		}
		select {
		case <-time.After(pause/2 + rand.N(pause)):
		case <-ctx.Done():
		}
		pause = min(2*pause, longestPause)
	}
}

// first asks one peer, and the next when that fails or does not answer soon. It returns the first
// answer, or the last error. That is errPlain only if all are nsqlookupds. A fallback response counts only
// if no peer has a better one.
func (l *lookupds) first(ctx context.Context, path string, query url.Values) (last result) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, begin, asked := make(chan result, len(l.urls)), rand.IntN(len(l.urls)), 0
	ask := func() {
		if asked < len(l.urls) {
			from := l.urls[(begin+asked)%len(l.urls)]
			asked++
			query := maps.Clone(query) // who is late must not see what comes later
			go func() { results <- l.get(ctx, from, path, query, 0) }()
		}
	}
	ask()
	late := time.NewTicker(askNextAfter)
	defer late.Stop()
	for failed := 0; failed < len(l.urls); {
		select {
		case r := <-results:
			if r.err == nil && !r.fallback {
				return r
			}
			if failed++; failed == 1 || last.err != nil && !errors.Is(r.err, errPlain) {
				last = r
			}
			ask()
		case <-late.C:
			ask()
		}
	}
	return last
}

// result is what a peer answered, or why it did not.
type result struct {
	answer
	index string // what to ask with next time
	// fallback is set if the peer has no quorum, so that another peer may know more.
	fallback bool
	from     *url.URL
	err      error
}

// endpoint returns the URL of a route. As in go-nsq, an address with a path is the URL of /lookup. The other routes
// are relative to it.
func endpoint(address *url.URL, route string) url.URL {
	if route == "/lookup" && address.Path != "" && address.Path != "/" {
		return *address
	}
	return *address.ResolveReference(&url.URL{Path: "." + route})
}

// get asks one of them, which may wait for so long before it answers.
func (l *lookupds) get(ctx context.Context, from *url.URL, path string, query url.Values, held time.Duration) (r result) {
	r.from = from
	ctx, cancel := context.WithTimeout(ctx, held+responseTimeout)
	defer cancel()
	u := endpoint(from, path)
	u.RawQuery = strings.Trim(from.RawQuery+"&"+query.Encode(), "&") // the address may name a network
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		r.err = err
		return r
	}
	request.Header.Set("Accept", "application/vnd.nsq; version=1.0") // else an old nsqlookupd wraps its answer
	if l.secret != "" {
		request.Header.Set("Authorization", "Bearer "+l.secret)
	}
	response, err := l.client.Do(request)
	if err != nil {
		r.err = err
		return r
	}
	defer response.Body.Close()
	r.index = response.Header.Get("X-Lookupd-Index")
	r.fallback = response.Header.Get("X-Lookupd-Stale-Ms") != "" && from.Query().Get("consistency") != "stale"
	switch {
	case response.StatusCode == http.StatusOK:
		r.err = json.NewDecoder(response.Body).Decode(&r.answer)
	case response.StatusCode == http.StatusNotFound && r.index == "":
		r.err = errPlain
	default:
		r.err = fmt.Errorf("%s: %s", u.Host, response.Status)
	}
	if r.err == nil && r.index == "" && query.Has("wait") {
		r.err = errPlain
	}
	return r
}
