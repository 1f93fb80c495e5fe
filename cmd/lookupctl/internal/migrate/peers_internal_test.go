package migrate

import (
	"context"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
)

func TestLoopbackAddressIsProbedAtTheHostOfItsNSQD(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ nsqd, address, want string }{
		{"nsqd1:4151", "127.0.0.1:4160", "nsqd1:4160"},
		{"[fd00::1]:4151", "localhost:4160", "[fd00::1]:4160"},
		{"nsqd1:4151", ":4160", "nsqd1:4160"},
		{"nsqd1:4151", "0.0.0.0:4160", "nsqd1:4160"},
		{"nsqd1:4151", "old1:4160", "old1:4160"},
		{"nsqd1:4151", "no port", "no port"},
		{"127.0.0.2:4151", "127.0.0.1:4160", "127.0.0.1:4160"},
	} {
		if got := (&Target{Address: tt.nsqd}).fromThisHost(tt.address); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestLoopbackAddressIsProbedOnThisHostToo(t *testing.T) {
	t.Parallel()
	got := (&Target{Address: "nsqd1:4151"}).dialAddresses("127.0.0.1:4160", "old1:4160")
	checkPrints(t, "addresses", union(got, nil), "[127.0.0.1:4160 nsqd1:4160 old1:4160]")
}

func TestSetLookupdsChangesOnlyTheNamedNSQDs(t *testing.T) {
	t.Parallel()
	withDeployment(t, "a:4160", func(ctx context.Context, t *testing.T, d *deployment) {
		s, err := ToAllPeers(ctx, d.Lookupd, d.NSQ, []string{string(d.n2.announced.ID())})
		must(t, err)
		must(t, s.Apply(ctx))
		d.checkLists(t, "a:4160", newList)

		d.n1.list, d.n2.list = oldList, oldList
		_, err = ToAllPeers(ctx, d.Lookupd, d.NSQ, nil)
		checkMentions(t, err, "no nsqd is connected")
	})
}

// listenAndRespond returns the address of a TCP server that sends each client the same response.
func listenAndRespond(t *testing.T, response string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, _ = io.WriteString(conn, response)
				_, _ = io.Copy(io.Discard, conn)
			}()
		}
	}()
	return listener.Addr().String()
}

func TestSetLookupdsRemovesNoNSQLookupd(t *testing.T) {
	t.Parallel()
	const peer, ok = "peer:4160", "\x00\x00\x00\x02OK"
	up := listenAndRespond(t, ok+ok)                   // Like an nsqlookupd, it does not close the connection.
	silent := listenAndRespond(t, "\x00\x00\x00\x01?") // To a probe, a wrong response is the same as none.
	down := testutil.FreeAddress(t)
	type list = []string
	for name, test := range map[string]struct {
		others, listed list
		unfinished     bool
		want           OtherLookupds
	}{
		"no plan": {
			others: list{up, silent, down},
			want:   OtherLookupds{Responding: list{up}, Unreached: union(list{silent, down}, nil)},
		},
		"a plan": {
			others: list{silent, up, down}, listed: list{silent, down},
			want: OtherLookupds{Responding: list{up}, Listed: union(list{silent, down}, nil)},
		},
		"a peer has one address of the plan, and an nsqlookupd another": {
			others: list{down}, listed: list{peer, down, up},
			want: OtherLookupds{Listed: list{down}},
		},
		"a peer has one address of an unfinished plan, and nothing responds at the other": {
			others: list{down}, listed: list{peer, down}, unfinished: true,
			want: OtherLookupds{Listed: list{down}},
		},
		"the migration is over": {
			others: list{silent, down}, listed: list{peer, silent, down},
			want: OtherLookupds{Listed: list{silent}, Unreached: list{down}, IsMigrationOver: true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				target := func(current list, err error) *Target {
					return &Target{Address: "127.0.0.1:4151", Want: list{peer}, current: current, Err: err}
				}
				unread, withOthers, moved := target(nil, io.EOF), target(test.others, nil), target(list{peer}, nil)
				s := &Switch{Targets: []*Target{unread, withOthers, moved}, links: peerLinks{addresses: list{peer}}}
				start := time.Now()
				got, err := s.KeepNSQLookupds(t.Context(), Plan{FromTCP: test.listed, Unfinished: test.unfinished})
				must(t, err)
				if got.IsMigrationOver && time.Since(start) < restartDelay {
					t.Error("an nsqlookupd of the plan had no time to restart")
				}
				checkPrints(t, "other lookupds", got, test.want)
				checkPrints(t, "the new list", withOthers.Want,
					union(list{peer}, slices.Concat(test.want.Listed, test.want.Responding)))
				checkPrints(t, "the new list of an nsqd without others", moved.Want, list{peer})
				checkPrints(t, "the new list of an nsqd that was not read", unread.Want, "[]")
			})
		})
	}
}

func TestInterruptedProbeDecidesNothing(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s := &Switch{Targets: []*Target{{current: []string{testutil.FreeAddress(t)}}}}
	if others, err := s.KeepNSQLookupds(ctx, Plan{}); err == nil {
		t.Errorf("got %+v and no error", others)
	}
}
