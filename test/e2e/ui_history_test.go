package e2e_test

import (
	"context"
	"net/http"
	"regexp"
	"testing"
)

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

const unknownTime = "earlier"

// timeOfEvent waits until the page lists an event that contains the text, and returns the time that it shows for it.
func (b *tab) timeOfEvent(text string) string {
	b.t.Helper()
	event := `[...document.querySelectorAll(".feed li")].find(e => e.textContent.includes(` + mustJSON(text) + `))`
	b.waitFor(event)
	return js[string](b, event+`.querySelector("time").textContent`)
}

// The history has no registrations. It dates one only if the same log entry has made another change.
func TestPageGivesNoRegistrationTheTimeOfAnotherChange(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		p := newWorld(t).cluster(1).Peers[0]
		// The history merges these two creations into one run, which has the registrations in its middle.
		mustPost(t, p.URL("/topic/create?topic=orders"))
		nsqd := said{Address: "n1.example", TCPPort: 4150, HTTPPort: 4151, Version: "1.3.0"}
		connect(t, p, nsqd, "audit", "billing", "orders") // The two new topics begin and end another run.
		mustPost(t, p.URL("/topic/create?topic=refunds"))

		b.open(p.URL("/ui/#/events?q=orders"))
		if got := b.timeOfEvent("registered orders"); got != unknownTime {
			t.Errorf("the registration of an existing topic has the time %q, want %q", got, unknownTime)
		}
		b.open(p.URL("/ui/#/events?q=audit"))
		created, registered := b.timeOfEvent("topic audit created"), b.timeOfEvent("registered audit")
		if registered != created || !regexp.MustCompile(`^\d\d:\d\d:\d\d$`).MatchString(created) {
			t.Errorf("a registration at %q created its topic at %q, want the same time", registered, created)
		}
		b.open(p.URL("/ui/#/events?q=billing"))
		if b.timeOfEvent("registered billing") == unknownTime {
			t.Error("the registration that ends a run of the history has no time")
		}
		b.wantNoErrors()
	})
}

func TestPageDatesOnlyTheFailuresThatItHasWatched(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		peers := newWorld(t).uiCluster().Peers
		b.open(peers[0].URL("/ui/#/events"))
		const anHourPasses = `(now => { Date.now = () => now() + 3600_000; return true; })(Date.now)`

		b.setHidden(true)
		js[bool](b, anHourPasses)
		must(t, peers[2].Kill())
		eventually(t, func(ctx context.Context) error {
			return says(ctx, peers[0], "/v1/status", http.StatusOK, `"state":"degraded"`)
		})
		js[bool](b, anHourPasses)
		b.setHidden(false)
		if got := b.timeOfEvent("lookup-c is down"); got != unknownTime {
			t.Errorf("a failure while the page was hidden has the time %q, want %q", got, unknownTime)
		}

		must(t, peers[2].Start())
		if got := b.timeOfEvent("lookup-c is up"); got == unknownTime {
			t.Error("a recovery while the page was visible has no time")
		}
		b.wantNoErrors()
	})
}
