package e2e_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/lookupd/lookupd/internal/supervisor"
)

var cost = flag.Bool("page-cost", false, "measure the web page's load time, and what 20 open pages cost a peer")

// watch notes in the browser when the picture of the peers is there, and the longest task.
const watch = `
  new PerformanceObserver(tasks => tasks.getEntries().forEach(t => { window.longest = Math.max(window.longest ?? 0, t.duration); })).observe({ type: "longtask", buffered: true });
  new MutationObserver(() => { if (document.querySelector(".map .cell")) window.drawn ??= performance.now(); }).observe(document, { childList: true, subtree: true });`

// TestLargePage uses the page with 10,000 topics and 300 nsqds. With -page-cost, it also measures its speed.
func TestLargePage(t *testing.T) {
	inBrowser(t, testLargePage)
}

func testLargePage(t *testing.T, b *tab) {
	w := newWorld(t)
	c := w.cluster(3)
	for i := range 3 {
		w.nsqd(fmt.Sprintf("nsqd%d", i), c.TCPAddresses()...).publish(t, "clicks", "x")
	}
	const simulated, topics, batch = 297, 10_000, 250
	load, err := supervisor.StartLoad(c.TCPAddresses(), simulated, 15*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = load.Close() })
	if err := load.WaitDeclared(within(t, patience)); err != nil {
		t.Fatal(err)
	}
	for first := 0; first < topics; first += batch {
		var names []string
		for i := first; i < first+batch; i++ {
			names = append(names, fmt.Sprintf(`{"topic":"tenant_%05d_events"}`, i))
		}
		mustRequest(t, "POST", c.Peers[0].URL("/v1/import"), `{"create":[`+strings.Join(names, ",")+`]}`)
	}
	if _, err := chromedp.Call(b.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: watch}); err != nil {
		t.Fatal(err)
	}
	url := c.Peers[1].URL("/ui/")
	if *cost {
		t.Logf("from the first byte to the picture of the peers: %v", b.loadTimes(url))
	}
	b.open(url)
	b.waitFor("window.drawn")
	b.sees("300 nsqds")
	b.shot("large")
	longest := 0.0
	t.Run("an nsqd leaves with its topics", func(t *testing.T) {
		b.t = t
		b.losesTopics(c)
		longest = js[float64](b, "window.longest ?? 0")
	})
	b.t = t
	b.open(url)

	b.click("nav a", "Topics")
	b.sees("The first 100")
	for _, step := range []string{"tenant_0", "tenant_00042", "clicks", ""} {
		js[bool](b, fmt.Sprintf(`(() => { const i = document.querySelector("[data-filter]"); i.value = %q; return i.dispatchEvent(new Event("input", { bubbles: true })); })()`, step))
		b.waitFor(fmt.Sprintf(`[...document.querySelectorAll("#view tbody th")].every(e => e.textContent.startsWith(%q))`, step))
	}
	for range 4 {
		b.sees("Show 100 more")
		rows := js[int](b, `document.querySelectorAll("#view tbody tr").length`)
		b.click("button", "Show 100 more")
		b.waitFor(fmt.Sprintf(`document.querySelectorAll("#view tbody tr").length > %d`, rows))
		js[bool](b, `(scrollTo(0, document.body.scrollHeight), true)`)
	}
	b.sees("Type a name to see others.")
	b.click("nav a", "nsqds")
	b.sees("The first 100")
	b.shot("large-producers")
	longest = max(longest, js[float64](b, "window.longest ?? 0"))
	t.Logf("longest task of the browser: %.0f ms", longest)
	b.wantNoErrors()
	if *cost {
		pageCost(t, b, c.Peers[1])
	}
}

// loadTimes opens the page 20 times and measures how long it takes to draw the peers.
func (b *tab) loadTimes(url string) quantiles {
	var times []time.Duration
	for range 20 {
		b.open(url)
		b.waitFor("window.drawn")
		ms := js[float64](b, `window.drawn - performance.getEntriesByType("navigation")[0].responseStart`)
		times = append(times, time.Duration(ms*float64(time.Millisecond)))
	}
	return quantilesOf(times)
}

