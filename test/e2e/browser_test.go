package e2e_test

import (
	"context"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/lookupd/lookupd/internal/testutil"
)

var shots = flag.String("shots", "", "directory that takes pictures of the web page from its tests")

// tab is a page in a headless Chromium.
type tab struct {
	t   testing.TB
	ctx context.Context

	expected []string // in errors

	mu     sync.Mutex
	errors []string // in its console
}

// inBrowser runs body with a tab in a Chromium, both in a network of their own:
// Chromium drops its requests when an interface comes or goes, as containers' do.
func inBrowser(t *testing.T, body func(*testing.T, *tab)) {
	t.Helper()
	// The headless shell is Chromium without the browser's own user interface, and needs half the CPU time.
	path, err := exec.LookPath("chromium-headless-shell")
	if err != nil {
		path, err = exec.LookPath("chromium")
	}
	if err != nil {
		testutil.SkipMissing(t, "chromium")
	}
	inOwnNetwork(t, func(t *testing.T, _ *network) { body(t, browser(t, path)) })
}

// browser starts a Chromium that ends with the test, and opens a tab.
func browser(t *testing.T, path string) *tab {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.NoSandbox, chromedp.WSURLReadTimeout(patience)) // root has no sandbox
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(cancel)
	return newTab(t, ctx)
}

// newTab opens a tab in the browser of ctx.
func newTab(t testing.TB, ctx context.Context, options ...chromedp.ContextOption) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(ctx, options...)
	t.Cleanup(cancel)
	// An election is no error: the page asks again, and shows old data.
	b := &tab{t: t, ctx: ctx, expected: []string{"status of 503"}}
	if err := chromedp.Do(ctx, chromedp.EmulateViewport(1440, 900)); err != nil { // without a time limit: the tab would end with it
		t.Fatal(err)
	}
	messages := chromedp.Console(ctx)
	go func() {
		for m, err := range messages {
			if err != nil {
				return // the tab is closed
			}
			if m.IsException() || m.Type == "error" {
				b.mu.Lock()
				b.errors = append(b.errors, m.String()+" "+m.URL)
				b.mu.Unlock()
			}
		}
	}()
	return b
}

// wantNoErrors fails if the console has any but these, now or later.
func (b *tab) wantNoErrors(expected ...string) {
	b.t.Helper()
	b.expected = append(b.expected, expected...)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, text := range b.errors {
		if !slices.ContainsFunc(b.expected, func(e string) bool { return strings.Contains(text, e) }) {
			b.t.Errorf("in the console: %s", text)
		}
	}
	b.errors = nil
}

func (b *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.t.Fatal(err)
	}
}

// js returns the value of an expression, or of its promise.
func js[T any](b *tab, expression string) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	value, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		b.t.Fatalf("%v in %s", err, expression)
	}
	return value
}

// open loads an address of the page.
func (b *tab) open(url string) {
	b.t.Helper()
	b.do(chromedp.Navigate("about:blank"), chromedp.Navigate(url)) // another fragment alone would load nothing
	b.waitFor(`document.querySelector("#view h1")`)
}

// waitFor waits until an expression is true.
func (b *tab) waitFor(expression string) {
	b.t.Helper()
	for deadline := time.Now().Add(patience); !js[bool](b, "!!("+expression+")"); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.shot("failed")
			b.wantNoErrors()
			b.t.Fatalf("never true: %s\non the page:\n%.2000s", expression, js[string](b, "document.body.innerText"))
		}
	}
}

// sees waits until the page shows a text.
func (b *tab) sees(text string) {
	b.t.Helper()
	b.waitFor(`document.body.innerText.replace(/\s+/g, " ").includes(` + mustJSON(text) + `)`)
}

// click clicks on the first visible element of a selector that has the text.
func (b *tab) click(selector, text string) {
	b.t.Helper()
	find := `[...document.querySelectorAll(` + mustJSON(selector) + `)].find(e => e.textContent.includes(` + mustJSON(text) + `) && e.checkVisibility())`
	// Find and click in one evaluation, because the page may redraw between two.
	b.waitFor(`(e => e && !e.disabled && (e.click(), true))(` + find + `)`)
}

// setHidden tells the page that its tab has gone into the background, or has returned.
func (b *tab) setHidden(hidden bool) {
	b.t.Helper()
	js[bool](b, `(Object.defineProperty(document, "hidden", { configurable: true, value: `+mustJSON(hidden)+` }),
		document.dispatchEvent(new Event("visibilitychange")))`)
}

