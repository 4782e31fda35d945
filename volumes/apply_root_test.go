//go:build root

package volumes

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestASnapshotBringsNoMoreThanItsDiskHolds(t *testing.T) {
	needRoot(t)
	file := entryFrame(entry{path: "f", mode: unix.S_IFREG | 0o600, size: chunkSize})
	for name, c := range map[string]struct {
		frame func(*frameWriter) error
		times int
	}{
		"content": {rawFrame(frameChunk, string(make([]byte, 8+chunkSize))), 5},
		"nothing": {rawFrame(frameHole, string(make([]byte, 16))), 100_000},
	} {
		t.Run(name, func(t *testing.T) {
			frames := append([]func(*frameWriter) error{file}, slices.Repeat([]func(*frameWriter) error{c.frame}, c.times)...)
			wire := snapshotOf(t, nil, frames...)
			require.ErrorIs(t, Apply(t.Context(), bytes.NewReader(wire), smallDisk(t, "size=1m")), ErrFull)
			require.NoError(t, Apply(t.Context(), bytes.NewReader(wire), smallDisk(t, "size=2m")))
			require.NoError(t, Apply(t.Context(), bytes.NewReader(wire), smallDisk(t, "size=0")), "it has no bound")
		})
	}
}
