package pod

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Another pod of the volume has replaced a directory and a file by links, after the walk had listed them.
func TestFSGroupStaysInItsVolume(t *testing.T) {
	volume, outside := t.TempDir(), t.TempDir()
	secret := filepath.Join(outside, "secret")
	require.NoError(t, os.WriteFile(secret, nil, 0o600))
	require.NoError(t, os.Symlink(outside, filepath.Join(volume, "dir")))
	require.NoError(t, os.Symlink(secret, filepath.Join(volume, "file")))
	root, err := os.OpenRoot(volume)
	require.NoError(t, err)
	defer root.Close()

	require.Error(t, chgrpFile(root, filepath.Join(volume, "dir", "secret"), os.Getgid()))
	require.NoError(t, chgrpFile(root, filepath.Join(volume, "file"), os.Getgid()))
	info, err := os.Stat(secret)
	require.NoError(t, err)
	require.EqualValues(t, 0o600, info.Mode())
}

func TestAReaderKeepsTheGroupOfAVolumeInUse(t *testing.T) {
	m := parse(t, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {securityContext: {fsGroup: %d},
  volumes: [{name: v, persistentVolumeClaim: {claimName: db}}],
  containers: [{name: main, image: a, volumeMounts: [{name: v, mountPath: /v, readOnly: true}]}]}}`, os.Getgid()))
	for _, inUse := range [][]string{nil, {"db"}} {
		dir := t.TempDir()
		require.NoError(t, new(Runtime).applyFSGroup(Spec{Manifest: m, Volumes: map[string]string{"v": dir}, InUse: inUse}))
		info, err := os.Stat(dir)
		require.NoError(t, err)
		require.Equal(t, inUse == nil, info.Mode()&os.ModeSetgid != 0)
	}
}
