//go:build root

package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// BenchmarkOpenAfterAMove is why generations are applied to one directory, and don't become lower layers: a restore opens a database's table
// for writing, and overlayfs then copies all of it up, while the pod stands still.
func BenchmarkOpenAfterAMove(b *testing.B) {
	needRoot(b)
	const size = 1 << 30
	for _, layer := range []string{"upper", "lower"} {
		b.Run("1 GiB in the "+layer+" layer", func(b *testing.B) {
			var took time.Duration
			for b.Loop() {
				dir := b.TempDir()
				at := func(name string) string { return filepath.Join(dir, name) }
				for _, name := range []string{"lower", "upper", "work", "root"} {
					require.NoError(b, os.Mkdir(at(name), 0o755))
				}
				require.NoError(b, os.WriteFile(at(layer+"/table"), unique(size), 0o644))
				require.NoError(b, SyncFS(dir))
				options := fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", at("lower"), at("upper"), at("work"))
				require.NoError(b, unix.Mount("overlay", at("root"), "overlay", 0, options))
				begun := time.Now()
				f, err := os.OpenFile(at("root/table"), os.O_RDWR, 0)
				took += time.Since(begun)
				require.NoError(b, err)
				require.NoError(b, f.Close())
				require.NoError(b, unix.Unmount(at("root"), 0))
				require.NoError(b, os.RemoveAll(dir))
			}
			b.ReportMetric(float64(took.Nanoseconds())/float64(b.N), "ns/op")
		})
	}
}
