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

// BenchmarkOpenAfterAMove shows why generations are applied to one directory instead of becoming lower layers. A restore opens
// a database's table for writing, and overlayfs would then copy up the whole file while the pod is frozen.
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
