package migrate

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lookupd/lookupd/internal/nsqapi"
)

type workingLinks struct{}

func (workingLinks) check(context.Context, []string) error { return nil }

func TestSwitchLeavesAListThatChangedAfterThePlan(t *testing.T) {
	t.Parallel()
	var list atomic.Value
	list.Store(`["old:4160"]`)
	nsqd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Error("the list was replaced")
		}
		_, _ = io.WriteString(w, list.Load().(string))
	}))
	defer nsqd.Close()
	target := &Target{Address: nsqd.Listener.Addr().String(), Setting: nsqapi.NSQDLookupds, Want: []string{"new:4160"}}
	s := newSwitch(t.Context(), nsqapi.New(nil), []*Target{target}, true, workingLinks{})
	if target.Err != nil {
		t.Fatal(target.Err)
	}
	list.Store(`["old:4160","other:4160"]`)
	if err := s.Apply(t.Context()); err != nil || target.Err == nil {
		t.Errorf("got %v, and %v for the nsqd", err, target.Err)
	}
}

func TestNSQDThatCannotMoveKeepsItsNSQLookupdsAndStopsNoOther(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		inject   fault
		wantList string
	}{
		"it does not show its list":   {func(d *deployment) { d.n1.failOn("GET /config") }, oldList},
		"it rejects the new list":     {func(d *deployment) { d.n1.failOn("PUT") }, oldList},
		"it misses the first peer":    {func(d *deployment) { d.n1.blocked = "a:4160" }, "b:4160 " + oldList},
		"it misses the second peer":   {func(d *deployment) { d.n1.blocked = "b:4160" }, "a:4160 " + oldList},
		"another nsqd is at its port": {func(d *deployment) { d.n1.list, d.n1.hostname = bothList, "other" }, bothList},
		"it reaches a peer only by an alias": {
			func(d *deployment) { d.n1.list, d.n1.blocked = "a:4160 b.alias:4160 old1:4160", "b:4160" },
			"a:4160 b.alias:4160 old1:4160",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
				test.inject(d)
				s, err := apply(ctx, t, d.Cutover)
				must(t, err)
				d.checkLists(t, test.wantList, newList)
				if !s.HasFailedNSQD() || s.Targets[1].Err != nil {
					t.Errorf("got %v and %v, want only the first nsqd to fail", s.Targets[0].Err, s.Targets[1].Err)
				}
				if add, remove := s.Targets[0].Diff(); len(add)+len(remove) > 0 {
					t.Errorf("the failed nsqd is shown to gain %v and to lose %v", add, remove)
				}
			})
		})
	}
}

func TestNoAddressIsRemovedUntilAllNSQDsAreSeenToUseTheNewOnes(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		isRollback bool
		inject     fault
	}{
		"an nsqd misses a peer":              {false, func(d *deployment) { d.n2.blocked = "b:4160" }},
		"a session is suspended":             {false, func(d *deployment) { d.n1.suspended = []string{"a"} }},
		"the status fails":                   {false, func(d *deployment) { d.cluster.failOn("/v1/status") }},
		"the second page of producers fails": {false, func(d *deployment) { d.cluster.failOn("after=") }},
		"an nsqd misses the nsqlookupds":     {true, func(d *deployment) { d.n2.blocked = oldList }},
		"no nsqlookupd responds":             {true, failNSQLookupds("")},
	} {
		t.Run(name, func(t *testing.T) {
			withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
				plan := d.Cutover
				if test.isRollback {
					plan = d.finishRollback
				}
				s, err := plan(ctx)
				must(t, err)
				test.inject(d)
				checkMentions(t, s.Apply(ctx), "not removed yet")
				d.checkLists(t, bothList, bothList)
			})
		})
	}
}

