//go:build root

package image

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/test/workload"
	"github.com/drover-mesh/drover/volumes"
)

// program prints the commits per second in each of two directories: the median of batches that alternate between them.
const program = `
import sqlite3, statistics, sys, time
times = {}
for place in "/plain", "/image":
    db = sqlite3.connect(f"{place}/data/{time.time()}.db", isolation_level=None)
    db.executescript(f"pragma journal_mode = {sys.argv[1]}; pragma synchronous = {sys.argv[2]}; create table t (v)")
    times[db] = []
for _ in range(41):
    for db, batches in times.items():
        start = time.monotonic()
        for _ in range(25):
            db.execute("insert into t values (randomblob(200))")
        batches.append(time.monotonic() - start)
print(*(25 / statistics.median(batches) for batches in times.values()))
`

// BenchmarkSQLite measures the disk that holds $TMPDIR.
func BenchmarkSQLite(b *testing.B) {
	python, err := workload.Image(b.Context(), func(line string) { b.Log(line) }, "python3")
	require.NoError(b, err)
	root := b.TempDir()
	require.NoError(b, exec.CommandContext(b.Context(), "tar", "-xf", python, "-C", root).Run())
	plain, image := filepath.Join(root, "plain/data"), filepath.Join(root, "image/data")
	require.NoError(b, os.MkdirAll(plain, 0o700))
	require.NoError(b, os.MkdirAll(image, 0o700))
	layout, err := inodes.LayoutOf(image)
	require.NoError(b, err)
	require.NoError(b, inodes.Ensure(b.Context(), image, layout, volumes.Copy))
	defer inodes.Unmount(image)
	require.NoError(b, volumes.SyncFS(root))
	for _, mode := range [][2]string{{"delete", "full"}, {"wal", "full"}, {"wal", "normal"}} {
		b.Run(fmt.Sprintf("journal=%s/synchronous=%s", mode[0], mode[1]), func(b *testing.B) {
			for b.Loop() {
				cmd := exec.CommandContext(b.Context(), "/usr/bin/python3", "-c", program, mode[0], mode[1])
				cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Chroot: root}
				out, err := cmd.CombinedOutput()
				require.NoError(b, err, string(out))
				for i, unit := range []string{"plain-commits/s", "image-commits/s"} {
					rate, err := strconv.ParseFloat(strings.Fields(string(out))[i], 64)
					require.NoError(b, err)
					b.ReportMetric(rate, unit)
				}
			}
		})
	}
}
