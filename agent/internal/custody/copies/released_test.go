package copies

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
)

// Each step runs twice, as after a crash.
func TestFormatOfCopy(t *testing.T) {
	c := state.Copy{Name: "left-1-data", Kind: state.CopyLeft, Volume: "data", Becomes: "old"}
	fixture.Format(t, "copy", func(dir string) error {
		s := &Store{Node: &node.Node{StateDir: dir}}
		from := s.Node.VolumeDir("data")
		return errors.Join(os.MkdirAll(from, 0o700), os.WriteFile(filepath.Join(from, "log"), []byte("paid"), 0o600), s.create(c, func(draft string) error {
			return errors.Join(s.takeVolume(t.Context(), c, draft), s.takeVolume(t.Context(), c, draft))
		}))
	}, func(t *testing.T, dir string) {
		s := &Store{Node: &node.Node{StateDir: dir}}
		for range 2 {
			require.NoError(t, s.install(t.Context(), c))
			require.Equal(t, "paid", string(fixture.Read(t, s.Node.VolumeDir("old"), "log")))
		}
		require.ErrorContains(t, s.install(t.Context(), state.Copy{Name: "lost", Becomes: "empty"}), "missing")
	})
}
