package ui

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// Table writes aligned columns, with headings unless those are nil. Empty cells are shown as "-".
func Table(w io.Writer, headings []string, rows [][]string) error {
	t := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	if headings != nil {
		rows = append([][]string{headings}, rows...)
	}
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			if cell == "" {
				cell = "-"
			}
			cells[i] = Printable(cell, ' ')
		}
		fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
	return t.Flush()
}

// A GrowingTable prints rows as they come. Its columns grow as needed, because later rows are not known yet.
type GrowingTable struct {
	Widths []int // the least, for the first columns
}

// Write prints more rows.
func (t *GrowingTable) Write(w io.Writer, rows [][]string) error {
	for _, row := range rows {
		t.Widths = append(t.Widths, make([]int, max(0, len(row)-len(t.Widths)))...)
		for i, cell := range row {
			t.Widths[i] = max(t.Widths[i], len(cell))
		}
	}
	for _, row := range rows {
		var line strings.Builder
		for i, cell := range row {
			fmt.Fprintf(&line, "%-*s   ", t.Widths[i], Printable(cmp.Or(cell, "-"), ' '))
		}
		if _, err := fmt.Fprintln(w, strings.TrimRight(line.String(), " ")); err != nil {
			return err
		}
	}
	return nil
}

// Fields writes aligned "name: value" pairs, and skips those with an empty value.
func Fields(w io.Writer, pairs ...[2]string) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, p := range pairs {
		if p[1] != "" {
			fmt.Fprintf(t, "%s:\t%s\n", Printable(p[0], ' '), hanging(strings.TrimRight(p[1], "\n"), "\t"))
		}
	}
	return t.Flush()
}

// IndentedTable writes a table indented by two spaces, for use below a title.
func IndentedTable(w io.Writer, headings []string, rows [][]string) error {
	var b strings.Builder
	if err := Table(&b, headings, rows); err != nil {
		return err
	}
	for line := range strings.Lines(b.String()) {
		if _, err := io.WriteString(w, "  "+strings.TrimRight(line, " \n")+"\n"); err != nil {
			return err
		}
	}
	return nil
}
