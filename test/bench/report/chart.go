package report

import (
	"fmt"
	"html"
	"strings"
)

// chart is a horizontal bar chart. All its bars share one linear scale that starts at zero.
type chart struct {
	file, title, caption string
	groups               []barGroup
}

// barGroup compares the systems in one workload.
type barGroup struct {
	title string
	bars  []bar
}

type bar struct {
	label, color string
	reading
}

// A chart has no background, and cannot know that of the page. These colors have a contrast of at least 3.5 to 1
// with both white and near black.
const (
	textColor    = "#777f89"
	lookupdColor = "#2f81f7"
	nsqColor     = "#c9730a"
	etcdColor    = "#7d8590"
)

// The layout of a chart, in pixels.
const (
	chartWidth = 720
	barLeft    = 150
	maxBar     = 450 // The rest of the width is for the bar's value.
	barHeight  = 16
	lineHeight = 22
	groupGap   = 10
)

// markdown returns a paragraph that shows the chart in performance.md.
func (c chart) markdown() string { return fmt.Sprintf("\n![%s](charts/%s)\n", c.title, c.file) }

func (c chart) svg() string {
	var largest float64
	for _, g := range c.groups {
		for _, b := range g.bars {
			largest = max(largest, b.value)
		}
	}
	var body strings.Builder
	y := lineHeight
	text := func(x int, attributes, s string) {
		fmt.Fprintf(&body, "<text x=\"%d\" y=\"%d\"%s>%s</text>\n", x, y, attributes, html.EscapeString(s))
	}
	text(0, ` font-size="17" font-weight="bold"`, c.title)
	for _, g := range c.groups {
		y += groupGap + lineHeight
		text(0, ` font-weight="bold"`, g.title)
		for _, b := range g.bars {
			y += lineHeight
			width := int(maxBar*divide(b.value, largest) + 0.5)
			text(barLeft-8, ` text-anchor="end"`, b.label)
			fmt.Fprintf(&body, "<rect x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\" fill=\"%s\"/>\n",
				barLeft, y-barHeight+3, width, barHeight, b.color)
			text(barLeft+width+8, "", b.text)
		}
	}
	y += groupGap + lineHeight
	text(0, ` font-style="italic"`, c.caption)
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d"`+
		` role="img" font-family="Helvetica, Arial, sans-serif" font-size="14" fill="%[3]s">`+
		"\n<title>%[4]s</title>\n%[5]s</svg>\n",
		chartWidth, y+groupGap, textColor, html.EscapeString(c.title), body.String())
}
