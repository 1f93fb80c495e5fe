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

// longPollWait is how long a peer may hold a long poll. The other half of idleTimeout is left for its response.
const longPollWait = idleTimeout / 2

// lookupResponse is the result of a lookup or a long poll.
type lookupResponse struct {
	list List
	// index is what a long poll must send to wait for the next change. It is empty for nsqlookupd, which cannot wait.
	index string
}

// lookup requests the nsqds of a topic, or those for publishers if the topic is empty. Given an index, it is a long
// poll.
func lookup(ctx context.Context, e endpoint, topic, index string, timeout time.Duration) (lookupResponse, error) {
	parameters := url.Values{}
	if index != "" {
		parameters = url.Values{"index": {index}, "wait": {longPollWait.String()}}
	}
	if topic != "" {
		parameters.Set("topic", topic)
		return getList(e, e.newRequest(ctx, "/lookup", parameters), timeout)
	}
	response, err := getList(e, e.newRequest(ctx, "/v1/nsqds", parameters), timeout)
	if index == "" && mayLackRoute(err) {
		response, err = getList(e, e.newRequest(ctx, "/nodes", nil), timeout)
		response.index = ""
	}
	return response, err
}

// mayLackRoute reports whether a server that has failed a request may still serve an older route. Proxies refuse
// unknown paths with all kinds of statuses, but a peer that is unavailable is so for every route.
func mayLackRoute(err error) bool {
	status := statusOf(err)
	return status != 0 && status != http.StatusServiceUnavailable
}

// listedNSQD is an nsqd in a response of /lookup, /nodes or /v1/nsqds.
type listedNSQD struct {
	BroadcastAddress string `json:"broadcast_address"`
	TCPPort          int    `json:"tcp_port"`
	HTTPPort         int    `json:"http_port"`
	Zone             string `json:"topology_zone"`
	Draining         bool   `json:"draining"`
}

func getList(e endpoint, request *http.Request, timeout time.Duration) (lookupResponse, error) {
	request.Header.Set("Accept", "application/vnd.nsq; version=1.0") // An old nsqlookupd wraps its response otherwise.
	response, err := e.do(request, timeout)
	if err != nil {
		return lookupResponse{}, err
	}
	defer response.Body.Close()
	listed, err := readNSQDs(response)
	if err != nil {
		return lookupResponse{}, err
	}
	nsqds, forPublishers := make([]NSQD, len(listed)), !request.URL.Query().Has("topic")
	for i, n := range listed {
		nsqds[i].Address = net.JoinHostPort(n.BroadcastAddress, strconv.Itoa(n.TCPPort))
		if forPublishers {
			nsqds[i].HTTPPort, nsqds[i].Zone, nsqds[i].Draining = n.HTTPPort, n.Zone, n.Draining
		}
	}
	list := List{NSQDs: sortByAddress(nsqds), Stale: response.Header.Get("X-Lookupd-Stale-Ms") != ""}
	return lookupResponse{list: list, index: response.Header.Get("X-Lookupd-Index")}, nil
}

// readNSQDs reads a response to its end, so that the connection can be reused. An unknown topic has no nsqds, but any
// other response without a list is an error.
func readNSQDs(response *http.Response) ([]listedNSQD, error) {
	if response.StatusCode != http.StatusOK {
		err := readStatusError(response)
		if err.code == http.StatusNotFound && err.message == "TOPIC_NOT_FOUND" {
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
	switch err := json.Unmarshal(data, &body); {
	case err != nil:
		return nil, fmt.Errorf("invalid response: %w", err)
	case body.NSQDs != nil:
		return body.NSQDs, nil
	case body.Producers != nil:
		return body.Producers, nil
	}
	return nil, errors.New("the response has no list of nsqds")
}

// longPollLifetime is how long a peer is long-polled before the watch is tried again. It may have been upgraded behind
// a load balancer, or have refused the watch only for a moment.
const longPollLifetime = time.Minute

// longPoll follows a peer that cannot be watched. It implements subscription.
type longPoll struct {
	ctx      context.Context
	endpoint endpoint
	topic    string
	index    string
	timeout  time.Duration
	expiry   time.Time
}

func (p *longPoll) next() (List, error) {
	if p.index == "" || time.Now().After(p.expiry) {
		return List{}, io.EOF
	}
	response, err := lookup(p.ctx, p.endpoint, p.topic, p.index, p.timeout)
	p.index = response.index
	return response.list, err
}

func (p *longPoll) close() {}
