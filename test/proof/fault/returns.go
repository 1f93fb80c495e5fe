package fault

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/v1"
	"github.com/lookupd/lookupd/test/proof/nsqdinfo"
)

// Returns counts what came of nsqds that returned.
type Returns struct {
	Whole, Lost, Others int // trials with the same names, with fewer, and with another host at the address
	Restarted           int // trials with a new process, while a peer still has the connection of the previous one
	LeadersKilled       int // trials in which the leader was killed meanwhile
	Examples            []error
}

const (
	returningPort = 4150             // The nsqds announce this TCP port. Nobody dials it.
	returnsWithin = 20 * time.Second // an election and a restart may be part of it
	// A peer removes what an nsqd did not declare again within three seconds of its last REGISTER.
	lostWithin = 10 * time.Second
	// slowInfo is longer than a peer delays a new session for the sake of the nsqd's start time.
	slowInfo = 100 * time.Millisecond
)

// ReturnTrials has an nsqd leave and return n times. Each time it declares all topics again, has lost some, is another
// nsqd at the same address, or is a new process. Every third time the leader is killed meanwhile, and half of the time
// the nsqd's /info is slow. It stops at the first violation.
func ReturnTrials(ctx context.Context, t *Target, n int) (r Returns, err error) {
	for i := range n {
		switch err := t.returnTrial(ctx, i, &r); {
		case errors.Is(err, ErrViolation):
			r.Examples = append(r.Examples, err)
			return r, nil
		case err != nil:
			return r, fmt.Errorf("trial %d: %w", i+1, err)
		}
	}
	return r, nil
}

func (t *Target) returnTrial(ctx context.Context, i int, r *Returns) error {
	port, err := nsqdinfo.Listen(supervisor.Loopback)
	if err != nil {
		return err
	}
	defer port.Close()
	const whole, lost, restarted, other, kinds = 0, 1, 2, 3, 4
	kind, peers := i%kinds, t.Cluster.Peers
	nsqd := returning{host: fmt.Sprint("returning-", i), httpPort: port.Port, peer: peers[t.Rand.IntN(len(peers))]}
	info := nsqdinfo.Info{BroadcastAddress: nsqd.host, Hostname: nsqd.host, TCPPort: returningPort, StartTime: 1}
	if i/kinds%2 == 1 {
		info.Delay = slowInfo
	}
	// A peer can tell that an open connection is dead only if the new one is from a verified nsqd.
	halfOpen := kind == lost || kind == restarted
	if nsqd.awaitsVerification = halfOpen; halfOpen || t.Rand.IntN(2) == 0 {
		port.Set(info)
	}
	for n := range 3 + t.Rand.IntN(40) {
		nsqd.topics = append(nsqd.topics, fmt.Sprintf("returned-%d-%d", i, n))
	}
	before, err := nsqd.declare(ctx, t, nsqd.host, nsqd.topics)
	if err != nil {
		return err
	}
	defer before.Close()
	if err := nsqd.wantFound(ctx, nsqd.topics, returnsWithin); err != nil {
		return err
	}
	if !halfOpen {
		if err := before.Close(); err != nil {
			return err
		}
	}
	if i%3 == 2 {
		leader, err := t.waitLead(ctx, nil)
		if err != nil {
			return err
		}
		if leader.peer != nsqd.peer { // Killing that one would end the connection.
			if err := errors.Join(leader.peer.Kill(), leader.peer.Start()); err != nil {
				return err
			}
			r.LeadersKilled++
		}
	}
	var remaining []string
	if halfOpen {
		remaining = nsqd.topics
	}
	if err := nsqd.wantFound(ctx, remaining, returnsWithin); err != nil {
		return err
	}
	t.Rand.Shuffle(len(nsqd.topics), func(a, b int) { nsqd.topics[a], nsqd.topics[b] = nsqd.topics[b], nsqd.topics[a] })
	hostname, declared, within := nsqd.host, nsqd.topics, returnsWithin
	switch kind {
	case whole:
		r.Whole++
	case lost:
		r.Lost++
		declared, within = declared[:1+len(declared)/2], lostWithin
	case restarted:
		r.Restarted++
		info.StartTime++
		port.Set(info)
		nsqd.peer, within = peers[t.Rand.IntN(len(peers))], lostWithin
		declared = []string{fmt.Sprint("restarted-", i), fmt.Sprint("verified-", i)}
		nsqd.exclusive = declared[1]
	case other:
		r.Others++
		hostname, declared, within = "another", declared[:1], 0
	}
	after, err := nsqd.declare(ctx, t, hostname, declared)
	if err != nil {
		return err
	}
	err = nsqd.wantFound(ctx, declared, within)
	return errors.Join(err, after.Close())
}

