package report

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const emptyPage = "before\n" + beginMark + "\nold\n" + endMark + "\nafter\n" +
	discoveryBeginMark + "\nold\n" + discoveryEndMark

// docsWith returns a directory whose performance.md has the given text.
func docsWith(t *testing.T, page string) string {
	t.Helper()
	docs := t.TempDir()
	if err := os.CopyFS(docs, fstest.MapFS{
		"performance.md":    {Data: []byte(page)},
		"dev/benchmarks.md": {Data: []byte(beginMark + "\nold\n" + endMark)},
	}); err != nil {
		t.Fatal(err)
	}
	return docs
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestWritePage(t *testing.T) {
	r := &Run{
		Commit: "v1", Command: "bench -baseline /home/me/old", Flags: []string{"-rounds=3"},
		Sizes: Sizes{Small: 10, Large: 10_000, FleetNSQDs: [3]int{20, 200, 2000}},
	}
	lookup := LookupWorkload(10, 1)
	for _, v := range []float64{900, 250, 100} {
		r.Add(Key{lookup, Lookupd + Follower, P50}, v)
	}
	r.Add(Key{lookup, NSQ, P50}, 1)
	r.Add(Key{lookup, NSQ, Failed}, 7)
	r.Add(Key{Stability, Lookupd, LeaderChanges}, 1)
	r.Add(Key{Stability, Lookupd, LeaderChanges}, 2)
	r.Add(Key{Kill, Lookupd, Gap}, 100)
	r.Add(Key{Freeze, Etcd, Gap}, 1000)
	r.Add(Key{FleetWorkload(20, Quiet), Lookupd + Follower, Rate}, 5000)
	r.Add(Key{FleetWorkload(20, Writes), NSQ, Rate}, 1000)
	r.Add(Key{FleetWorkload(2000, Writes), Lookupd + Follower, Rate}, 200)
	r.Add(Key{DiscoveryIdle, Connect, Traffic}, 300)
	r.Add(Key{DiscoveryChurn, LongPoller, Traffic}, 3000)
	r.Add(Key{DiscoveryChurn, Producer, Percent}, 16)
	docs := docsWith(t, emptyPage)
	if err := WritePage(docs, r); err != nil {
		t.Fatal(err)
	}

	page := readFile(t, docs, "performance.md") + readFile(t, docs, "dev", "benchmarks.md")
	for text, want := range map[string]bool{
		"10 topics | 0.25 ms | some requests failed | not measured |": true,
		"leader failures | not measured |":                            true,
		"discovery.Producer | not measured | 16.0 % |":                true,
		"latency | 3 |":     true,
		`BENCH="-rounds=3"`: true,
		"before\n":          true,
		"\nafter\n":         true,
		"old":               false,
	} {
		if strings.Contains(page, text) != want {
			t.Errorf("page contains %q: want %t:\n%s", text, want, page)
		}
	}

	for file, want := range map[string][]int{
		"discovery.svg": {maxBar / 10, 0, 0, 0, 0, maxBar},
		"failover.svg":  {maxBar / 10, 0, 0, 0, 0, maxBar},
		"lookups.svg":   {0, maxBar, 0, 0, maxBar / 5, 0},
	} {
		if got := barWidths(t, readFile(t, docs, "charts", file)); !slices.Equal(got, want) {
			t.Errorf("the bars of %s have the widths %v, want %v", file, got, want)
		}
	}
}

func barWidths(t *testing.T, chart string) []int {
	t.Helper()
	var svg struct {
		Bars []struct {
			Width int `xml:"width,attr"`
		} `xml:"rect"`
	}
	if err := xml.Unmarshal([]byte(chart), &svg); err != nil {
		t.Fatal(err)
	}
	var widths []int
	for _, b := range svg.Bars {
		widths = append(widths, b.Width)
	}
	return widths
}

func TestWritePageRefuses(t *testing.T) {
	for name, test := range map[string]struct {
		run  Run
		page string
	}{
		"a quick run":          {Run{Commit: "v1", Quick: true}, emptyPage},
		"uncommitted changes":  {Run{Commit: "v1-dirty"}, emptyPage},
		"an unknown build":     {Run{}, emptyPage},
		"a page without marks": {Run{Commit: "v1"}, endMark + beginMark},
	} {
		docs := docsWith(t, test.page)
		if err := WritePage(docs, &test.run); err == nil || readFile(t, docs, "performance.md") != test.page {
			t.Errorf("%s: got %v, want an error and an unchanged page", name, err)
		}
	}
}
