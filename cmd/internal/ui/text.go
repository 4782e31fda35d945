package ui

import (
	"fmt"
	"strings"
	"time"
	"unicode"
)

// Age is how long ago t was, in its largest unit.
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

// Milliseconds is a time as steps of a move take them.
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

// Duration is a time as people say it.
func Duration(ms float64) string {
	if ms < 1000 {
		return Milliseconds(ms)
	}
	return fmt.Sprintf("%.1f s", ms/1000)
}

// Count is a number of things.
func Count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// Printable is a text whose control characters, with which a note from another host or a name that a pod chose could move the cursor, are spaces;
// Line ends are newline.
func Printable(text string, newline rune) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n':
			return newline
		case unicode.IsControl(r):
			return ' '
		}
		return r
	}, text)
}