// returning is an nsqd that is connected to one peer.
type returning struct {
	host     string
	httpPort int
	peer     *supervisor.Peer
	topics   []string // that it has before it leaves

	// awaitsVerification delays the last topic until the peer has verified the nsqd, which it does in the background.
	// Once lookups have that topic, the registry therefore has the nsqd's start time.
	awaitsVerification bool
	// exclusive is the last topic of a new process. No response may have it beside a topic of the previous one.
	exclusive string
}

// declare connects and registers topics, and again what the peer could not register in time.
func (n returning) declare(ctx context.Context, t *Target, hostname string, topics []string) (conn *v1.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, returnsWithin)
	defer cancel()
	err = supervisor.Poll(ctx, func(ctx context.Context) error {
		if conn, err = v1.Dial(ctx, t.TCPAddress(n.peer), returnsWithin); err != nil {
			return err
		}
		err := conn.Identify(n.host, hostname, "1.3.0", returningPort, n.httpPort)
		for i, topic := range topics {
			if err == nil && n.awaitsVerification && i == len(topics)-1 {
				err = awaitVerification(ctx, conn, topics[0])
			}
			if err == nil {
				_, err = conn.Call("REGISTER " + topic + "\n") // without a leader it is registered later
			}
		}
		if err != nil {
			_ = conn.Close()
		}
		return err
	})
	return conn, err
}

// awaitVerification repeats a REGISTER until it gets the response that only a verified nsqd gets.
func awaitVerification(ctx context.Context, conn *v1.Conn, topic string) error {
	for ctx.Err() == nil {
		if response, err := conn.Call("REGISTER " + topic + "\n"); err != nil || response == "ACCEPTED" {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
	return errors.New("the peer has not verified the nsqd")
}

// wantFound waits until the peer returns the nsqd for these topics. Others must have gone within a time.
func (n returning) wantFound(ctx context.Context, topics []string, within time.Duration) error {
	want := slices.Sorted(slices.Values(topics))
	foreign := func(topic string) bool { return !slices.Contains(want, topic) }
	began, found := time.Now(), []string(nil)
	for {
		var nodes struct {
			Producers []struct {
				BroadcastAddress string `json:"broadcast_address"`
				Topics           []string
			}
		}
		status, body, err := supervisor.Get(ctx, n.peer.URL("/nodes"))
		answered := err == nil && status == http.StatusOK
		if answered {
			if err := json.Unmarshal(body, &nodes); err != nil {
				return err
			}
			found = nil
			for _, p := range nodes.Producers {
				if p.BroadcastAddress == n.host {
					found = slices.Sorted(slices.Values(p.Topics))
				}
			}
			if slices.Equal(found, want) {
				return nil
			}
		}
		inherits := answered && slices.ContainsFunc(found, foreign) && slices.Contains(found, n.exclusive)
		switch waited := time.Since(began); {
		case ctx.Err() != nil:
			return ctx.Err()
		case waited >= returnsWithin, inherits, answered && waited >= within && slices.ContainsFunc(found, foreign):
			return fmt.Errorf("%w: %s has %s, and %s finds it for %s after %v (status %d, %v)", ErrViolation, n.host, strings.Join(want, " "),
				n.peer.Name(), strings.Join(found, " "), waited.Round(time.Millisecond), status, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
