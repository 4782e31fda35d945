package ui

import (
	"os"
	"strings"
	"testing"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestStatusLineFollowsAResize(t *testing.T) {
	var b strings.Builder
	width := 80
	s := Screen{Out: &b, Width: func() int { return width }}
	s.Overwrite("a line of some words")
	width = 10
	s.Overwrite("a line of some words")
	s.Clear()
	assert.Equal(t, "a line of some words\r\x1b[Ka line o…\r\x1b[K", b.String())
}

func TestTerminalWidth(t *testing.T) {
	t.Setenv("TERM", "xterm")
	controller, terminal, err := pty.Open()
	require.NoError(t, err)
	defer controller.Close()
	defer terminal.Close()
	width := TerminalWidth(terminal)
	require.NotNil(t, width)
	for _, columns := range []uint16{40, 20} {
		require.NoError(t, pty.Setsize(controller, &pty.Winsize{Rows: 24, Cols: columns}))
		assert.Equal(t, int(columns), width())
	}
	require.NoError(t, pty.Setsize(controller, &pty.Winsize{}))
	assert.Equal(t, defaultWidth, width(), "a serial line doesn't tell")

	t.Setenv("TERM", "dumb")
	assert.Nil(t, TerminalWidth(terminal))

	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	defer w.Close()
	assert.Nil(t, TerminalWidth(w))
}
