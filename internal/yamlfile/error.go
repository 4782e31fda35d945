package yamlfile

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Error is one mistake in a file.
type Error struct {
	File         string
	Line, Column int    // 1-based; 0 if unknown
	Path         string // empty if the mistake is not in one field
	Why          string
}

// Error returns FILE:LINE: PATH: WHY.
func (e *Error) Error() string {
	where := printable(e.File)
	if e.Line > 0 {
		where += ":" + strconv.Itoa(e.Line)
	}
	if e.Path != "" {
		where += ": " + printable(shorten(e.Path))
	}
	return where + ": " + printable(e.Why)
}

const (
	maxErrors = 20
	maxQuoted = 120
)

// Join returns one error that lists the first mistakes of a file in line order, or nil if there are none.
func Join(mistakes []*Error) error {
	var errs []error
	for i, e := range slices.SortedStableFunc(slices.Values(mistakes), func(a, b *Error) int { return a.Line - b.Line }) {
		if i == maxErrors {
			errs = append(errs, &Error{File: e.File, Why: "further mistakes are not shown"})
			break
		}
		errs = append(errs, e)
	}
	return errors.Join(errs...)
}

// Quote quotes a user's text for a message, and shortens it if it is long.
func Quote(s string) string { return strconv.Quote(shorten(s)) }

func shorten(s string) string {
	if len(s) > maxQuoted {
		return strings.ToValidUTF8(s[:maxQuoted], "") + "..."
	}
	return s
}

func printable(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}

// Suggest advises on a word that is not one of the valid ones. It names the word that was probably meant, or else all.
func Suggest(word string, valid []string) string {
	if len(valid) == 0 {
		return "remove it"
	}
	if meant := Nearest(word, valid); meant != "" {
		return fmt.Sprintf("did you mean %q?", meant)
	}
	return "use one of " + strings.Join(valid, ", ")
}

// Nearest returns the candidate that s was probably meant to be, or "".
func Nearest(s string, candidates []string) string {
	best, distance := "", 3 // two typing errors
	for _, c := range candidates {
		if d := editDistance(strings.ToLower(shorten(s)), strings.ToLower(c)); d < distance && 2*d <= len(c) {
			best, distance = c, d
		}
	}
	return best
}

// editDistance counts the letters to insert, delete or change (Levenshtein's distance).
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, diagonal+1)
		}
	}
	return row[len(b)]
}
