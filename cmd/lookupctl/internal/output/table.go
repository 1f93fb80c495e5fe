package output

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

// Table is a list of rows. The first column names each row.
type Table struct {
	columns []string
	Rows    [][]any
	// SortByName sorts the rows in Plain and Wide by their first column, with numbers in numerical order.
	SortByName bool
	// GroupEqualRows merges the rows that differ only in their first column, if the Printer may group them.
	GroupEqualRows bool
}

// NewTable returns an empty table. A column whose title starts with "+" appears only in Wide and CSV.
func NewTable(columns ...string) *Table { return &Table{columns: columns, Rows: [][]any{}} }

// Add appends a row.
func (t *Table) Add(cells ...any) { t.Rows = append(t.Rows, cells) }

// MayGroup reports whether similar rows and findings may be merged. Only a person at a terminal gains from that, and a
// script that reads a pipe needs a line for each.
func (p *Printer) MayGroup() bool { return p.OutTerminal && p.Format == Plain }

// Table prints a table, or in JSON the document from which it was made.
func (p *Printer) Table(document any, t *Table) error {
	switch {
	case p.Format == JSON:
		return p.JSON(document)
	case p.Format == Name:
		for _, row := range t.Rows {
			p.Linef("%v", p.cell(row[0]))
		}
	case p.Format == CSV:
		p.write(p.layout(t).RenderCSV() + "\n")
	case len(t.Rows) > 0:
		p.write(p.layout(t).Render() + "\n")
	}
	return nil
}

// layout arranges a table without borders, so that tools like awk can read it.
func (p *Printer) layout(t *Table) table.Writer {
	w := table.NewWriter()
	w.Style().Options = table.OptionsNoBordersAndSeparators
	w.Style().Box.PaddingLeft, w.Style().Box.PaddingRight = "", "  "
	w.SuppressTrailingSpaces()
	var header table.Row
	var configs []table.ColumnConfig
	for i, title := range t.columns {
		title, wide := strings.CutPrefix(title, "+")
		header = append(header, title)
		configs = append(configs, table.ColumnConfig{Number: i + 1, Hidden: wide && p.Format == Plain})
	}
	w.AppendHeader(header)
	w.SetColumnConfigs(configs)
	for _, row := range p.arrange(t) {
		cells := make(table.Row, len(row))
		for i, value := range row {
			cells[i] = p.cell(value)
		}
		w.AppendRow(cells)
	}
	return w
}

// arrange returns the rows as people read them best. Formats for programs have all rows in their original order.
func (p *Printer) arrange(t *Table) [][]any {
	rows := slices.Clone(t.Rows)
	if t.SortByName && p.Format != CSV {
		slices.SortStableFunc(rows, func(a, b []any) int {
			return text.CompareNames(fmt.Sprint(a[0]), fmt.Sprint(b[0]))
		})
	}
	if t.GroupEqualRows && p.MayGroup() {
		return groupEqualRows(rows)
	}
	return rows
}

func groupEqualRows(rows [][]any) (grouped [][]any) {
	others := map[int]int{} // This counts the rows that were merged into each one of grouped.
	for _, row := range rows {
		i := slices.IndexFunc(grouped, func(first []any) bool { return slices.Equal(first[1:], row[1:]) })
		if i < 0 {
			grouped = append(grouped, slices.Clone(row))
			continue
		}
		others[i]++
	}
	for i, count := range others {
		grouped[i][0] = fmt.Sprintf("%v and %d more", grouped[i][0], count)
	}
	return grouped
}

const red, green, yellow, reset = "\x1b[31m", "\x1b[32m", "\x1b[33m", "\x1b[0m"

var colors = map[string]string{
	string(api.HealthOK): green, string(api.LevelWarn): yellow,
	string(api.HealthDown): red, string(api.HealthStuck): red, string(api.LevelCrit): red,
}

// colored returns a peer's health or a finding's level, in color if the output supports that.
func (p *Printer) colored(word string) string {
	if colors[word] == "" || !p.OutTerminal || p.NoColor || p.Format != Plain && p.Format != Wide {
		return escape(word)
	}
	return colors[word] + word + reset
}
