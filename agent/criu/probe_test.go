package criu

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPatchesAreReadFromTheVersion(t *testing.T) {
	f := Features{patches: parsePatches("Version: 4.2.1\nGitID: drover+quiet+thread-timers\n")}
	require.True(t, f.HasPatch("quiet"))
	require.True(t, f.HasPatch("thread-timers"))
	require.False(t, f.HasPatch("thread"))
	require.False(t, Features{patches: parsePatches("Version: 4.2.1\nGitID: v4.2.1-7-gquiet\n")}.HasPatch("quiet"))
}
