package e2e_test

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
)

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
