package e2e_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
)

// The nsqd connects to one peer and waits for no commit, but the other peers must reach it too in case they lead.
func TestCheckNamesNSQDThatRepairDoesNotCover(t *testing.T) {
	t.Parallel()
	var open atomic.Bool
	var responses atomic.Int64
	nsqd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !open.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		responses.Add(1)
		_, _ = io.WriteString(w, `{"broadcast_address":"127.0.0.1","hostname":"nsqd","tcp_port":4150}`)
	}))
	defer nsqd.Close()
	c := newWorld(t).cluster(3, "-repair-channels")
	conn, err := dialV1(c.Peers[0].TCPAddress())
	must(t, err)
	defer conn.Close()
	httpPort := nsqd.Listener.Addr().(*net.TCPAddr).Port
	must(t, conn.IdentifyAsNSQD(supervisor.Loopback, "nsqd", "1.3.0", 4150, httpPort))
	wantFinding := func(level api.Level, what string) {
		t.Helper()
		eventually(t, func(ctx context.Context) error {
			f, err := checkFinding(ctx, t, c.Peers[1], "coverage")
			if err == nil && (f.Level != level || !strings.Contains(f.What, what)) {
				err = fmt.Errorf("check reports %+v, want %s: %s", f, level, what)
			}
			return err
		})
	}
	wantFinding(api.LevelWarn, "127.0.0.1:4150 gets no channel repair from a, b, c,")
	open.Store(true)
	wantFinding(api.LevelOK, "every voter has reached")

	time.Sleep(3 * time.Second) // The peers look for work every second.
	// Its own peer verifies it with one request. The other two locate it, which takes five.
	if got := responses.Load(); got != 1+2*5 {
		t.Errorf("the nsqd has responded %d times, want one attempt of each peer", got)
	}
}

func TestPageNamesUnprotectedNSQDs(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		peer := newWorld(t).cluster(1, "-repair-channels").Peers[0]
		for i, topics := range []int{500, 1, 1, 1, 1} {
			conn, err := dialV1(peer.TCPAddress())
			must(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			must(t, conn.identify(fmt.Sprintf("nsqd-%d.nsqd.messaging.example", i), fakePort))
			for topic := range topics {
				must(t, conn.commit(within(t, patience), fmt.Sprintf("REGISTER t%d c\n", topic)))
			}
		}
		b.open(peer.URL("/ui/"))
		b.sees("nsqd-0.nsqd.messaging.example:" + fmt.Sprint(fakePort, " registers name by name"))
		b.sees("If it is an nsqd, open its HTTP port")
		b.sees("nsqd-1.nsqd.messaging.example:" + fmt.Sprint(fakePort, " gets no channel repair"))
		b.sees("-broadcast-http-port")
		b.sees("nsqd-4.")
		b.shot("unprotected")
		b.do(chromedp.EmulateViewport(390, 844))
		b.shot("unprotected-phone")
		b.waitFor(`document.documentElement.scrollWidth <= innerWidth`)
		b.open(peer.URL("/ui/#/producers"))
		b.waitFor(`document.body.innerText.match(/not covered by channel repair/g)?.length === 4`)
		b.shot("unprotected-nsqds-phone")
		b.wantNoErrors()
	})
}
