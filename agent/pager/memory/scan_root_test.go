//go:build root

package memory

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/pager"
)

// ways runs a test with each available tracking method. All test kernels have write protection; few have soft-dirty bits.
func ways(t *testing.T, test func(t *testing.T, how Tracking)) {
	all := []Tracking{Hash, WriteProtect}
	if _, err := newSoftDirty(); err == nil {
		all = append(all, SoftDirty)
	}
	for _, how := range all {
		t.Run(string(how), func(t *testing.T) { test(t, how) })
	}
}

func TestWrittenPagesAreFound(t *testing.T) {
	p := start(t)
	m := p.open(WriteProtect)
	a := p.do("map 100")
	p.do("set %d 50 1", a)
	first := scan(t, m)
	require.False(t, first.Exact)
	require.Equal(t, until(50), pagesAt(first.Written, p.space(), a, 100))
	require.Empty(t, pagesAt(scan(t, m).Written, p.space(), a, 100))
	p.do("set %d 3 2", a+10*pager.PageSize)
	p.do("read %d 3", a+20*pager.PageSize) // written by the kernel
	p.do("set %d 3 2", a+60*pager.PageSize)
	p.do("sum %d 50", a) // on some kernels, reading an unwritten address allocates a page
	second := scan(t, m)
	require.Equal(t, []int{10, 11, 12, 20, 21, 22, 60, 61, 62}, pagesAt(second.Written, p.space(), a, 100))
	p.do("set %d 1 2", a+10*pager.PageSize)
	p.do("advise %d 5 %d", a, unix.MADV_DONTNEED)
	third := scan(t, m)
	require.Equal(t, []int{10}, pagesAt(third.Written, p.space(), a, 100))
	require.Equal(t, until(5), pagesAt(third.Freed, p.space(), a, 100))
}

func TestMemoryThatComesAndGoesIsFollowed(t *testing.T) {
	ways(t, func(t *testing.T, how Tracking) {
		p := start(t)
		m := p.open(how)
		a := p.do("map 100")
		p.do("set %d 100 1", a)
		scan(t, m)
		scan(t, m)
		b := p.do("move %d 30", a+70*pager.PageSize)
		p.do("unmap %d 10", a)
		p.do("protect %d 10 %d", a+10*pager.PageSize, unix.PROT_NONE)
		grown := p.do("grow %d 30 5000", b)
		p.do("set %d 10 7", grown+4000*pager.PageSize)
		heap := p.do("break 100")
		p.do("set %d 100 7", heap)
		found := scan(t, m)
		require.Equal(t, append(until(10), from(70, 100)...), pagesAt(found.Freed, p.space(), a, 100))
		require.Equal(t, append(until(30), from(4000, 4010)...), pagesAt(found.Written, p.space(), grown, 5000))
		require.Equal(t, until(100), pagesAt(found.Written, p.space(), heap, 100))
		require.Empty(t, pagesAt(scan(t, m).Freed, p.space(), a, 100))
		p.do("set %d 1 7", grown)
		p.do("set %d 1 7", heap)
		if found = scan(t, m); how != Hash {
			require.Equal(t, []int{0}, pagesAt(found.Written, p.space(), grown, 5000))
			require.Equal(t, []int{0}, pagesAt(found.Written, p.space(), heap, 100))
		}
		into := make([]byte, 20*pager.PageSize)
		n, err := m.Read(pager.Run{Space: p.space(), Start: a + 10*pager.PageSize, Pages: 20}, into)
		require.NoError(t, err)
		require.Len(t, into, n, "memory that nobody may read is read")
		for i := range 20 {
			require.EqualValues(t, 1, binary.LittleEndian.Uint64(into[i*pager.PageSize:]))
		}
		n, err = m.Read(pager.Run{Space: p.space(), Start: a + 60*pager.PageSize, Pages: 20}, into)
		require.NoError(t, err)
		require.Equal(t, 10*pager.PageSize, n, "up to what is gone")
	})
}

// Pages in Options.Known that no longer exist are reported as freed.
func TestKnownPagesThatAreGoneAreFreed(t *testing.T) {
	p := start(t)
	a := p.do("map 100")
	p.do("set %d 70 1", a)
	over := pager.Space{Container: "c", Pid: 1 << 20}
	m := p.openAs(Options{Tracking: Hash, Known: []pager.Run{{Space: p.space(), Start: uint64(a), Pages: 100}, {Space: over, Pages: 1}}})
	found := scan(t, m)
	require.Equal(t, until(70), pagesAt(found.Written, p.space(), a, 100))
	require.Equal(t, from(70, 100), pagesAt(found.Freed, p.space(), a, 100))
	require.Equal(t, []pager.Space{over}, found.Ended)
	require.Empty(t, scan(t, m).Ended)
}

