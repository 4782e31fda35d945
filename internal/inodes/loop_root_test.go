//go:build root

package inodes

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnImageIsAttachedWhileItsDeviceIsSwept(t *testing.T) {
	dir := t.TempDir()
	image, err := os.Create(filepath.Join(dir, "image"))
	require.NoError(t, err)
	defer image.Close()
	require.NoError(t, image.Truncate(1<<20))
	defer Sweep()
	for range 30 {
		var sweeping sync.WaitGroup
		sweeping.Go(Sweep) // removes the device of the round before
		loop, err := attach(image, filepath.Join(dir, "upper"))
		sweeping.Wait()
		require.NoError(t, err)
		require.NoError(t, loop.Close())
	}
}
