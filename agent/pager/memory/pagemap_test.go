package memory

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/pager"
)

// TestEachPageIsSeenOnce uses more runs of pages than the kernel collects at a time. They are mapped after the walker is
// created, so one may reuse the frame that the walker probed to find the zero page.
func TestEachPageIsSeenOnce(t *testing.T) {
	t.Run("by PAGEMAP_SCAN", func(t *testing.T) {
		w, err := newWalker()
		require.NoError(t, err)
		seenOnce(t, w)
	})
	t.Run("by entries", func(t *testing.T) {
		w, err := openEntryWalker()
		require.NoError(t, err)
		seenOnce(t, w)
	})
}

func seenOnce(t *testing.T, w walker) {
	t.Helper()
	const pages = 6000
	memory, err := unix.Mmap(-1, 0, pages*pager.PageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	require.NoError(t, err)
	defer func() { require.NoError(t, unix.Munmap(memory)) }()
	require.NoError(t, unix.Madvise(memory, unix.MADV_NOHUGEPAGE))
	start := uint64(uintptr(unsafe.Pointer(unsafe.SliceData(memory))))
	var want []span
	for page := uint64(0); page < pages; page += 2 {
		memory[page*pager.PageSize] = 1
		at := start + page*pager.PageSize
		want = append(want, span{at, at + pager.PageSize})
	}
	self, err := unix.Open("/proc/self/pagemap", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	require.NoError(t, err)
	defer unix.Close(self)
	var got []span
	_, err = w.walk(self, mapping{span: span{start, start + pages*pager.PageSize}}, 0, func(s span, _ uint64) { got = append(got, s) })
	require.NoError(t, err)
	require.Len(t, got, len(want))
	require.True(t, slices.Equal(want, got), "in order, and none twice")
}

// TestEntriesLikeThoseOfFiles covers the huge zero page, which has the file bit in anonymous memory and which CRIU restores
// lazily.
func TestEntriesLikeThoseOfFiles(t *testing.T) {
	w := &entryWalker{entries: make([]uint64, 8)}
	all := span{0, 3 * pager.PageSize}
	pagemap := pagemapOf(t, pagetable.Present|pagetable.File|1, pagetable.Present|pagetable.File|2, pagetable.Present|3)
	for anonymous, want := range map[bool][]span{true: {all}, false: {{2 * pager.PageSize, all.end}}} {
		var got []span
		_, err := w.walk(pagemap, mapping{span: all, anonymous: anonymous}, 0, func(s span, _ uint64) { got = add(got, s) })
		require.NoError(t, err)
		require.Equal(t, want, got, "anonymous: %v", anonymous)
	}
}

// pagemapOf returns a file in the format of /proc/PID/pagemap with the given entries.
func pagemapOf(t *testing.T, entries ...uint64) (fd int) {
	t.Helper()
	var content []byte
	for _, e := range entries {
		content = binary.NativeEndian.AppendUint64(content, e)
	}
	path := filepath.Join(t.TempDir(), "pagemap")
	require.NoError(t, os.WriteFile(path, content, 0o600))
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	require.NoError(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	return fd
}
