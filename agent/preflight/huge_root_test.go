//go:build root

package preflight

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/isolation"
)

// Two processes have the same mappings, as after a fork.
func TestHugePagesAreCountedAsTheyAreRestored(t *testing.T) {
	const huge = isolation.HugePage
	isolation.HugePages(t, 3+2+1)
	for flags, pages := range map[int]int{unix.MAP_SHARED: 3, unix.MAP_PRIVATE: 2} {
		memory, err := unix.Mmap(-1, 0, pages*huge, unix.PROT_READ|unix.PROT_WRITE, flags|unix.MAP_ANONYMOUS|unix.MAP_HUGETLB)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, unix.Munmap(memory)) })
		memory[0] = 1
	}
	id, err := unix.SysvShmGet(unix.IPC_PRIVATE, huge, unix.IPC_CREAT|0o4000|0o600) // SHM_HUGETLB
	require.NoError(t, err)
	segment, err := unix.SysvShmAttach(id, 0, 0)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, unix.SysvShmDetach(segment)) })
	_, err = unix.SysvShmCtl(id, unix.IPC_RMID, nil)
	require.NoError(t, err)

	shmem, err := shmemDevice()
	require.NoError(t, err)
	sc := &scanner{shmem: shmem, objects: map[object][]*process{}, report: Report{HugePool: map[int64]int64{}}}
	c := &container{checked: map[mapped]bool{}}
	for range 2 {
		require.NoError(t, sc.checkMappings(&process{pid: os.Getpid(), container: c}))
	}
	require.Equal(t, map[int64]int64{huge: (3 + 2*2 + 1) * huge}, sc.report.HugePool)
	require.EqualValues(t, (1+2*2)*huge, sc.report.Huge)
	require.EqualValues(t, huge, sc.report.SharedHuge)
}
