package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/periodic"
)

// minVotersToWait is the size of the smallest cluster that can spare a peer.
const minVotersToWait = 3

// statusPoll is the result of one request for the status.
type statusPoll struct {
	status   api.Status
	response client.Response
	err      error
}

// isRefused reports whether the request has failed for a reason that waiting does not end, such as a wrong address.
func (p statusPoll) isRefused() bool {
	if errors.Is(p.err, client.ErrUntrusted) {
		return true
	}
	isClientError := p.response.Status >= http.StatusBadRequest && p.response.Status < http.StatusInternalServerError
	return isClientError && p.response.Status != http.StatusTooManyRequests
}

// waitForVoters polls the status until the next peer may be changed, and then prints it.
func waitForVoters(ctx context.Context, e *env, voters int) error {
	if voters < minVotersToWait {
		return usage.Errorf("--wait-voters=%d would never pass: a cluster needs %d voters to spare one",
			voters, minVotersToWait)
	}
	e.lookupd.OutwaitStatusCache(ctx) // The timeout begins afterwards, so that a short one still allows a request.
	ctx, cancel := e.limitWait(ctx)
	defer cancel()

	last, lastObstacle := statusPoll{err: errors.New("no peer has responded")}, ""
	for ; ctx.Err() == nil; periodic.Sleep(ctx, pollInterval) {
		var poll statusPoll
		preferred, _ := e.lookupd.PreferQuorum(ctx)
		poll.status, poll.response, poll.err = preferred.Status(ctx)
		var obstacle string
		switch {
		case poll.err == nil:
			obstacle = health.ObstacleToChange(poll.status, voters, time.Now())
		case poll.isRefused():
			return poll.err
		case ctx.Err() != nil:
			// A request that was cut off says nothing about the peers. It can still show that the lookup of the only
			// name is slow. With several addresses, the last would be blamed for the time that the others have used.
			_, isDNS := errors.AsType[*net.DNSError](poll.err)
			if isDNS && len(e.lookupd.Addresses) == 1 && lastObstacle == "" {
				last = poll
			}
			continue
		default:
			obstacle = poll.err.Error()
		}
		if obstacle == "" {
			return printStatus(e, poll.status, poll.response, "")
		}
		if obstacle != lastObstacle && !e.quiet {
			e.out.Notef("Waiting: %s", obstacle)
		}
		last, lastObstacle = poll, obstacle
	}

	if errors.Is(ctx.Err(), context.Canceled) {
		return errors.New("interrupted; do not change the next peer yet")
	}
	message := fmt.Sprintf("timed out after %v; do not change the next peer yet", e.timeout)
	if last.err != nil {
		return fmt.Errorf("%s: %w", message, last.err)
	}
	exit, _ := errors.AsType[exitError](printStatus(e, last.status, last.response, lastObstacle))
	if !e.quiet {
		exit.message = message + ": " + lastObstacle
	}
	exit.code = cmp.Or(exit.code, exitUnhealthy) // A cluster with the wrong number of voters can be healthy.
	return exit
}
