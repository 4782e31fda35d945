package ui

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// defaultWidth is used for a terminal that does not report its width.
const defaultWidth = 80

// Screen prints permanent lines. On a terminal it also keeps a status line below them, which each update overwrites.
type Screen struct {
	Out   io.Writer
	Width func() int // terminal width in columns; nil if Out is not a terminal, which disables the status line
	live  bool       // a status line is on the screen
}

// Line prints a permanent line.
func (s *Screen) Line(format string, args ...any) {
	s.Clear()
	fmt.Fprintln(s.Out, hanging(strings.TrimRight(fmt.Sprintf(format, args...), " "), "      "))
}

// Overwrite replaces the status line. It truncates the text to one column less than the width: a wrapped line can't be erased
// completely, and some terminals wrap as soon as the last column is filled.
func (s *Screen) Overwrite(text string) {
	if s.Width == nil {
		return
	}
	s.Clear()
	if text = truncate(Printable(text, ' '), s.Width()-1); text == "" {
		return
	}
	fmt.Fprint(s.Out, text)
	s.live = true
}

// Clear erases the status line, with a carriage return and ECMA-48's "erase in line".
func (s *Screen) Clear() {
	if s.live {
		fmt.Fprint(Raw(s.Out), "\r\x1b[K")
		s.live = false
	}
}

// truncate shortens text to the given number of columns, ending with an ellipsis.
func truncate(text string, columns int) string {
	runes := []rune(text)
	switch {
	case len(runes) <= columns:
		return text
	case columns <= 0:
		return ""
	}
	return strings.TrimRight(string(runes[:columns-1]), " ") + "…"
}

// TerminalWidth returns a function that reads the current width of f. It returns nil if f is not a terminal, or can't erase
// lines.
func TerminalWidth(f *os.File) func() int {
	if !IsTerminal(f) || os.Getenv("TERM") == "dumb" {
		return nil
	}
	return func() int {
		size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
		if err != nil || size.Col == 0 {
			return defaultWidth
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
		for start := time.Now(); ; {
			select {
			case <-stop:
				return
			case now := <-tick.C:
				s.Overwrite(fmt.Sprintf("  %s  %.0f s", status(), now.Sub(start).Seconds()))
			}
		}
	}()
	err := call()
	close(stop)
	<-stopped
	return err
}
