package simulate

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Limits on a matrix.
const (
	maxFileBytes = 16 << 20
	maxSites     = 1000
	maxRTT       = 10_000
)

// A Matrix holds the round-trip times between sites in milliseconds. It is symmetric, and its diagonal is 0.
type Matrix [][]float64

// ReadMatrix reads CSV with the sites' names in its first row and column, in any order. It takes the mean of a pair's two directions,
// or the only one given. It ignores the diagonal, and lines of one cell such as a title.
func ReadMatrix(r io.Reader) (Matrix, error) {
	rows, err := readRows(r)
	if err != nil {
		return nil, err
	}
	if len(rows) < 3 || len(rows) > maxSites+1 {
		return nil, fmt.Errorf("want a row of names, and then a row of round trips in ms for each of 2 to %d sites", maxSites)
	}
	names := rows[0][1:]
	if len(names) != len(rows)-1 {
		return nil, fmt.Errorf("the first row names %d sites, but %d rows follow: want a square matrix", len(names), len(rows)-1)
	}
	cells := make([][]string, len(names))
	for _, row := range rows[1:] {
		switch i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, row[0]) }); {
		case i < 0:
			return nil, fmt.Errorf("row %.40q has no column: want the same names in the first row and the first column", row[0])
		case cells[i] != nil:
			return nil, fmt.Errorf("two rows are named %.40q: want one for each site", row[0])
		case len(row) != len(rows):
			return nil, fmt.Errorf("row %.40q has %d values: want %d", row[0], len(row)-1, len(names))
		default:
			cells[i] = row[1:]
		}
	}
	if all := strings.Join(slices.Concat(cells...), ""); strings.Contains(all, ",") && strings.Contains(all, ".") {
		return nil, errors.New("its numbers have both commas and points: use one decimal mark, and no thousands separator")
	}
	m := make(Matrix, len(names))
	for i := range m {
		m[i] = make([]float64, len(names))
		for j := range i {
			if m[i][j], err = meanRTT(cells[i][j], cells[j][i]); err != nil {
				return nil, fmt.Errorf("between %.40q and %.40q: %w", names[j], names[i], err)
			}
			m[j][i] = m[i][j]
		}
	}
	return m, nil
}

// readRows returns the rows with trimmed cells, without empty columns at the end.
func readRows(r io.Reader) (rows [][]string, err error) {
	data, err := io.ReadAll(io.LimitReader(transform.NewReader(r, unicode.BOMOverride(transform.Nop)), maxFileBytes+1))
	if err != nil {
		return nil, fmt.Errorf("reading it: %w", err)
	}
	if len(data) > maxFileBytes {
		return nil, fmt.Errorf("it is larger than the limit of %d MiB", maxFileBytes>>20)
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data))
	reader := csv.NewReader(strings.NewReader(text))
	reader.FieldsPerRecord = -1
	reader.Comma = slices.MaxFunc([]rune(";\t,"), func(a, b rune) int { return strings.Count(text, string(a)) - strings.Count(text, string(b)) })
	width := 0
	for len(rows) <= maxSites+1 {
		row, err := reader.Read()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, fmt.Errorf("it is not CSV: %w", err)
		}
		filled := 0
		for i := range row {
			if row[i] = strings.TrimSpace(row[i]); row[i] != "" {
				filled = i + 1
			}
		}
		if filled > 1 || filled == 1 && len(rows) > 0 && slices.Contains(rows[0][1:], row[0]) { // the tip of a triangular matrix
			rows, width = append(rows, row), max(width, filled)
		}
	}
	for i, row := range rows {
		rows[i] = row[:min(len(row), width)]
	}
	return rows, nil
}

func meanRTT(cells ...string) (float64, error) {
	var sum, n float64
	for _, cell := range cells {
		if cell == "" {
			continue
		}
		number := strings.TrimSpace(strings.TrimSuffix(cell, "ms"))
		if whole, fraction, ok := strings.Cut(number, ","); ok && len(fraction) != 3 { // 1,234 is ambiguous
			number = whole + "." + fraction
		}
		rtt, err := strconv.ParseFloat(number, 64)
		if inRange := rtt >= 0 && rtt <= maxRTT; err != nil || !inRange {
			return 0, fmt.Errorf("%.40q is not a round trip: want milliseconds from 0 to %d, such as 12.5", cell, maxRTT)
		}
		sum, n = sum+rtt, n+1
	}
	if n == 0 {
		return 0, errors.New("both cells are empty: want a round trip in at least one direction")
	}
	return sum / n, nil
}
