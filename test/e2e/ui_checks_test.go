package e2e_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// atBothWidths requires a condition of the page on a desktop and on a phone.
func (b *tab) atBothWidths(name, condition string) {
	b.t.Helper()
	for _, width := range []int64{1280, 390} {
		b.do(chromedp.EmulateViewport(width, 844))
		b.waitFor(condition)
		b.waitFor(`document.documentElement.scrollWidth <= innerWidth`)
		b.shot(fmt.Sprint(name, "-", width))
	}
}

func TestPageShowsDrainingAndDepartedNSQDs(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		p := w.cluster(1, "-nsqadmin-url", "http://nsqadmin:4171").Peers[0]
		draining, crashed := w.nsqd("n1", p.TCPAddress()), w.nsqd("n2", p.TCPAddress())
		draining.publish(t, "orders", "unread")
		crashed.publish(t, "orders", "unread")
		b.open(p.URL("/ui/#/topics/orders"))
		b.sees("Consumers find 2 nsqds")
		if out, code := lookupctl(t, nil, "nsqd", "drain", draining.id(), "-y", "-a", p.HTTPAddress()); code != 0 {
			t.Fatal(out)
		}
		must(t, crashed.Kill())
		note := "1 nsqd left recently without a drain: " + crashed.id()
		eventually(t, func(context.Context) error {
			out, code := lookupctl(t, nil, "check", "-a", p.HTTPAddress())
			if code != 0 || !strings.Contains(out, note) {
				return fmt.Errorf("check exits with %d: %s", code, out)
			}
			return nil
		})
		const marked = `document.querySelector("table.list")?.innerText.match(/draining/g)?.length === 1`
		const fits = `[...document.querySelectorAll(".actions a")].every(a => a.scrollHeight <= a.clientHeight)`
		b.atBothWidths("topic-draining", marked+" && "+fits)
		noted := fmt.Sprintf(`!!document.querySelector(".departed")?.innerText.includes(%q)`, note)
		b.open(p.URL("/ui/#/producers"))
		b.atBothWidths("nsqds-departed", marked+" && "+noted)
		b.open(p.URL("/ui/#/"))
		b.sees("checks passed")
		b.atBothWidths("overview-departed", noted)
		b.wantNoErrors()
	})
}

func TestPageLeadsWithTheWorstAndFoldsUnknowns(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		c := newWorld(t).cluster(3, "-min-free-disk=1000000GiB")
		must(t, follower(t, c).Kill())
		b.open(leader(t, c).URL("/ui/"))
		b.click(".checks summary", "Checked on 2 of 3 peers")
		b.atBothWidths("overview-critical", `document.querySelector("h1").innerText.startsWith("A disk cannot") &&
			document.querySelector(".checks").innerText.match(/not checked/gi)?.length === 1`)
		b.wantNoErrors()
	})
}
