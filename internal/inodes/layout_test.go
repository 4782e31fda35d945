package inodes

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLayoutsFromOtherHostsAreChecked(t *testing.T) {
	for _, l := range []Layout{{}, {Inodes: minInodes + 1}, {Inodes: 2 * maxInodes}, {Inodes: minInodes, Root: 2}, {Inodes: minInodes, Root: minInodes + 1}} {
		require.ErrorContains(t, Ensure(t.Context(), t.TempDir(), l, nil), "no image can have", l)
	}
	here, err := LayoutOf(t.TempDir())
	require.NoError(t, err)
	require.NoError(t, here.check())
}

func TestAHostWithoutMkfsSaysSo(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	require.ErrorContains(t, Usable(), "install e2fsprogs")
}

// Hosts of different versions must agree on it.
func TestTheDeviceNumberDependsOnlyOnTheVolume(t *testing.T) {
	require.EqualValues(t, 478125, minorOf("/var/lib/drover/named/db/data", 0))
	require.EqualValues(t, 478125, minorOf("/srv/state/named/db/data", 0))
}