// losesTopics: the only nsqd of twelve topics leaves. Each view that tells of it fits a phone and a
// window at 200 %, in both themes, and the keyboard leads there.
func (b *tab) losesTopics(c *supervisor.Cluster) {
	b.t.(*testing.T).Run("connected", func(t *testing.T) { // the connection ends with it
		var names []string
		for i := range 12 {
			names = append(names, fmt.Sprintf("lonely_%02d", i), fmt.Sprintf("lonely_%02d mailer", i))
		}
		connect(t, c.Peers[0], said{Address: "lonely.example", Hostname: "lonely", TCPPort: 4150, HTTPPort: 4151, Version: "1.3.0", Zone: "z"}, names...)
		b.open(c.Peers[1].URL("/ui/#/topics?without=lonely"))
		b.sees("Without lonely, consumers of 12 topics would find no nsqd.")
	})
	for _, view := range [][2]string{
		{"", "Consumers of 12 topics find no nsqd."},
		{"topics?state=none&q=lonely", "lonely_11"},
		{"topics/lonely_00", "Consumers find no nsqd: lonely.example:4150 left"},
		{"events", "lonely left"},
	} {
		for _, theme := range []string{"light", "dark"} {
			b.theme(theme)
			b.open(c.Peers[1].URL("/ui/#/" + view[0]))
			b.sees(view[1])
			b.shot("large lost " + theme + " " + view[0])
			b.wantAccessible("large lost " + theme + " " + view[0])
		}
		b.do(chromedp.EmulateViewport(720, 450, chromedp.EmulateScale(2)))
		if out := js[[]string](b, `[...document.querySelectorAll(".find, .top nav a, #view h1")].filter(e => e.getBoundingClientRect().right > innerWidth).map(e => e.textContent)`); len(out) > 0 {
			b.t.Errorf("%s at 200 %%: off the screen: %q", view[0], out)
		}
		b.shot("large lost 200 " + view[0])
		b.do(chromedp.EmulateViewport(1440, 900))
	}
	b.do(chromedp.KeyEvent("/"))
	b.waitFor(`document.activeElement.role === "combobox"`)
	b.do(chromedp.KeyEvent(kb.Backspace), chromedp.KeyEvent("nely_07")) // the protocol types the / even so
	b.waitFor(`document.querySelector("#found li")?.textContent.includes("lonely_07")`)
	b.do(chromedp.KeyEvent(kb.Enter))
	b.sees("lookupctl why lonely_07")
	b.wantNoErrors()
}

// pageCost measures the processor time of a peer with one change a second, without and
// with 20 pages, each of a browser of its own.
func pageCost(t *testing.T, b *tab, p *supervisor.Peer) {
	t.Helper()
	const pages, span = 20, time.Minute
	b.do(chromedp.Navigate("about:blank"))
	measure := func() time.Duration {
		before := processorTime(t, p.PID())
		ctx := within(t, span)
		for i := 0; ctx.Err() == nil; i++ {
			_, _, _ = try(context.Background(), "POST", p.URL("/topic/"+[]string{"create", "delete"}[i%2]+"?topic=changing"), "", "")
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
		return processorTime(t, p.PID()) - before
	}
	without := measure()
	for range pages {
		newTab(t, b.ctx, chromedp.WithNewBrowserContext()).open(p.URL("/ui/"))
	}
	count := func(name string) (value float64) { // busy browsers make the host slow to answer
		t.Helper()
		eventually(t, func(ctx context.Context) error {
			_, text, err := supervisor.Get(ctx, p.URL("/metrics"))
			if err != nil {
				return err
			}
			_, rest, _ := strings.Cut(string(text), "\n"+name+" ")
			_, err = fmt.Sscan(rest, &value)
			return err
		})
		return value
	}
	reads := count(`lookupd_http_request_duration_seconds_count{code="200",route="/v1/status"}`)
	with := measure()
	t.Logf("processor time of a peer in a minute: %v; with %d pages %v, %.1f %% of a core more. The pages read the state %.0f times and held %.0f streams",
		without, pages, with, float64(with-without)/float64(span)*100,
		count(`lookupd_http_request_duration_seconds_count{code="200",route="/v1/status"}`)-reads, count(`lookupd_waiting_requests{kind="events"}`))
}

func processorTime(t testing.TB, pid int) time.Duration {
	t.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:])) // from the third on
	var ticks int
	for _, field := range fields[11:13] {
		n, err := strconv.Atoi(field)
		if err != nil {
			t.Fatal(err)
		}
		ticks += n
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}
