package dev

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/registry"
)

// do carries out a sub-command.
func (c *cluster) do(ctx context.Context, verb, name string) (string, error) {
	var p *supervisor.Process
	var start func() error
	peer := c.peers.Peer(name) // nil for NSQ's programs
	if peer != nil {
		p, start = peer.Process, peer.Start
	} else {
		i := slices.IndexFunc(c.nsq, func(p *supervisor.Process) bool { return p.Name() == name })
		if i < 0 {
			return "", fmt.Errorf("no process named %q; processes: %s", name, c.names())
		}
		p, start = c.nsq[i], c.nsq[i].Start
	}
	stopsProcess := verb == "kill" || verb == "restart"
	if stopsProcess && !p.Running() {
		return "", fmt.Errorf("%s does not run; start it with: %s", name, c.cfg.command("start", name))
	}
	started := name + " started"
	switch verb {
	case "logs":
		return fmt.Sprintf("%s%s: %s", p.LogTail(), name, p.LogPath()), nil
	case "kill":
		switch {
		case peer == nil:
			return fmt.Sprintf("  %s killed.", name), p.Kill()
		case c.traffic != nil:
			return c.killAndCountMessages(ctx, peer)
		}
		return c.kill(ctx, peer)
	case "restart":
		if err := p.Stop(stopTimeout); err != nil {
			return "", err
		}
		started = name + " stopped and started"
	}
	if c.traffic != nil && c.traffic.publishesTo(p) {
		return c.startNSQD(ctx, p, started)
	}
	began := time.Now()
	if err := start(); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	err := p.WaitReady(ctx)
	switch {
	case err == nil:
		return fmt.Sprintf("  %s. Ready after %.1fs.", started, time.Since(began).Seconds()), nil
	case p.Running() && len(c.peers.Running()) <= len(c.peers.Peers)/2:
		return fmt.Sprintf("  %s. Not ready: no quorum, start another.", started), nil
	}
	return "", err
}

func (c *cluster) names() string {
	var names []string
	for _, p := range c.peers.Peers {
		names = append(names, p.Name())
	}
	for _, p := range c.nsq {
		names = append(names, p.Name())
	}
	return strings.Join(names, ", ")
}

// startNSQD starts an nsqd with a publisher waiting for it, and reports what became of its first message.
func (c *cluster) startNSQD(ctx context.Context, nsqd *supervisor.Process, started string) (string, error) {
	began := time.Now()
	first, err := c.traffic.startNSQD(ctx, nsqd)
	if err != nil {
		return "", err
	}
	report := fmt.Sprintf("  %s. Ready after %.1fs.", started, first.publishedAt.Sub(began).Seconds())
	deliveries, err := first.awaitDelivery(ctx)
	if err != nil {
		return "", err
	}
	var results []string
	for _, d := range deliveries {
		if d.received == 0 {
			results = append(results, fmt.Sprintf("did not reach %s within %v", d.channel, deliveryTimeout))
		} else {
			results = append(results, fmt.Sprintf("reached %s after %.2fs", d.channel, d.delay.Seconds()))
		}
	}
	return fmt.Sprintf("%s\n  Its first message %s. Channel repairs: %s.%s",
		report, strings.Join(results, ", and "), c.repairsSince(ctx, began), c.stoppedConsumers()), nil
}

// stoppedConsumers returns a line for each consumer that does not run, so that its backlog is not taken for a loss.
func (c *cluster) stoppedConsumers() (lines string) {
	for _, consumer := range c.traffic.consumers {
		if !consumer.Running() {
			lines += fmt.Sprintf("\n  %s does not run, so it cannot receive messages: %s",
				consumer.Name(), c.cfg.command("start", consumer.Name()))
		}
	}
	return lines
}

// repairsSince returns the number of channel repairs that the history has since a time, or "unknown".
func (c *cluster) repairsSince(ctx context.Context, since time.Time) string {
	const commitTimeout = time.Second // A repair is committed just after it has let the messages flow.
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	repairs := "unknown"
	_ = supervisor.Poll(ctx, func(ctx context.Context) error { // After the timeout, the last count stands.
		leader, err := c.peers.Leader(ctx)
		if err != nil {
			return err
		}
		var history api.History
		if err := leader.GetJSON(ctx, api.PathHistory, &history); err != nil {
			return err
		}
		count := 0
		for _, change := range history.Changes {
			if change.Kind == registry.ChannelsRepaired && change.At >= since.UnixMilli() {
				count++
			}
		}
		repairs = strconv.Itoa(count)
		if count == 0 {
			return errors.New("no repair yet")
		}
		return nil
	})
	return repairs
}

