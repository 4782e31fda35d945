//go:build root

package volumes

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/fixture"
)

// A standby's update that an older agent has begun is repeated by a newer one. The swap of two names must happen only once.
func TestFormatOfAppliedSnapshot(t *testing.T) {
	fixture.Format(t, "applied-snapshot", func(dir string) error {
		from, upper := t.TempDir(), filepath.Join(dir, "upper")
		a, b := filepath.Join(from, "a"), filepath.Join(from, "b")
		require.NoError(t, errors.Join(os.Mkdir(upper, 0o755), os.WriteFile(a, []byte("first"), 0o644), os.WriteFile(b, []byte("second"), 0o644)))
		var full, swap bytes.Buffer
		known, _, err := Pack(t.Context(), &full, from, Manifest{}, nil)
		require.NoError(t, errors.Join(err, Reapply(t.Context(), &full, upper), unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE)))
		_, _, err = Pack(t.Context(), &swap, from, known, nil)
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "swap"), swap.Bytes(), 0o600), Reapply(t.Context(), &swap, upper))
	}, func(t *testing.T, dir string) {
		upper := filepath.Join(dir, "upper")
		round := fixture.Read(t, roundFile(upper))
		require.FileExists(t, onceFile(upper))
		require.NoError(t, Reapply(t.Context(), bytes.NewReader(fixture.Read(t, dir, "swap")), upper))
		require.Equal(t, "second", string(fixture.Read(t, upper, "a")))
		require.Equal(t, "first", string(fixture.Read(t, upper, "b")))
		require.Equal(t, round, fixture.Read(t, roundFile(upper)))
	})
}
