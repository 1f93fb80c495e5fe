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

	"github.com/lookupd/lookupd/test/lab"
)

var picture = flag.Bool("picture", false, "write docs/ui.png, the README's picture of the web page")

// TestReadmePicture shows the cluster of make dev at the end of the README's tour, when it has lost a peer.
func TestReadmePicture(t *testing.T) {
	if !*picture {
		t.Skip("this only regenerates docs/ui.png: pass -picture")
	}
	inBrowser(t, takePicture)
}

func takePicture(t *testing.T, b *tab) {
	lab.MustBuild(t, lab.NSQCommand("nsq_tail"))
	t.Setenv("LOOKUPD_ON_NO_QUORUM", "stale")
	_, env, _ := startDev(t, t.TempDir(), "--messages")
	b.open("http://127.0.0.1:4261/ui/") // The page knows the time only of events that happen while it is open.
	for _, step := range [][]string{{"dev", "start", "nsqd2"}, {"dev", "kill", "a"}} {
		if out, code := lookupctl(t, env, step...); code != 0 {
			t.Fatalf("%v: exit code %d: %s", step, code, out)
		}
	}
	b.sees("a is down")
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