// killAndCountMessages kills a peer, and also reports what became of the messages that were published meanwhile.
func (c *cluster) killAndCountMessages(ctx context.Context, peer *supervisor.Peer) (string, error) {
	const aftermath = 2 * time.Second // In this time, each consumer polls at least once.
	var report string
	batch, err := c.traffic.record(func() (err error) {
		report, err = c.kill(ctx, peer)
		time.Sleep(aftermath)
		return err
	})
	if err != nil {
		return "", err
	}
	deliveries, err := batch.awaitDelivery(ctx)
	if err != nil {
		return "", err
	}
	report += fmt.Sprintf("\n  Messages published meanwhile: %d.", len(batch.messages))
	missing := 0
	for _, d := range deliveries {
		report += fmt.Sprintf(" Received by %s: %d.", d.channel, d.received)
		missing += len(batch.messages) - d.received
	}
	return fmt.Sprintf("%s Missing: %d.%s", report, missing, c.stoppedConsumers()), nil
}

// kill sends SIGKILL to a peer, and reports what clients of the other peers saw during the failover.
func (c *cluster) kill(ctx context.Context, peer *supervisor.Peer) (string, error) {
	survivors := slices.DeleteFunc(c.peers.Running(), func(p *supervisor.Peer) bool { return p == peer })
	switch {
	case len(survivors) == 0:
		return fmt.Sprintf("  %s killed. No peer is up; nsqds and consumers keep what they know.", peer.Name()),
			peer.Kill()
	case len(survivors) <= len(c.peers.Peers)/2:
		lookups := lookupsWithoutQuorum(ctx, survivors[0])
		return fmt.Sprintf("  %s killed. No quorum: %d of %d peers up; %s, nsqds stay connected.",
			peer.Name(), len(survivors), len(c.peers.Peers), lookups), peer.Kill()
	}
	old, err := c.peers.WaitLeader(ctx)
	if err != nil {
		return "", err
	}
	before, err := registrations(ctx, survivors[0])
	if err != nil {
		return "", err
	}
	watch, err := supervisor.NewWatch(ctx, survivors)
	if err != nil {
		return "", err
	}
	defer watch.Stop()
	began := time.Now()
	if err := peer.Kill(); err != nil {
		return "", err
	}
	election, cancel := context.WithTimeout(ctx, electTimeout)
	defer cancel()
	leader, err := c.peers.WaitLeader(election)
	if err != nil {
		return "", fmt.Errorf("%s was killed, but the others elected no new leader within %v: %w",
			peer.Name(), electTimeout, err)
	}
	said := fmt.Sprintf("New leader %s after %.2fs.", leader.Name(), time.Since(began).Seconds())
	if old != peer {
		said = fmt.Sprintf("Leader %s goes on.", leader.Name())
		time.Sleep(500 * time.Millisecond) // to see what the loss of a follower does
	}
	after, err := registrations(ctx, leader)
	if err != nil {
		return "", err
	}
	report := watch.Stop()
	lost := len(slices.DeleteFunc(before, func(r string) bool { return slices.Contains(after, r) }))
	said = fmt.Sprintf("  %s killed. %s Lookups wrong: %d, refused: %d. Registrations lost: %d.",
		peer.Name(), said, report.Wrong, report.Refused, lost)
	for _, example := range report.Examples {
		said += "\n    wrong: " + example
	}
	return said, nil
}

// lookupsWithoutQuorum says how a peer responds to lookups while it has no quorum. It asks the peer, because the
// setting may come from the environment or from a file.
func lookupsWithoutQuorum(ctx context.Context, p *supervisor.Peer) string {
	const statusTimeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var status api.Status
	_ = p.GetJSON(ctx, api.PathStatus, &status) // After an error, the setting is unknown.
	for _, peer := range status.Peers {
		switch peer.OnNoQuorum { // All peers of dev have the same settings.
		case api.NoQuorumStale:
			return "lookups return the last known nsqds"
		case api.NoQuorumError:
			return "lookups answer 503"
		}
	}
	return "lookups depend on -on-no-quorum"
}

// registrations returns the topics of each producer, as a peer sees them.
func registrations(ctx context.Context, p *supervisor.Peer) (all []string, err error) {
	var nodes struct{ Producers []registry.Node }
	err = p.GetJSON(ctx, "/nodes", &nodes)
	for _, n := range nodes.Producers {
		for _, topic := range n.Topics {
			all = append(all, fmt.Sprint(n.ID(), " ", topic))
		}
	}
	return all, err
}