// theme is light or dark.
func (b *tab) theme(name string) {
	b.t.Helper()
	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: name}, {Name: "prefers-reduced-motion", Value: "reduce"}},
	})
	if err != nil {
		b.t.Fatal(err)
	}
}

// shot takes a picture of the whole page, if -shots wants pictures.
func (b *tab) shot(name string) {
	b.t.Helper()
	if *shots == "" {
		return
	}
	png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	if err := errors.Join(err, os.MkdirAll(*shots, 0o700), os.WriteFile(filepath.Join(*shots, strings.ReplaceAll(name, "/", "-")+".png"), png, 0o600)); err != nil {
		b.t.Fatal(err)
	}
}

// wantAccessible fails unless each control has a name, each text can be read, headings are
// in order, and the view fits a phone.
func (b *tab) wantAccessible(view string) {
	b.t.Helper()
	tree, err := chromedp.Call(b.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	if err != nil {
		b.t.Fatal(err)
	}
	controls := 0
	for _, node := range tree.Nodes {
		if node.Ignored || node.Role == nil || !slices.Contains([]string{`"button"`, `"link"`, `"textbox"`, `"searchbox"`, `"combobox"`}, string(node.Role.Value)) {
			continue
		}
		controls++
		if node.Name == nil || strings.Trim(string(node.Name.Value), `" `) == "" {
			b.t.Errorf("%s: a control without a name: %s", view, mustJSON(node))
		}
	}
	if controls < 8 {
		b.t.Errorf("%s: found only %d controls", view, controls)
	}
	for _, wrong := range js[[]string](b, unreadable) {
		b.t.Errorf("%s: %s", view, wrong)
	}
	b.do(chromedp.EmulateViewport(360, 740))
	b.shot(view + " phone")
	const zoneLabels = `[...document.querySelectorAll(".map tbody:not(.facts, .tries) th")]`
	if js[bool](b, zoneLabels+".some(label => label.scrollWidth > label.clientWidth)") {
		b.t.Errorf("%s: squares overlap the label of their row on a phone", view)
	}
	// Development builds have long versions without a space.
	const facts = `[...document.querySelectorAll(".map.full .facts td")]`
	if js[bool](b, facts+`.some(cell => {
		const text = cell.appendChild(new Text("0.1.0+g0123456789abcdef.dirty"));
		const overflows = cell.scrollWidth > cell.clientWidth;
		text.remove();
		return overflows;
	})`) {
		b.t.Errorf("%s: a long version overlaps the next peer's on a phone", view)
	}
	if width := js[int](b, "document.scrollingElement.scrollWidth"); width > 360 {
		b.t.Errorf("%s: %d px wide on a phone of 360", view, width)
	}
	b.do(chromedp.EmulateViewport(720, 900))
	if width := js[int](b, `document.querySelector("header").scrollWidth`); width > 720 {
		b.t.Errorf("%s: the header is %d px wide on a tablet of 720", view, width)
	}
	b.do(chromedp.EmulateViewport(1440, 900))
}

// unreadable lists texts with too little contrast, and headings that leave out a level. The
// browser itself mixes the colours, on a canvas.
const unreadable = `(() => {
  const wrong = [], canvas = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
  const light = colours => {
    for (const colour of colours) { canvas.fillStyle = colour; canvas.fillRect(0, 0, 1, 1); }
    const [r, g, b] = [...canvas.getImageData(0, 0, 1, 1).data].map(v => v / 255).map(v => v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4);
    return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
  };
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), seen = new Set();
  while (texts.nextNode()) {
    const e = texts.currentNode.parentElement;
    if (!texts.currentNode.data.trim() || seen.has(e) || !e.checkVisibility() || e.closest(".sr, .skip, noscript, :disabled")) continue;
    seen.add(e);
    const behind = [];
    for (let at = e; at; at = at.parentElement) behind.unshift(getComputedStyle(at).backgroundColor);
    const [a, b] = [light(behind), light([...behind, getComputedStyle(e).color])], ratio = Math.max(a, b) / Math.min(a, b);
    if (ratio < 4.5) wrong.push("contrast " + ratio.toFixed(2) + ": " + texts.currentNode.data);
  }
  let level = 0;
  for (const h of document.querySelectorAll("h1, h2, h3, h4")) {
    if (!h.checkVisibility()) continue;
    if (+h.tagName[1] > level + 1) wrong.push(h.tagName + " after H" + level + ": " + h.textContent);
    level = +h.tagName[1];
  }
  return wrong;
})()`
