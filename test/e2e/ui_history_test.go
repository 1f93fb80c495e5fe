package e2e_test

import "testing"

// The history merges the second creation of billing into the line of archive.
func TestPageShowsThatADeletedChannelIsBack(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		p := newWorld(t).cluster(1).Peers[0]
		mustPost(t, p.URL("/channel/create?topic=orders&channel=archive"))
		mustPost(t, p.URL("/channel/create?topic=orders&channel=billing"))
		mustPost(t, p.URL("/channel/delete?topic=orders&channel=billing"))
		mustPost(t, p.URL("/channel/create?topic=orders&channel=billing"))
		b.open(p.URL("/ui/#/events"))
		b.sees("lost its channel billing (created again later)")
		b.waitFor(`document.querySelector(".feed li").textContent.includes("lost its channel")`)
		b.wantNoErrors()
	})
}
