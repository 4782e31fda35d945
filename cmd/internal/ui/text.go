package ui

import (
	"fmt"
	"strings"
	"time"
	"unicode"
)

// Age formats the time since t in a single unit, or returns "" for the zero time.
func Age(now, t time.Time) string {
	if t.IsZero() {
		return ""
	}
	d := max(now.Sub(t), 0)
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	default:
		return fmt.Sprintf("%dd", int(d.Hours()/24))
	}
}

// Milliseconds formats the duration of a step: in milliseconds below 10 s, and in seconds from there.
func Milliseconds(ms float64) string {
	switch {
	case ms >= 10_000:
		return fmt.Sprintf("%.1f s", ms/1000)
	case ms >= 0.95 || ms == 0:
		return fmt.Sprintf("%.0f ms", ms)
	default:
		return fmt.Sprintf("%.1f ms", max(ms, 0.1))
	}
}

// Duration formats ms in milliseconds below 1 s, and in seconds from there.
func Duration(ms float64) string {
	if ms < 1000 {
		return Milliseconds(ms)
	}
	return fmt.Sprintf("%.1f s", ms/1000)
}

// Count formats a number with a singular or plural noun.
func Count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// Printable replaces line feeds with newline and all other control characters with spaces. Text from another host or from a pod
// could otherwise move the cursor.
func Printable(text string, newline rune) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n':
			return newline
		case unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp):
			return ' '
		}
		return r
	}, text)
}

// hanging is Printable for text that may have several lines. It indents all but the first, so that none passes for a line of
// drover's own.
func hanging(text, indent string) string {
	return strings.ReplaceAll(Printable(text, '\n'), "\n", "\n"+indent)
}