func TestProcessesThatComeAndGoAreFollowed(t *testing.T) {
	ways(t, func(t *testing.T, how Tracking) {
		p := start(t)
		m := p.open(how)
		a := p.do("map 100")
		p.do("set %d 100 1", a)
		scan(t, m)
		child := int(p.do("fork %d 10 2", a))
		found := scan(t, m)
		require.Equal(t, until(100), pagesAt(found.Written, spaceOf(t, child), a, 100))
		if how != Hash {
			require.Empty(t, pagesAt(found.Written, p.space(), a, 100))
		}
		p.do("set %d 3 5", a)
		found = scan(t, m)
		if how != Hash {
			require.Equal(t, until(3), pagesAt(found.Written, p.space(), a, 100))
			require.Empty(t, pagesAt(found.Written, spaceOf(t, child), a, 100))
		}
		ended := spaceOf(t, child)
		require.NoError(t, unix.Kill(child, unix.SIGKILL))
		require.Eventually(t, func() bool { id, err := identify(child); return err != nil || id.zombie }, second, tick)
		require.Equal(t, []pager.Space{ended}, scan(t, m).Ended)

		p.tell("exec")
		require.Equal(t, "ready", p.line()[:5])
		found = scan(t, m)
		require.Equal(t, []pager.Space{p.space()}, found.Ended)
		require.Empty(t, found.Freed)
		require.NotEmpty(t, found.Written)
		a = p.do("map 100")
		p.do("set %d 100 1", a)
		scan(t, m)
		p.do("set %d 1 1", a)
		if found = scan(t, m); how == WriteProtect { // soft-dirty bits show all writes since they were cleared
			require.Equal(t, until(1), pagesAt(found.Written, p.space(), a, 100))
		}
		require.Empty(t, found.Ended)
	})
}

// A process between vfork and exec uses its parent's memory, and no system call can be injected into the parent.
func TestBorrowedMemoryIsItsOwners(t *testing.T) {
	p := start(t)
	m := p.open(WriteProtect)
	a := p.do("map 10")
	p.do("set %d 10 1", a)
	p.tell("vfork")
	var pids []int
	require.Eventually(t, func() bool {
		var err error
		pids, err = cgroup.AllProcesses(p.cgroup)
		return err == nil && len(pids) == 2
	}, second, tick)
	found := scan(t, m)
	require.Equal(t, until(10), pagesAt(found.Written, p.space(), a, 10))
	require.Len(t, m.spaces, 1)
	require.Equal(t, until(10), pagesAt(scan(t, m).Written, p.space(), a, 10), "it can't be tracked yet")
	for _, pid := range pids {
		if pid != p.cmd.Process.Pid {
			require.NoError(t, unix.Kill(pid, unix.SIGKILL))
		}
	}
	p.answer()
	scan(t, m)
	require.Empty(t, pagesAt(scan(t, m).Written, p.space(), a, 10))
}

func TestSharedMemoryIsSeenOnce(t *testing.T) {
	ways(t, func(t *testing.T, how Tracking) {
		p := start(t)
		m := p.open(how)
		a := p.do("shared 100")
		p.do("set %d 10 1", a)
		child := int(p.do("fork %d 5 2", a+20*pager.PageSize))
		require.Eventually(t, func() bool {
			found := scan(t, m)
			require.Empty(t, pagesAt(found.Written, spaceOf(t, child), a, 100))
			return len(pagesAt(found.Written, p.space(), a, 100)) == 15 // including pages that only the child has touched
		}, second, tick)
		into := make([]byte, 100*pager.PageSize)
		n, err := m.Read(pager.Run{Space: p.space(), Start: a, Pages: 100}, into)
		require.NoError(t, err)
		require.Len(t, into, n)
		require.EqualValues(t, 2, binary.LittleEndian.Uint64(into[24*pager.PageSize:]))
		p.do("unmap %d 50", a)
		found := scan(t, m)
		require.Equal(t, append(until(10), from(20, 25)...), pagesAt(found.Freed, p.space(), a, 100))
		require.Equal(t, append(until(10), from(20, 25)...), pagesAt(found.Written, spaceOf(t, child), a, 100), "the child stands for it now")
	})
}
