package e2e_test

import (
	"bytes"
	"cmp"
	"flag"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

var picture = flag.Bool("picture", false, "write docs/ui.png, the README's picture of the web page")

// TestReadmePicture shows a cluster that has lost one of its peers.
func TestReadmePicture(t *testing.T) {
	if !*picture {
		t.Skip("this only regenerates docs/ui.png: pass -picture")
	}
	inBrowser(t, takePicture)
}

func takePicture(t *testing.T, b *tab) {
	w := newWorld(t)
	c := w.uiCluster()
	b.open(c.Peers[1].URL("/ui/")) // before there are events, so that it knows their time
	nsqds(t, c)
	b.sees("41 nsqds")
	if err := c.Peers[0].Kill(); err != nil {
		t.Fatal(err)
	}
	b.sees("until consumers lose 3 nsqds")
	b.do(chromedp.EmulateViewport(1200, 900))
	js[bool](b, `(document.documentElement.style.setProperty("--sans", "Inter, system-ui, sans-serif"), true)`) // most desktops have such a font
	time.Sleep(2 * time.Second)                                                                                 // the newest event is tinted
	shot, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("../../docs/ui.png", smaller(t, shot), 0o644); err != nil { //nolint:gosec // it is documentation
		t.Fatal(err)
	}
}

// smaller leaves a picture its 256 most frequent colours: a third of the bytes.
func smaller(t *testing.T, shot []byte) []byte {
	t.Helper()
	from, err := png.Decode(bytes.NewReader(shot))
	if err != nil {
		t.Fatal(err)
	}
	count := map[color.Color]int{}
	for y := range from.Bounds().Dy() {
		for x := range from.Bounds().Dx() {
			count[from.At(x, y)]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(count), func(a, b color.Color) int { return cmp.Compare(count[b], count[a]) })
	to := image.NewPaletted(from.Bounds(), colours[:min(256, len(colours))])
	draw.Draw(to, to.Bounds(), from, image.Point{}, draw.Src)
	var out bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&out, to); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}
