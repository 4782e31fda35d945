package detached

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPackagedCRIUIsPreferredOnceInstalled(t *testing.T) {
	dir := t.TempDir()
	require.Equal(t, "criu", criuIn(dir))
	require.Equal(t, []string{"PATH=/usr/sbin"}, preferCRIU([]string{"PATH=/usr/sbin"}, dir))

	packaged := filepath.Join(dir, "criu")
	require.NoError(t, os.WriteFile(packaged, nil, 0o700))
	require.Equal(t, packaged, criuIn(dir))
	require.Equal(t, []string{"A=b", "PATH=" + dir + ":/usr/sbin"}, preferCRIU([]string{"A=b", "PATH=/usr/sbin"}, dir))
	require.Equal(t, []string{"PATH=" + dir}, preferCRIU([]string{"PATH="}, dir), "an empty element would mean the working directory")
	require.Equal(t, []string{"PATH=" + dir}, preferCRIU(nil, dir))
}
