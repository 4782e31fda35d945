//go:build hosts

package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/workload"
)

// table is a pod that overwrites blocks of one file of tableSize bytes, all the time. The file is just large enough for its
// blocks to be tracked. The writes stay well below what a slow emulation copies, which can be 35 blocks a second.
const (
	tableSize = 33 << 20
	table     = `apiVersion: v1
kind: Pod
metadata: {name: table}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: table
      image: memtouch
      command: [/memtouch, -memory, "%d", -files, "1", -in, /data, -rate, "10"]
      volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, emptyDir: {}}]
`
)

// packTable adds that pod to the cargo, and the tests of what depends on how a kernel was built.
func packTable(ctx context.Context, dir string) error {
	_, err := workload.ProgramImage(ctx, dir, "memtouch")
	return errors.Join(
		err, os.WriteFile(filepath.Join(dir, "table.yaml"), fmt.Appendf(nil, table, tableSize), 0o600),
		run(ctx, "go", "test", "-c", "-tags", "root,hosts", "-o", dir, "../../agent/bpf/..."),
	)
}

func (w *world) askKernel(t *testing.T) {
	must(t, w.h1, "/root/vmflags.test && TMPDIR=/var/tmp /root/writes.test")
}

// moveTable moves a large file that is written, of which little is read while its pod stands still.
func (w *world) moveTable(t *testing.T) {
	must(t, w.h1, "cd /root && drover image load memtouch memtouch.tar && drover pod run --node h1 -f table.yaml")
	address := ask[api.Pod](t, w.h1, "drover pod get table").Address
	verify := "exec 3<>/dev/tcp/" + address + "/7001 && echo verify >&3 && head -n 1 <&3"
	eventually(t, "the file is filled", func() error {
		_, err := w.h1.shell.run(t.Context(), verify)
		return err
	})
	must(t, w.h1, "drover migrate table --to h2 --downtime-budget 10s")
	require.Equal(t, fmt.Sprint(tableSize/4096, " 0"), must(t, w.h2, verify), "blocks, and wrong ones")
	// The volume is packed more than once after the freeze has begun.
	const sum = `awk -F read_bytes= '/step=freeze/ { frozen = 1 } frozen { n += $2 } END { print n }'`
	read, err := strconv.Atoi(must(t, w.h1, "journalctl --unit drover-agent | "+sum))
	require.NoError(t, err)
	say("%d KiB of %d MiB were read while it stood still", read>>10, tableSize>>20)
	require.Positive(t, read)
	require.Less(t, read, tableSize/4)
	must(t, w.h2, "drover pod rm table")
}
