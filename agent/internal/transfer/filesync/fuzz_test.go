package filesync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport/wire"
	"github.com/drover-mesh/drover/volumes"
)

// A generation reaches only the pod's own directories and logs. Package volumes fuzzes the snapshots.
func FuzzSections(f *testing.F) {
	for _, s := range []section{{Name: "main"}, {Name: "main", Offset: -1}, {Name: "../other"}} {
		var b bytes.Buffer
		require.NoError(f, errors.Join(
			wire.WriteMessage(&b, frame.Tree, section{Name: "data", Inodes: &inodes.Layout{}}),
			wire.WriteMessage(&b, frame.Log, s), wire.WriteFrame(&b, frame.End, nil), wire.WriteFrame(&b, frame.End, nil),
		))
		f.Add(b.Bytes())
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		own := func(dir string) error {
			require.Equal(t, "volume", dir)
			return nil
		}
		d := Destination{
			Dirs: map[string]string{"data": "volume"},
			LogFile: func(container string) string {
				require.Equal(t, "main", container)
				return filepath.Join(t.TempDir(), "log")
			},
			ApplyTree: func(_ context.Context, _ io.Reader, dir string) error { return own(dir) },
			Number:    func(_ context.Context, dir string, _ inodes.Layout) error { return own(dir) },
		}
		_ = d.sections(t.Context(), state.Pod{Containers: []state.Container{{Name: "main"}}}, bytes.NewReader(data))
	})
}

// descriptionOf describes n empty directories.
func descriptionOf(t testing.TB, n int) *bytes.Buffer {
	t.Helper()
	m, err := volumes.Describe(t.Context(), t.TempDir())
	require.NoError(t, err)
	dirs := map[string]volumes.Manifest{}
	for i := range n {
		dirs[fmt.Sprint("dir", i)] = m
	}
	var b bytes.Buffer
	require.NoError(t, WriteDescription(&b, dirs))
	return &b
}

func TestDescriptionOfTooManyDirectories(t *testing.T) {
	p := Packer{Last: map[string]volumes.Manifest{}}
	require.ErrorContains(t, p.Known(descriptionOf(t, maxDirs+1)), "more than 4096 directories")
}

// A description that is accepted can be written and read again.
func FuzzDescription(f *testing.F) {
	f.Add(descriptionOf(f, 2).Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		p, again := Packer{Last: map[string]volumes.Manifest{}}, Packer{Last: map[string]volumes.Manifest{}}
		if p.Known(bytes.NewReader(data)) != nil {
			return
		}
		var b bytes.Buffer
		require.NoError(t, WriteDescription(&b, p.Last))
		require.NoError(t, again.Known(&b))
		require.Len(t, again.Last, len(p.Last))
	})
}
