package discovery

import (
	"errors"
	"slices"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

func TestPoolKeepsUnlistedNSQDsOnlyWhileNoOtherIsSelected(t *testing.T) {
	isOurs := NSQDFilterFunc(func(n NSQD) bool { return n.Zone == "ours" })
	p := newPool(nsq.NewConfig(), Options{PublishFilter: isOurs})
	defer p.close()
	for i, step := range []struct {
		listed []NSQD
		want   []string
	}{
		{[]NSQD{{Address: "a:1", Zone: "ours"}, {Address: "x:1"}}, []string{"a:1"}},
		{nil, []string{"a:1"}},
		{[]NSQD{{Address: "x:1"}}, []string{"a:1"}},
		{[]NSQD{{Address: "b:1", Zone: "ours"}}, []string{"b:1"}},
		{[]NSQD{{Address: "b:1"}}, nil}, // Another team's nsqd has taken over the address.
	} {
		p.applyList(List{NSQDs: step.listed})
		var got []string
		for _, n := range p.statuses() {
			got = append(got, n.Address)
		}
		if !slices.Equal(got, step.want) {
			t.Errorf("step %d: the pool has %v, want %v", i, got, step.want)
		}
	}
}

func TestEjectionGrowsUntilNSQDHasWorkedForLong(t *testing.T) {
	p := newPool(nsq.NewConfig(), Options{})
	defer p.close()
	p.applyList(List{NSQDs: []NSQD{{Address: "a:1"}}})
	p.mu.Lock()
	defer p.mu.Unlock()
	nsqd := p.targets["a:1"]
	wantBackoff := func(when string, want time.Duration) {
		t.Helper()
		p.ejectLocked(nsqd, errors.New("failed"))
		if nsqd.backoff != want {
			t.Errorf("%s: the backoff is %v, want %v", when, nsqd.backoff, want)
		}
	}
	wantBackoff("at first", time.Second)
	wantBackoff("during the backoff", time.Second)
	for _, seconds := range []time.Duration{2, 4, 8, 16, 32, 60, 60} {
		nsqd.cancelProbe()
		wantBackoff("after a failed probe", seconds*time.Second)
	}
	nsqd.cancelProbe()
	p.setStateLocked(nsqd, StateReady)
	wantBackoff("soon after a recovery", time.Minute)
	nsqd.cancelProbe()
	p.setStateLocked(nsqd, StateReady)
	nsqd.recovered = nsqd.recovered.Add(-time.Minute)
	wantBackoff("a minute after a recovery", time.Second)
}

func TestEndOfOutageShortensTheBackoffOfOtherNSQDs(t *testing.T) {
	p := newPool(nsq.NewConfig(), Options{})
	defer p.close()
	p.applyList(List{NSQDs: []NSQD{{Address: "127.0.0.1:1"}, {Address: "127.0.0.1:2"}}})
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, nsqd := range p.targets {
		for nsqd.backoff < maxEjection {
			nsqd.cancelProbe()
			p.ejectLocked(nsqd, errors.New("failed"))
		}
	}
	p.recoverLocked(p.targets["127.0.0.1:1"])
	if got := p.targets["127.0.0.1:2"].backoff; got != minEjection {
		t.Errorf("the other nsqd has a backoff of %v, want %v", got, minEjection)
	}
}
