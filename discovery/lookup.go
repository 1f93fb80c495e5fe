package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// These routes return a list of nsqds. nsqlookupd has all but routeNSQDs.
const (
	routeLookup = "/lookup"
	routeNSQDs  = "/v1/nsqds"
	routeNodes  = "/nodes"
)

// longPollWait is how long a peer may hold a long poll. The other half of idleTimeout is left for its response.
const longPollWait = idleTimeout / 2

// lookupResponse is the result of a lookup or a long poll.
type lookupResponse struct {
	list List
	// index is what a long poll must send to wait for the next change. It is empty for nsqlookupd, which cannot wait.
	index string
}

// listedNSQD is an nsqd in a response of /lookup, /nodes or /v1/nsqds.
type listedNSQD struct {
	BroadcastAddress string `json:"broadcast_address"`
	TCPPort          int    `json:"tcp_port"`
	HTTPPort         int    `json:"http_port"`
	Zone             string `json:"topology_zone"`
	Draining         bool   `json:"draining"`
}

// lookup requests the nsqds of a topic, or those for publishers if the topic is empty. Given an index, it is a long
// poll.
func lookup(
	ctx context.Context, e endpoint, route, topic, index string, timeout time.Duration,
) (lookupResponse, error) {
	parameters := url.Values{}
	if index != "" {
		parameters = url.Values{"index": {index}, "wait": {longPollWait.String()}}
	}
	if topic != "" {
		parameters.Set("topic", topic)
	}
	request := e.newRequest(ctx, route, parameters)
	request.Header.Set("Accept", "application/vnd.nsq; version=1.0") // An old nsqlookupd wraps its response otherwise.
	response, err := e.do(request, timeout)
	if err != nil {
		return lookupResponse{}, err
	}
	defer response.Body.Close()
	listed, err := readNSQDs(response, route)
	if err != nil {
		return lookupResponse{}, err
	}
	nsqds, forPublishers := make([]NSQD, len(listed)), topic == ""
	for i, n := range listed {
		nsqds[i].Address = net.JoinHostPort(n.BroadcastAddress, strconv.Itoa(n.TCPPort))
		if forPublishers {
			nsqds[i].HTTPPort, nsqds[i].Zone, nsqds[i].Draining = n.HTTPPort, n.Zone, n.Draining
		}
	}
	list := List{NSQDs: sortByAddress(nsqds), Stale: response.Header.Get(headerStale) != ""}
	return lookupResponse{list: list, index: response.Header.Get(headerIndex)}, nil
}

// readNSQDs reads a response to its end, so that the connection can be reused. An unknown topic has no nsqds, but any
// other response without a list is an error.
func readNSQDs(response *http.Response, route string) ([]listedNSQD, error) {
	if response.StatusCode != http.StatusOK {
		err := readStatusError(response)
		if err.status == http.StatusNotFound && err.message == "TOPIC_NOT_FOUND" {
			return nil, nil
		}
		return nil, err
	}
	data, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	var body struct {
		Producers []listedNSQD `json:"producers"`
		NSQDs     []listedNSQD `json:"nsqds"`
	}
	if err := json.Unmarshal(data, &body); err != nil {
		return nil, fmt.Errorf("invalid response: %w", err)
	}
	listed := body.Producers
	if route == routeNSQDs {
		listed = body.NSQDs
	}
	if listed == nil {
		return nil, errors.New("the response has no list of nsqds")
	}
	return listed, nil
}

// longPollLifetime is how long a peer is long-polled before the watch is tried again. It may have refused the watch
// only for a moment, or a load balancer may lead to another server by then.
const longPollLifetime = time.Minute

// longPoll follows a peer that cannot be watched. It implements subscription. If its requests fail, each search still
// gets the list with a plain lookup, so the watcher then polls at the pace of its backoff.
type longPoll struct {
	ctx      context.Context
	endpoint endpoint
	route    string
	topic    string
	index    string // index is empty if the server cannot wait for a change.
	expiry   time.Time
}

func (p *longPoll) next() (List, error) {
	started := time.Now()
	if p.index == "" || started.After(p.expiry) {
		return List{}, io.EOF
	}
	response, err := lookup(p.ctx, p.endpoint, p.route, p.topic, p.index, idleTimeout)
	// A proxy that caches responses or drops parameters would otherwise get requests in a tight loop.
	hasNotWaited := response.index == p.index && time.Since(started) < longPollWait/2
	p.index = response.index
	if hasNotWaited {
		p.index = ""
	}
	return response.list, err
}

func (p *longPoll) close() {}
