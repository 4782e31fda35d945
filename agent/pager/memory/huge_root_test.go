//go:build root

package memory

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/test/isolation"
)

// Only the written pages of shared huge-page memory are read, and holes stay holes.
func TestSharedHugePagesAreFollowed(t *testing.T) {
	const huge, all = isolation.HugePage / pager.PageSize, 16
	isolation.HugePages(t, all+1)
	p := startIn(t, unix.CLONE_NEWPID)
	m := p.openAs(Options{Tracking: WriteProtect, Apart: true, Huge: true})
	a := p.do("hugetlb %d %d", all*huge, unix.MAP_SHARED)
	at := func(page uint64) uint64 { return a + page*isolation.HugePage + 5*pager.PageSize }
	p.do("set %d %d 1", a, (all-4)*huge)
	p.do("fork %d 5 2", a)
	own := p.do("hugetlb %d %d", huge, unix.MAP_PRIVATE)
	p.do("set %d 1 1", own)

	first := scan(t, m).Written
	space := sharedIn(first)[anonymousHuge]
	require.EqualValues(t, isolation.HugePage, space.PageSize())
	require.Equal(t, "0-6143", ranges(pagesAt(first, space, 0, all*huge)))
	require.Len(t, m.shared, 1, "private ones are the process's")
	written := func() string { return ranges(pagesAt(scan(t, m).Written, space, 0, all*huge)) }
	require.Eventually(t, func() bool { return written() == "" }, second, tick)

	p.do("set %d 1 7", at(2))
	p.do("sum %d 1", at(3))
	require.Equal(t, "1024-1535", written())
	require.Empty(t, written())
	p.do("advise %d %d %d", a+4*isolation.HugePage, huge, unix.MADV_REMOVE)
	p.do("sum %d 1", at(4))
	require.Equal(t, "2048-2559", written(), "it is zeros now")
	require.Eventually(t, func() bool { return written() == "" }, second, tick)

	p.do("set %d 1 7", at(1))
	p.do("set %d 1 7", at(all-1))
	freeze(t, m, p.cgroup)
	require.Equal(t, "512-1023 7680-8191", written())
	var st unix.Stat_t
	require.NoError(t, unix.Fstat(m.shared[space].fd, &st))
	require.EqualValues(t, (all-3)*isolation.HugePage, st.Blocks*512)
}
