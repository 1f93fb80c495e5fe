package nsqapi

import (
	"fmt"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// Identity says which nsqd process is meant, or which one has responded. An address is no part of it, because load
// balancers share addresses and containers swap them.
type Identity struct {
	ID        registry.ProducerID
	Hostname  string
	StartTime int64 // StartTime is in Unix seconds by the nsqd's clock, or 0 if it is unknown.
}

// Match says how closely a response fits the nsqd in question. Each value includes the ones before it.
type Match int

// These are the values of Match.
const (
	OtherNSQD   Match = iota // It announces another address or TCP port.
	OtherHost                // It has the same ID but another hostname, so it is not known to have the same data.
	SameHost                 // It may be a later process with the same data, or a clone.
	SameProcess              // It has the same start time. Its host may have been renamed since.
)

// Match decides whether a response comes from the nsqd in question. Nothing else compares identities.
func (want Identity) Match(got Identity) Match {
	switch {
	case got.ID != want.ID:
		return OtherNSQD
	case want.StartTime != 0 && got.StartTime == want.StartTime:
		return SameProcess
	case got.Hostname == want.Hostname:
		return SameHost
	}
	return OtherHost
}

// Target is an nsqd process, and the URL at which it has responded. It is valid only for the client that has found it.
type Target struct {
	Identity
	URL string
	// Started is when the process started according to its first response, by this host's monotonic clock. It is too
	// early if the nsqd's clock was stepped forward before that response, and zero if it is unknown.
	Started time.Time
	// startedBy is for decisions that must not overrate the uptime. If the process has replaced a known one, it is the
	// time of its first response, and otherwise it equals Started.
	startedBy time.Time
}

// checkStartTime returns an error unless a response of /stats with this start time is the target's. That is all that
// such a response says about its sender.
func (t Target) checkStartTime(startTime int64) error {
	got := t.Identity
	got.StartTime = startTime
	if t.StartTime != 0 && t.Match(got) != SameProcess {
		return fmt.Errorf("%w: the nsqd has restarted, or another one has responded", errOtherProcess)
	}
	return nil
}
