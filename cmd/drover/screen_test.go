package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// columns returns a fixed terminal width.
func columns(n int) func() int { return func() int { return n } }

// shows returns functions that each draw one kind of progress on a screen.
func shows() map[string]func(*testing.T, ui.Screen) {
	return map[string]func(*testing.T, ui.Screen){
		"migrate": func(t *testing.T, s ui.Screen) {
			p := &ui.Progress{Screen: s}
			_, err := aMove(t.Context(), "redis", "fra", api.MoveOptions{}, p)
			require.NoError(t, err)
			p.Event(api.Event{Step: "restore", State: api.StepStarted, Note: "from\nanother\x1b[2J\rhost, and much more than a narrow terminal can show in a line"})
			p.Clear()
		},
		"node-drain": func(t *testing.T, s ui.Screen) {
			_, err := aDrain(t.Context(), "ams", api.DrainOptions{}, &drainProgress{Screen: s, steps: map[string]string{}})
			require.Error(t, err)
		},
		"image-pull": func(_ *testing.T, s ui.Screen) {
			l := &pullProgress{Screen: s}
			for _, p := range []api.LayerProgress{
				{Layer: "sha256:00112233445566778899", BytesTotal: 4 << 20},
				{Layer: "sha256:44556677889900112233", BytesDone: 1 << 20},
				{Layer: "sha256:88990011223344556677", BytesDone: 1 << 20, BytesTotal: 4 << 20},
				{Layer: "sha256:00112233445566778899", BytesDone: 4 << 20, Here: true},
				{Layer: "sha256:44556677889900112233", BytesDone: 2 << 20, Here: true},
				{Layer: "sha256:88990011223344556677", BytesDone: 4 << 20, Here: true},
			} {
				l.progress(p)
			}
			l.Clear()
		},
	}
}

func TestProgressFitsTheTerminal(t *testing.T) {
	for name, show := range shows() {
		var plain strings.Builder
		show(t, ui.Screen{Out: &plain})
		for _, width := range []int{200, 80, 40, 20, 2, 1, 0} {
			t.Run(fmt.Sprint(name, width), func(t *testing.T) {
				var b strings.Builder
				show(t, ui.Screen{Out: &b, Width: columns(width)})
				var left []string
				for line := range strings.Lines(b.String()) {
					parts := strings.Split(line, "\r\x1b[K")
					for _, over := range parts[:len(parts)-1] {
						assert.Less(t, utf8.RuneCountInString(over), max(width, 1), "%q", over)
						assert.NotContains(t, over, "\x1b")
					}
					left = append(left, parts[len(parts)-1])
				}
				assert.Equal(t, plain.String(), strings.Join(left, ""), "what stays is what a pipe gets")
				if width == 40 || width == 20 {
					golden(t, fmt.Sprintf("%s.terminal%d", name, width), strings.NewReplacer("\r", "<CR>", "\x1b", "<ESC>").Replace(b.String()))
				}
			})
		}
	}
}

func TestPipesGetPlainLines(t *testing.T) {
	for name, show := range shows() {
		r, w := io.Pipe()
		go func() {
			show(t, ui.Screen{Out: w})
			w.Close()
		}()
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NotEmpty(t, got, name)
		for _, r := range string(got) {
			require.False(t, r != '\n' && unicode.IsControl(r), "%s: %q", name, got)
		}
	}
}

// Some printed names are chosen by pods, such as those of their message queues.
func TestNamesOfPodsDontReachTheTerminalRaw(t *testing.T) {
	const name = "queue\x1b[2J\u009b2J\rname"
	refusals := []api.Refusal{{Process: name, Reason: name, Cure: name}}
	var out strings.Builder
	require.NoError(t, ui.Table(&out, []string{"NAME"}, [][]string{{name}}))
	require.NoError(t, ui.Fields(&out, [2]string{"name", name}))
	require.NoError(t, ui.WritePreflight(&out, api.Preflight{Warnings: []string{name}, Refusals: refusals}))
	c := &cli{err: &out}
	c.report(&api.Error{What: name, Why: name, Cure: name, Violations: []api.Violation{{Field: name, Why: name}}, Refusals: refusals})
	require.Equal(t, 14, strings.Count(out.String(), "queue"), out.String())
	for _, r := range out.String() {
		require.True(t, r == '\n' || !unicode.IsControl(r), "%q", out.String())
	}
}
