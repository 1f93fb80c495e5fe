package model_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

// This file carries the HTTP requests of peers to nsqds. A request has only an IP address, so it is up to the product
// to find out who responds there.

const (
	// requestTimeout is how long a request waits for a response that a fault has dropped.
	requestTimeout = time.Second
	// balancerIP is the source address of the nsqds behind the load balancer. Its port 4151 is for their publishers.
	balancerIP = "203.0.113.1"
)

var (
	errRefused = errors.New("connection refused")
	errNoTopic = errors.New("TOPIC_NOT_FOUND")
)

// network is the way from one peer to the nsqds.
type network struct{ *node }

var _ nsqapi.Network = network{}

// LookupHost resolves the address that an nsqd announces. It takes long enough for the source address to respond first.
func (c network) LookupHost(_ context.Context, host string, _ bool) ([]netip.Addr, error) {
	w := c.w
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.nsqd(registry.ProducerID(host + ":4150"))
	if n.balanced || n.clone != nil {
		w.sleep(w.between(0, 30*time.Millisecond, "dns"))
	}
	return []netip.Addr{netip.MustParseAddr(n.ip)}, nil
}

// route returns the host that gets a request for an IP address, or nil. The balancer takes the running nsqds in turn.
func (c network) route(ip string) *nsqd {
	w := c.w
	if ip == balancerIP {
		up := slices.DeleteFunc(slices.Clone(w.nsqds), func(n *nsqd) bool { return !n.balanced || n.process == nil })
		if len(up) == 0 {
			return nil
		}
		c.turns++
		return up[c.turns%len(up)]
	}
	for _, n := range w.allNSQDs() {
		if n.ip == ip {
			return n
		}
		if n.clone != nil && n.clone.ip == ip {
			return n.clone
		}
	}
	return nil
}

// RoundTrip implements http.RoundTripper.
func (c network) RoundTrip(r *http.Request) (*http.Response, error) {
	w := c.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.dead || r.Context().Err() != nil {
		return nil, context.Canceled
	}
	query := r.URL.Query()
	name := registry.Name{Topic: query.Get("topic"), Channel: query.Get("channel")}
	x := exchange{to: c.route(r.URL.Hostname()), viaBalancer: r.URL.Hostname() == balancerIP, isStep: name.Topic != ""}
	isWrite := r.Method == http.MethodPost
	switch {
	case x.viaBalancer && isWrite:
		x.meantFor = c.readViaBalancer[name.Topic]
	case x.viaBalancer && x.isStep:
		c.readViaBalancer[name.Topic] = x.to
	}
	if isWrite && x.to != nil {
		w.oracle.checkWrite(c, x, name)
		if r.URL.Path != "/topic/unpause" && !x.isStray() {
			w.oracle.checkBegun(c.node, x.to, name)
		}
	}
	var document any
	header := http.Header{}
	err := c.send(r.Context(), x, func(p *process) (err error) {
		header.Set("Date", p.clock().UTC().Format(http.TimeFormat))
		document, err = c.serve(p, x, r.URL.Path, name)
		return err
	})
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(document)
	return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(bytes.NewReader(body))}, err
}

// exchange is a request and its response.
type exchange struct {
	to          *nsqd // It is nil if no host has the address.
	viaBalancer bool  // The balancer reaches an nsqd whose HTTP port is blocked for the peers.
	isStep      bool  // It concerns a topic, as the steps of a repair do.
	// meantFor is set for a write through the balancer. It is the nsqd on which the peer has last read the topic.
	meantFor *nsqd
}

// isStray reports whether the balancer passes a write to another nsqd than the one that it is meant for.
func (x exchange) isStray() bool { return x.meantFor != nil && x.meantFor != x.to }

// send has the process on a host handle a request. A fault of the link loses the request or the response.
func (c network) send(ctx context.Context, x exchange, handle func(*process) error) error {
	w := c.w
	travel := func() bool {
		if x.isStep {
			w.repairTraffic.notify()
		}
		w.sleep(w.between(100*time.Microsecond, 3*time.Millisecond, x.to.address))
		return (x.to.httpBlocks == 0 || x.viaBalancer) && x.to.links[c.peer].up()
	}
	if x.to != nil && travel() {
		p := x.to.process
		if p == nil || p.exiting {
			return errRefused
		}
		if err := handle(p); travel() {
			if p.exited {
				return errRefused
			}
			return err
		}
	}
	w.outside(func() {
		select {
		case <-ctx.Done():
		case <-time.After(requestTimeout):
		}
	})
	return context.DeadlineExceeded
}

// serve is nsqd's HTTP API.
func (c network) serve(p *process, x exchange, path string, name registry.Name) (document any, _ error) {
	switch path {
	case "/info":
		p.seenBy[c.node] = p.seenBy[c.node] || p.steppedAt == 0
		return struct {
			registry.ProducerInfo
			StartTime int64 `json:"start_time"`
		}{p.info, p.startTime}, nil
	case "/config/broadcast_tcp_port":
		return p.info.TCPPort, nil
	case "/stats":
		return nsqstats.Stats{StartTime: p.startTime, Topics: c.readTopic(p, name.Topic)}, nil
	}
	if p.names[registry.Name{Topic: name.Topic}] == nil {
		return nil, errNoTopic
	}
	c.w.notef("%s requests %s of %v on %s", c.id, path, name, p.address)
	if x.isStray() {
		c.w.oracle.disturbedByBalancer(p.nsqd, name.Topic)
	}
	switch path {
	case "/topic/pause":
		c.pause(p, x, name.Topic)
	case "/topic/unpause":
		c.unpause(p, x, name.Topic)
	case "/channel/create":
		p.add(name, byLookupd)
	default:
		c.w.failf("%s requests %s", c.id, path)
	}
	return nil, nil
}
