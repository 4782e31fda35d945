package volumes

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCopyIsTheSameTree(t *testing.T) {
	from, _ := sampleSnapshot(t)
	to := filepath.Join(t.TempDir(), "upper")
	require.NoError(t, os.Mkdir(to, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(to, "left over"), nil, 0o600))
	require.NoError(t, Copy(t.Context(), from, to))
	requireSameTree(t, from, to)
	require.Error(t, Copy(t.Context(), filepath.Join(from, "none"), to))
}

func TestCopiesOfRandomTreesAreEqual(t *testing.T) {
	m, to := newMutator(t, 1), t.TempDir()
	require.NoError(t, os.Mkdir(m.root, 0o755))
	for range 5 {
		for range 80 {
			m.change(t)
		}
		require.NoError(t, Copy(t.Context(), m.root, to))
		requireSameTree(t, m.root, to)
	}
}

func TestACopyKeepsHoles(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	shell(t, from, "truncate -s 4M sparse; echo in the middle >>sparse; truncate -s 8M sparse")
	require.NoError(t, Copy(t.Context(), from, to))
	requireSameTree(t, from, to)
	copied, err := Scan(t.Context(), to)
	require.NoError(t, err)
	require.Less(t, copied.Bytes(), int64(1<<20))
}
