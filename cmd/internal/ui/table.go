package ui

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// Table writes aligned columns with headings. Empty cells are shown as "-".
func Table(w io.Writer, headings []string, rows [][]string) error {
	t := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	for _, row := range append([][]string{headings}, rows...) {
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
