package volumes

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// After any number of interrupted attempts, one more Reapply gives the correct upper, except for the times of directories.
func TestReapplyGoesOnFromAnywhere(t *testing.T) {
	seeds := uint64(12)
	if testing.Short() {
		seeds = 5
	}
	for seed := range seeds {
		m := newMutator(t, seed)
		require.NoError(t, os.Mkdir(m.root, 0o755))
		to := filepath.Join(t.TempDir(), "upper")
		require.NoError(t, os.Mkdir(to, 0o755))
		var known Manifest
		for range 15 {
			for range m.IntN(30) {
				m.change(t)
			}
			var snapshot bytes.Buffer
			var err error
			known, _, err = Pack(t.Context(), &snapshot, m.root, known, nil)
			require.NoError(t, err)
			ends := frameEnds(t, snapshot.Bytes())
			for range m.IntN(4) {
				cut := ends[m.IntN(len(ends))] - m.IntN(2) // cut near frame ends: most bytes are content, where a cut matters little
				if err := Reapply(t.Context(), bytes.NewReader(snapshot.Bytes()[:cut]), to); cut < snapshot.Len() {
					require.Error(t, err)
				}
			}
			require.NoError(t, Reapply(t.Context(), bytes.NewReader(snapshot.Bytes()), to))
			require.Equal(t, withoutDirTimes(describe(t, m.root)), withoutDirTimes(describe(t, to)))
		}
	}
}

var dirTime = regexp.MustCompile(`^(mode 4\d{4} .*) time .*`)

func withoutDirTimes(tree map[string]string) map[string]string {
	for name, line := range tree {
		tree[name] = dirTime.ReplaceAllString(line, "$1")
	}
	return tree
}
