package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
)

func TestChildrenAreNotOwedWhatIsWiped(t *testing.T) {
	o := sparse(t)
	require.NoError(t, o.WipeOnFork([]pager.Run{run(web, 0x2000, 8), run(db, 0x1000, 1)}))
	parent := o.View(web)
	require.NoError(t, parent.Move(0x3000, 0x9000, 1, 1))
	child, err := parent.Fork()
	require.NoError(t, err)
	grandchild, err := child.Fork()
	require.NoError(t, err)
	for _, v := range []*View{child, grandchild} {
		_, inherited := v.Lookup(0x1000)
		require.True(t, inherited)
		_, inherited = v.Lookup(0x9000)
		require.False(t, inherited, "wherever it has moved")
		require.Equal(t, 1, v.Left())
	}
	_, owed := parent.Lookup(0x9000)
	require.True(t, owed)
}
