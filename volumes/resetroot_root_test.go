//go:build root

package volumes

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestAResetRootHasOnlyItsLayers(t *testing.T) {
	needRoot(t)
	s := newStore(t)
	lowers := loadSample(t, s)
	want := mounted(t, s, "untouched", lowers)
	for _, interrupted := range []bool{false, true} {
		root := mounted(t, s, "pod", lowers)
		run(t, root.Path, "rm -r etc; mkdir run; echo 1 >run/pid; chmod 700 .")
		require.NoError(t, unix.Setxattr(root.Path, "user.left", []byte("1"), 0))
		before, err := os.Stat(root.Upper)
		require.NoError(t, err)

		open, err := os.Open(root.Path)
		require.NoError(t, err)
		require.ErrorIs(t, s.ResetRoot("pod"), ErrInUse)
		require.NoError(t, open.Close())
		require.Equal(t, "1", read(t, root.Path, "run/pid"))

		if interrupted {
			require.NoError(t, s.Unmount("pod"))
			require.NoError(t, os.Rename(root.Upper, root.Upper+draftUpper))
		}
		require.NoError(t, s.ResetRoot("pod"))
		requireSameTree(t, want.Path, mounted(t, s, "pod", lowers).Path)
		after, err := os.Stat(root.Upper)
		require.NoError(t, err)
		require.True(t, os.SameFile(before, after))
	}
}
