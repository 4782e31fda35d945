package process

import (
	"bytes"
	"context"
	"io"
	"os"
	"slices"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// markedPages records the last byte of each page that starts with a mark.
type markedPages struct{ seen [256]bool }

const pageMark = "a marked page"

func (m *markedPages) Write(pages []byte) (int, error) {
	for page := range slices.Chunk(pages, os.Getpagesize()) {
		if bytes.HasPrefix(page, []byte(pageMark)) {
			m.seen[page[len(page)-1]] = true
		}
	}
	return len(pages), nil
}

func TestCopyMemoryReadsOnlyWrittenPages(t *testing.T) {
	const pages = 3*memoryBatch + 5
	size := os.Getpagesize()
	memory, err := unix.Mmap(-1, 0, pages*size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, unix.Munmap(memory)) })
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) // fails if the kernel has none
	written := []int{0, 2, 3, memoryBatch - 1, memoryBatch, pages - 1}
	for i, page := range written {
		copy(memory[page*size:], pageMark)
		memory[(page+1)*size-1] = byte(i)
	}

	var copied markedPages
	require.NoError(t, CopyMemory(t.Context(), &copied, os.Getpid()))
	require.NotContains(t, copied.seen[:len(written)], false)
	resident := make([]byte, pages)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&memory[0])), uintptr(len(memory)), uintptr(unsafe.Pointer(&resident[0])))
	require.Zero(t, errno)
	require.Equal(t, len(written), bytes.Count(resident, []byte{1}))
}

func TestCopyMemoryEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, CopyMemory(ctx, io.Discard, os.Getpid()), context.Canceled)
}
