package volumes

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func fingerprintLike(t *testing.T, f Fingerprint, dir string) Fingerprint {
	t.Helper()
	m, _, err := Pack(t.Context(), io.Discard, dir, f.Blank(), nil)
	require.NoError(t, err)
	return m.Fingerprint()
}

func TestACopyHasTheFingerprintThatItsSenderKnows(t *testing.T) {
	for seed := range uint64(4) {
		m, to := newMutator(t, seed), filepath.Join(t.TempDir(), "upper")
		require.NoError(t, os.Mkdir(m.root, 0o755))
		require.NoError(t, os.Mkdir(to, 0o755))
		var known Manifest
		for round := range 6 {
			for range 30 {
				m.change(t)
			}
			if round == 3 {
				known = describeThere(t, to)
			}
			known, _ = ship(t, m.root, to, known, nil)
			want := known.Fingerprint()
			require.Equal(t, want, fingerprintLike(t, want, to), "seed %d, round %d", seed, round)
		}
	}
}

func TestWhatAFingerprintTells(t *testing.T) {
	dir := t.TempDir()
	file, content := filepath.Join(dir, "table"), make([]byte, chunkSize+blockSize+10)
	content[0] = 1
	require.NoError(t, os.WriteFile(file, content[:1], 0o600))
	require.NoError(t, os.Truncate(file, int64(len(content))))
	want := fingerprintLike(t, Fingerprint{Key: key{7}}, dir)
	require.NoError(t, os.WriteFile(file, content, 0o600))
	require.Equal(t, want, fingerprintLike(t, want, dir), "zeros are as good as a hole")
	for _, at := range []int{0, blockSize, len(content) - 1} {
		content[at] ^= 2
		require.NoError(t, os.WriteFile(file, content, 0o600))
		require.NotEqual(t, want, fingerprintLike(t, want, dir), "a bit at %d", at)
		content[at] ^= 2
	}
	require.NoError(t, os.WriteFile(file, content, 0o600))
	require.NoError(t, os.Rename(file, file+"s"))
	require.NotEqual(t, want, fingerprintLike(t, want, dir), "a name")
}
