package session_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// hosts is a Verifier with the start time of the nsqd at each source address. Other addresses drop packets.
type hosts struct{ startTimes sync.Map }

func (h *hosts) Verify(ctx context.Context, client registry.ProducerInfo) (int64, error) {
	host, _, _ := net.SplitHostPort(client.RemoteAddress)
	if startTime, found := h.startTimes.Load(host); found {
		return int64(startTime.(int)), nil
	}
	<-ctx.Done()
	return 0, errors.New("timeout")
}

func (h *hosts) Reach(ctx context.Context, client registry.ProducerInfo) (int64, bool, error) {
	startTime, err := h.Verify(ctx, client)
	return startTime, true, err
}

func (h *hosts) Responds(ctx context.Context, nsqd registry.ProducerInfo, startTime int64) bool {
	got, err := h.Verify(ctx, nsqd)
	return err == nil && got == startTime
}

func TestLaterProcessEndsOnlyOneThatDoesNotRespond(t *testing.T) {
	for what, tt := range map[string]struct {
		hostname                      string
		responds, verified, elsewhere bool
	}{
		"clone":                              {hostname: "h", responds: true, verified: true},
		"clone at another peer":              {hostname: "h", responds: true, verified: true, elsewhere: true},
		"clone of an unverified nsqd":        {hostname: "h", responds: true},
		"second host with the same address":  {hostname: "other", responds: true, verified: true},
		"restart at a new IP address":        {hostname: "h", verified: true},
		"replacement":                        {hostname: "other", verified: true},
		"replacement of another peer's nsqd": {hostname: "other", verified: true, elsewhere: true},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, verifier := newFake(t), &hosts{}
				m := startManager(t, session.Config{Cluster: f, Verifier: verifier})
				first, second := producer("h"), producer("h")
				first.Hostname, first.RemoteAddress = "h", "192.0.2.1:5000"
				second.Hostname, second.RemoteAddress = tt.hostname, "192.0.2.2:5000"
				if tt.verified {
					verifier.startTimes.Store("192.0.2.1", 1000)
				}
				if tt.elsewhere {
					id := registry.SessionID{Node: "b-00000002", Epoch: 1, Seq: 1}
					f.commit(registry.OpenSession{Session: id, Producer: first, StartTime: 1000},
						registry.Register{Session: id, Producer: first.ID(), Topic: "t"})
				} else {
					_ = openOf(t, m, first).Register("t", "") // The test checks the outcome below.
				}
				time.Sleep(time.Minute)

				verifier.startTimes.Store("192.0.2.1", 1000)
				if !tt.responds {
					verifier.startTimes.Delete("192.0.2.1")
				}
				verifier.startTimes.Store("192.0.2.2", 1060)
				openOf(t, m, second)
				for _, d := range []time.Duration{300 * time.Millisecond, 5 * time.Second} {
					time.Sleep(d)
					f.look(func(v *store.View) {
						if got := v.HasRegistered(first.ID(), "t"); got != tt.responds {
							t.Errorf("after a further %v, the first process's topic is registered: %t", d, got)
						}
					})
				}
			})
		})
	}
}
