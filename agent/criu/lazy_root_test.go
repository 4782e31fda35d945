//go:build root

package criu

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestLazyRestoreWantsSomebodyToAsk(t *testing.T) {
	from, to := newSites(t)
	from.lazy = true
	from.start(t)
	o := to.prepare(t, from, from.images(t))
	o.Lazy = true
	_, err := StartRestore(limited(t), o)
	require.ErrorContains(t, err, "nobody listens on "+o.Work)
}

func TestPagesOfLargeMappingsStandInNoImage(t *testing.T) {
	const mib = 256 // pages
	t.Setenv(ballastVariable, "64")
	from, _ := newSites(t)
	from.lazy = true
	from.start(t)
	pages := map[bool]uint64{} // by whether they are lazy
	require.NoError(t, Pagemaps(from.images(t), func(_ int, found []Extent) error {
		for _, e := range found {
			pages[e.Lazy] += e.Pages
		}
		return nil
	}))
	require.Less(t, pages[true]+pages[false], uint64(32*mib), "CRIU lacks the patches in configs/criu: run make deps")
	require.NotZero(t, pages[true], "those of small ones do")
}

// CRIU itself touches the memory of what it restores, so this restore waits for a pager that never answers.
func TestLazyRestoreIsCancelledWhileNobodyBringsItsMemory(t *testing.T) {
	from, to := newSites(t)
	from.lazy = true
	c := from.start(t)
	o := to.prepare(t, from, from.images(t))
	o.Lazy = true
	mute, err := net.Listen("unix", filepath.Join(o.Work, lazySocket))
	require.NoError(t, err)
	defer mute.Close()
	r, err := StartRestore(limited(t), o)
	require.NoError(t, err)
	conn, err := mute.Accept()
	require.NoError(t, err)
	defer conn.Close()
	_, uffd, err := nextTask(conn.(*net.UnixConn))
	require.NoError(t, err)
	defer unix.Close(uffd)
	eventually(t, "a fault", func() bool { return readable(uffd) })
	require.NoError(t, r.Cancel(limited(t)))
	to.end(t)
	to.clean(t)
	require.NoError(t, from.freezer().thaw())
	from.unmute(t)
	c.ask(t)
}

func TestRestoreMissesSharedMemoryThatWasLeftOut(t *testing.T) {
	from, to := newSites(t)
	from.lazy, from.apart, to.lazy = true, true, true
	c := from.start(t)
	images := from.images(t)
	left, err := LeftOut(images)
	require.NoError(t, err)
	require.Len(t, left, len(from.shared))
	for _, one := range left {
		copied, err := from.shared[uint64(one.Inode)].Stat()
		require.NoError(t, err)
		require.Equal(t, copied.Size(), one.Size)
		require.True(t, one.Sealed)
	}
	for _, given := range []bool{false, true} { // none at all, and one of the two
		o := to.prepare(t, from, images)
		if given {
			o.Shared = filepath.Join(o.Work, "shared")
			for inode, file := range from.shared {
				shared{inode: file}.offer(t, o.Shared)
				break
			}
		}
		r, err := StartRestore(limited(t), o)
		require.NoError(t, err)
		require.ErrorContains(t, r.Restored(limited(t)), "shmem-dir has to have it")
		require.NoError(t, r.Cancel(limited(t)))
		to.end(t)
		to.clean(t)
	}
	require.NoError(t, from.freezer().thaw())
	from.unmute(t)
	c.ask(t)
}

func TestRestoreNoticesThatSharedMemoryIsCut(t *testing.T) {
	from, to := newSites(t)
	c := from.start(t)
	o := to.prepare(t, from, from.images(t))
	maps, err := filepath.Glob(filepath.Join(o.Images, "pagemap-shmem-*.img"))
	require.NoError(t, err)
	require.Len(t, maps, 2)
	require.NoError(t, os.Truncate(pagesOf(t, o.Images, filepath.Base(maps[0])), page))
	r, err := StartRestore(limited(t), o)
	require.NoError(t, err)
	require.ErrorContains(t, r.Restored(limited(t)), "Can't read mapping page")
	require.NoError(t, r.Cancel(limited(t)))
	to.end(t)
	to.clean(t)
	require.NoError(t, from.freezer().thaw())
	from.unmute(t)
	c.ask(t)
}

// pagesOf returns the page image that belongs to a pagemap. Its number is in the pagemap's first message, after two
// magic numbers and a length (pagemap_head in CRIU's images/pagemap.proto).
func pagesOf(t *testing.T, images, pagemap string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(images, pagemap))
	require.NoError(t, err)
	require.Greater(t, len(data), 13)
	return filepath.Join(images, fmt.Sprintf("pages-%d.img", data[13]))
}
