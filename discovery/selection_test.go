package discovery_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/discovery"
)

// lookupdWithLists serves one watch, which sends each list that is passed to the returned function.
func lookupdWithLists(t *testing.T) (address string, set func(...discovery.NSQD)) {
	t.Helper()
	events := make(chan string, 10)
	address = serve(t, func(w http.ResponseWriter, r *http.Request) {
		for {
			select {
			case event := <-events:
				writeEvents(w, event)
			case <-time.After(500 * time.Millisecond):
				writeEvents(w, "event: heartbeat\ndata: {}\n\n")
			case <-r.Context().Done():
				return
			}
		}
	})
	return address, func(nsqds ...discovery.NSQD) {
		data, err := json.Marshal(nsqds)
		if err != nil {
			t.Fatal(err)
		}
		events <- fmt.Sprintf("event: list\ndata: {\"nsqds\":%s}\n\n", data)
	}
}

func awaitAddresses(t *testing.T, p *discovery.Producer, want ...string) {
	t.Helper()
	slices.Sort(want)
	eventually(t, fmt.Sprint("the producer has the nsqds ", want), func() bool {
		return slices.EqualFunc(p.NSQDs(), want, func(n discovery.NSQDStatus, a string) bool { return n.Address == a })
	})
}

// wantUsed publishes, and checks which of the nsqds get messages.
func wantUsed(t *testing.T, p *discovery.Producer, nsqds []*fakeNSQD, want ...bool) {
	t.Helper()
	before, used := make([]int, len(nsqds)), make([]bool, len(nsqds))
	for i, n := range nsqds {
		before[i] = len(n.received())
	}
	eventually(t, fmt.Sprint("the nsqds in use are ", want), func() bool {
		for range 30 {
			mustPublish(t, p)
		}
		for i, n := range nsqds {
			used[i] = len(n.received()) > before[i]
			if used[i] && !want[i] {
				t.Fatalf("nsqd %d has got a message, want only %v", i, want)
			}
		}
		return slices.Equal(used, want)
	})
}

func only(addresses ...string) discovery.NSQDFilter {
	return discovery.NSQDFilterFunc(func(n discovery.NSQD) bool { return slices.Contains(addresses, n.Address) })
}

func TestPublishFilterSelectsNSQDs(t *testing.T) {
	t.Parallel()
	nsqds, addresses := newNSQDs(t, 3)
	lookupd := newLookupd(t, addresses[2])
	p := newProducer(t, discovery.Options{PublishFilter: only(addresses[:2]...)}, lookupd.URL)
	eventually(t, "the error names the filter", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
		defer cancel()
		err := p.PublishContext(ctx, "orders", []byte("m"))
		return errors.Is(err, discovery.ErrNoNSQD) && strings.Contains(err.Error(), "PublishFilter")
	})

	lookupd.Set("orders", addresses...)
	awaitAddresses(t, p, slices.Clone(addresses[:2])...)
	wantUsed(t, p, nsqds, true, true, false)
	if got := nsqds[2].connectionCount(); got != 0 {
		t.Errorf("the nsqd that was not selected has %d connections", got)
	}
}

func TestFilterOfConsumersDoesNotAffectProducer(t *testing.T) {
	t.Parallel()
	nsqds, addresses := newNSQDs(t, 2)
	none := filterFunc(func([]string) []string { return nil })
	wantUsed(t, newProducer(t, discovery.Options{Filter: none}, newLookupd(t, addresses...).URL), nsqds, true, true)
}

func TestProducerPrefersItsZone(t *testing.T) {
	t.Parallel()
	for zone, want := range map[string][]bool{
		"": {true, true, true}, "a": {true, false, false}, "elsewhere": {true, true, true},
	} {
		t.Run(zone, func(t *testing.T) {
			t.Parallel()
			nsqds, addresses := newNSQDs(t, 3)
			lookupd, set := lookupdWithLists(t)
			set(discovery.NSQD{Address: addresses[0], Zone: "a"}, discovery.NSQD{Address: addresses[1], Zone: "b"},
				discovery.NSQD{Address: addresses[2]})
			p := newProducer(t, discovery.Options{Zone: zone}, lookupd)
			wantUsed(t, p, nsqds, want...)

			nsqds[0].failWith(diskFull)
			wantUsed(t, p, nsqds, false, true, true)
			nsqds[0].failWith("")
			publishUntil(t, p, discovery.StateReady, addresses[0])
			wantUsed(t, p, nsqds, want...)
		})
	}
}

func TestProducerLeavesDrainingNSQDsUnlessAllAreDraining(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ draining, used []bool }{
		"none is draining":  {[]bool{false, false}, []bool{true, true}},
		"one other is left": {[]bool{true, false}, []bool{false, true}},
		"two others":        {[]bool{false, true, false}, []bool{true, false, true}},
		"two are draining":  {[]bool{true, true, false}, []bool{false, false, true}},
		"the only one":      {[]bool{true}, []bool{true}},
		"all are draining":  {[]bool{true, true}, []bool{true, true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nsqds, addresses := newNSQDs(t, len(tt.draining))
			list := make([]discovery.NSQD, len(nsqds))
			for i := range list {
				list[i].Address = addresses[i]
			}
			lookupd, set := lookupdWithLists(t)
			set(list...)
			p := newProducer(t, discovery.Options{}, lookupd)
			publishUntil(t, p, discovery.StateReady, addresses...)

			for i := range list {
				list[i].Draining = tt.draining[i]
			}
			set(list...)
			for i, n := range nsqds {
				eventually(t, "the drain is known", func() bool {
					return statusOf(p, n.address).Draining == tt.draining[i]
				})
				if !tt.used[i] {
					eventually(t, "the connection is closed", func() bool { return n.connectionCount() == 0 })
				}
				if state := statusOf(p, n.address).State; (state == discovery.StateDraining) == tt.used[i] {
					t.Errorf("nsqd %d is %s", i, state)
				}
			}
			wantUsed(t, p, nsqds, tt.used...)
		})
	}
}

func TestMessageInFlightSurvivesRemovalOfItsNSQD(t *testing.T) {
	t.Parallel()
	nsqds, addresses := newNSQDs(t, 2)
	lookupd := newLookupd(t, addresses[0])
	p := newProducer(t, discovery.Options{}, lookupd.URL)
	nsqds[0].onPublish(func(string) string {
		lookupd.Set("orders", addresses[1])
		for statusOf(p, addresses[0]).State != "" {
			time.Sleep(time.Millisecond)
		}
		return ""
	})
	mustPublish(t, p)
	eventually(t, "the connection is closed", func() bool { return nsqds[0].connectionCount() == 0 })
	if first, second := len(nsqds[0].received()), len(nsqds[1].received()); first != 1 || second != 0 {
		t.Errorf("the nsqds have %d and %d messages, want 1 and 0", first, second)
	}
}