func TestNoPeerIsAddedWhileTheExistingConnectionsAreUnknown(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		s, err := d.Cutover(ctx)
		must(t, err)
		d.cluster.failOn("/v1/producers")
		if err := s.Apply(ctx); err == nil || d.n1.connections > 0 {
			t.Errorf("got %v after %d connections", err, d.n1.connections)
		}
		d.checkLists(t, oldList, oldList)
	})
}

func TestFailedRequestDoesNotCountAsANewConnection(t *testing.T) {
	t.Parallel()
	const withAlias = "a:4160 b.alias:4160"
	withDeployment(t, withAlias, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.blocked, d.n2.blocked = "b:4160", "b:4160"
		d.cluster.fails = func(string) bool { return d.n1.list != withAlias }
		s, err := apply(ctx, t, d.Cutover)
		must(t, err)
		d.checkLists(t, withAlias, withAlias)
		for _, target := range s.Targets {
			checkMentions(t, target.Err, "does not reach b:4160")
			checkPrints(t, "the list for the configuration file", target.Want, strings.Fields(withAlias))
		}
	})
}

func TestRemovedAddressesReturnIfOneWasStillNeeded(t *testing.T) {
	t.Parallel()
	withDeployment(t, newList, func(ctx context.Context, t *testing.T, d *deployment) {
		const withAlias = "a:4160 b.alias:4160 b:4160 old1:4160"
		d.n1.list, d.n1.blocked = withAlias, "b:4160"
		_, err := apply(ctx, t, d.Cutover)
		checkMentions(t, err, "may still be needed")
		d.checkLists(t, withAlias, newList)
	})
}

func TestRemovedAddressesReturnIfTheCheckIsInterrupted(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		ctx, cancel := context.WithTimeout(ctx, disconnectDelay/2)
		defer cancel()
		_, err := apply(ctx, t, d.Cutover)
		checkMentions(t, err, "all of them are back")
		d.checkLists(t, bothList, bothList)
	})
}

func TestRemovedAddressesReturnAlthoughTheResponseToTheRemovalIsLost(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.fails = func(request string) bool {
			isRemoval := strings.HasPrefix(request, http.MethodPut) && d.n1.list == bothList
			if isRemoval {
				d.n1.list = newList
			}
			return isRemoval
		}
		ctx, cancel := context.WithTimeout(ctx, disconnectDelay/2)
		defer cancel()
		_, err := apply(ctx, t, d.Cutover)
		d.checkLists(t, bothList, bothList)
		checkMentions(t, err, "but "+d.n1.address+" may still lack") // The request could have been late instead.
	})
}

func TestInterruptedSwitchNamesAnNSQDWhoseAddressesDoNotReturn(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.fails = func(string) bool { return d.n1.list == newList }
		ctx, cancel := context.WithTimeout(ctx, disconnectDelay/2)
		defer cancel()
		_, err := apply(ctx, t, d.Cutover)
		checkMentions(t, err, "but "+d.n1.address+" may still lack")
		d.checkLists(t, newList, bothList)
	})
}

func TestSwitchLeavesAListThatItCannotReadBeforeAndAfterThePrompt(t *testing.T) {
	t.Parallel()
	withDeployment(t, bothList, func(ctx context.Context, t *testing.T, d *deployment) {
		const read = "GET /config/" + nsqapi.NSQDLookupds
		d.n1.failOn(read)
		s, err := d.Cutover(ctx)
		must(t, err)
		checkMentions(t, s.Targets[0].Err, "status 500")
		d.n1.fails = nil
		d.n2.failOn(read)
		must(t, s.Apply(ctx))
		checkMentions(t, s.Targets[1].Err, "status 500")
		d.checkLists(t, bothList, bothList)
	})
}

func TestSwitchLeavesAListThatLostOrReplacedAnAddressMeanwhile(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		s, err := d.Add(ctx)
		must(t, err)
		d.n1.list, d.n2.list = "old1:4160", "old1:4160 old3:4160"
		must(t, s.Apply(ctx))
		d.checkLists(t, "old1:4160", "old1:4160 old3:4160")
	})
}
