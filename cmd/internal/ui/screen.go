package ui

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// usualWidth is that of a terminal that doesn't tell.
const usualWidth = 80

// Screen shows lines that stay and, on a terminal, one below them that is written over.
type Screen struct {
	Out   io.Writer
	Width func() int // of the terminal, in columns; nil if out is none: then nothing is written over
	live  bool       // the last line is to be written over
}

// Line writes a line that stays. A terminal wraps it as it does any text.
func (s *Screen) Line(format string, args ...any) {
	s.Clear()
	fmt.Fprintln(s.Out, Printable(strings.TrimRight(fmt.Sprintf(format, args...), " "), '\n'))
}

// Overwrite shows a line in place of the one that was shown before, if out is a terminal. It is cut to fit: of a line that
// wraps only the last part could be written over, and one that fills the last column wraps on some terminals.
func (s *Screen) Overwrite(text string) {
	if s.Width == nil {
		return
	}
	s.Clear()
	if text = cut(Printable(text, ' '), s.Width()-1); text == "" {
		return
	}
	fmt.Fprint(s.Out, text)
	s.live = true
}

// Clear removes the line that is written over: carriage return and ECMA-48's erase in line.
func (s *Screen) Clear() {
	if s.live {
		fmt.Fprint(s.Out, "\r\x1b[K")
		s.live = false
	}
}

// cut is a text of that many columns at most, with an ellipsis if it was longer.
func cut(text string, columns int) string {
	runes := []rune(text)
	switch {
	case len(runes) <= columns:
		return text
	case columns <= 0:
		return ""
	}
	return strings.TrimRight(string(runes[:columns-1]), " ") + "…"
}

// TerminalWidth asks for the width of the terminal that f is, each time anew as it can change; nil if f is none, or one that
// can't erase.
func TerminalWidth(f *os.File) func() int {
	if !IsTerminal(f) || os.Getenv("TERM") == "dumb" {
		return nil
	}
	return func() int {
		size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
		if err != nil || size.Col == 0 {
			return usualWidth
		}
		return int(size.Col)
	}
}

// IsTerminal reports whether f is a terminal.
func IsTerminal(f *os.File) bool {
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// refreshEvery is how often Wait updates its line.
const refreshEvery = 500 * time.Millisecond

// Wait runs call. Meanwhile it shows the status and the elapsed time, if the output is a terminal.
func (s *Screen) Wait(status func() string, call func() error) error {
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		defer s.Clear()
		tick := time.NewTicker(refreshEvery)
		defer tick.Stop()
		for begun := time.Now(); ; {
			select {
			case <-stop:
				return
			case now := <-tick.C:
				s.Overwrite(fmt.Sprintf("  %s  %.0f s", status(), now.Sub(begun).Seconds()))
			}
		}
	}()
	err := call()
	close(stop)
	<-stopped
	return err
}
