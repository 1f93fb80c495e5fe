package session_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// of is an nsqd that announces n1:4150 and runs elsewhere.
func of(host, remote string) registry.ProducerInfo {
	p := producer("n1")
	p.Hostname, p.RemoteAddress = host, remote
	return p
}

func wantShared(t *testing.T, when string, m *session.Manager, want ...api.SharedAddress) {
	t.Helper()
	if diff := cmp.Diff(want, m.SharedAddresses()); diff != "" {
		t.Errorf("%s (-want +got):\n%s", when, diff)
	}
}

// TestPendingFor grows while nothing is committed, and only then.
func TestPendingFor(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		s := openSession(t, m, "n1")
		if err := s.Register("t0", ""); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		if got := m.Stats(); got.DeclaredPending != 0 || got.PendingFor != 0 {
			t.Errorf("all is committed: %+v", got)
		}
		f.set(false, false)
		_ = s.Register("t1", "") // unavailable
		time.Sleep(41 * time.Second)
		_ = s.Register("t2", "")
		if got := m.Stats(); got.DeclaredPending != 2 || got.PendingFor < 41*time.Second || got.PendingFor > 45*time.Second {
			t.Errorf("without a quorum: %+v", got)
		}
		f.set(true, true)
		time.Sleep(10 * time.Second)
		if got := m.Stats(); got.DeclaredPending != 0 || got.PendingFor != 0 {
			t.Errorf("with one again: %+v", got)
		}
	})
}

// TestTwoNSQDsOfOneAddress are both connected, and both are in use.
func TestTwoNSQDsOfOneAddress(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		both := api.SharedAddress{Producer: "n1:4150", First: "h1 (10.0.0.1)", Second: "h2 (10.0.0.2)"}
		openOf(t, m, of("h1", "10.0.0.1:5000")).Ping()
		first := openOf(t, m, of("h1", "10.0.0.1:5001"))
		first.Ping()
		time.Sleep(2 * time.Second)
		wantShared(t, "one that connected again", m)
		second := openOf(t, m, of("h2", "10.0.0.2:5000"))
		time.Sleep(2 * time.Second)
		second.Ping()
		wantShared(t, "one that moved", m)
		first.Ping()
		time.Sleep(2 * time.Second)
		wantShared(t, "the first is still there", m, both)
		second.Close()
		time.Sleep(50 * time.Second)
		wantShared(t, "the second is gone", m)
	})
}

// TestTwoNSQDsOnTwoPeers: the registry has the information of another host than the
// one that is connected here, which is alive.
func TestTwoNSQDsOnTwoPeers(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		here := openOf(t, m, of("h1", "10.0.0.1:5000"))
		f.commit(registry.OpenSession{Session: registry.SessionID{Node: other, Epoch: 1, Seq: 1}, Producer: of("h2", "10.0.0.2:5000")})
		time.Sleep(2 * time.Second)
		wantShared(t, "the one here may have moved", m)
		here.Ping()
		time.Sleep(2 * time.Second)
		wantShared(t, "it sends a PING", m,
			api.SharedAddress{Producer: "n1:4150", First: "h1 (10.0.0.1)", Second: "h2 (10.0.0.2)"})
	})
}

// Somebody says that he is an nsqd that is connected. Once he has gone, here or from
// another peer, the registry says again where nsqadmin finds the real one.
func TestInformationOfWhoIsStillThere(t *testing.T) {
	for what, visit := range map[string]func(*testing.T, *fake, *session.Manager, registry.ProducerInfo){
		"this peer": func(t *testing.T, _ *fake, m *session.Manager, stranger registry.ProducerInfo) {
			openOf(t, m, stranger).Close()
		},
		"another peer": func(_ *testing.T, f *fake, _ *session.Manager, stranger registry.ProducerInfo) {
			id := registry.SessionID{Node: other, Epoch: 1, Seq: 1}
			f.commit(registry.OpenSession{Session: id, Producer: stranger})
			f.commit(registry.CloseSession{Session: id, Producer: stranger.ID()})
		},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				m := newManager(t, f, session.Limits{})
				s := openSession(t, m, "n1")
				check(t, "register", func() error { return s.Register("t", "") }, nil, 0)
				check(t, "register", func() error { return s.Register("deleted", "") }, nil, 0)
				stranger := of("stranger", "10.0.0.9:1")
				stranger.HTTPPort = 1
				visit(t, f, m, stranger)
				time.Sleep(2 * time.Second)
				f.commit(registry.DeleteTopic{Topic: "deleted"})
				s.Ping()
				time.Sleep(2 * time.Second)
				f.look(func(v *store.View) {
					if got, _, _ := v.Producer(s.Producer()); got != producer("n1") {
						t.Errorf("the registry has %+v", got)
					}
				})
				wantHeld(t, f, s.Producer(), name{"t", ""})
			})
		})
	}
}
