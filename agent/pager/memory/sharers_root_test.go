//go:build root

package memory

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

const sharedPages = 2 * leastFollowed

// followed starts a program that shares memory with its child, and tracks both.
func followed(t *testing.T) (p *program, m *Memory, a uint64, child int) {
	p = startIn(t, unix.CLONE_NEWPID)
	m = p.openAs(Options{Tracking: WriteProtect, Apart: true})
	a = p.do("shared %d", sharedPages)
	p.do("set %d %d 1", a, sharedPages-100)
	child = int(p.do("fork %d 5 2", a))
	require.Eventually(t, func() bool { return len(writtenShared(t, m)) == 0 }, second, tick)
	return p, m, a, child
}

// writtenShared returns the pages of /dev/zero that the next scan reports as written.
func writtenShared(t *testing.T, m *Memory) []int {
	t.Helper()
	found := scan(t, m).Written
	return pagesAt(found, sharedIn(found)["/dev/zero"], 0, sharedPages)
}

func TestWritesToSharedMemoryAreFound(t *testing.T) {
	p, m, a, _ := followed(t)
	p.do("set %d 3 7", a+100*pager.PageSize)
	p.do("sum %d 1000", a) // reads don't count
	require.Equal(t, "100-102", ranges(writtenShared(t, m)))
	require.Empty(t, writtenShared(t, m))
	p.do("set %d 2 7", a+(sharedPages-50)*pager.PageSize)
	require.Subset(t, writtenShared(t, m), []int{8142, 8143})
	require.Eventually(t, func() bool { return len(writtenShared(t, m)) == 0 }, second, tick)
	p.do("set %d 1 7", a+20*pager.PageSize)
	freeze(t, m, p.cgroup)
	found := scan(t, m)
	require.Less(t, found.Guessed, leastFollowed)
	require.Equal(t, from(20, 21), pagesAt(found.Written, sharedIn(found.Written)["/dev/zero"], 0, sharedPages))
}

func ranges(pages []int) (text string) {
	for i, page := range pages {
		if i == 0 || pages[i-1] != page-1 {
			text += fmt.Sprintf(" %d", page)
		}
		if i == len(pages)-1 || pages[i+1] != page+1 {
			text += fmt.Sprintf("-%d", page)
		}
	}
	return strings.TrimSpace(text)
}

// If a writer may have been missed, the whole object is read.
func TestSharedMemoryIsReadWhole(t *testing.T) {
	at := func(a uint64, page int) uint64 { return a + uint64(page)*pager.PageSize }
	for name, hide := range map[string]func(p *program, a uint64, child int){
		"a process was born and has ended": func(p *program, a uint64, _ int) { p.do("brief %d 3 9", at(a, 700)) },
		"a process was born":               func(p *program, a uint64, _ int) { p.do("fork %d 3 9", at(a, 700)) },
		"a process has ended":              func(p *program, _ uint64, child int) { p.do("kill %d", child) },
		"unmapped":                         func(p *program, a uint64, _ int) { p.do("set %d 3 9", at(a, 700)); p.do("unmap %d 1000", a) },
		"mapped twice":                     func(p *program, a uint64, _ int) { p.do("set %d 3 9", p.do("twin %d %d", at(a, 700), 5)) },
		"moved away and back": func(p *program, a uint64, _ int) {
			p.do("set %d 3 9", at(a, 700))
			p.do("back %d %d %d", p.do("move %d %d", a, sharedPages), sharedPages, a)
		},
		"removed": func(p *program, a uint64, _ int) {
			p.do("advise %d 3 %d", at(a, 700), unix.MADV_REMOVE)
			p.do("sum %d 3", at(a, 700))
		},
	} {
		check := func(t *testing.T, frozen bool) {
			p, m, a, child := followed(t)
			hide(p, a, child)
			if frozen {
				freeze(t, m, p.cgroup)
				defer thaw(t, p.cgroup)
			}
			require.Subset(t, writtenShared(t, m), from(700, 703))
			if !frozen {
				require.Eventually(t, func() bool { return len(writtenShared(t, m)) == 0 }, second, tick)
			}
		}
		t.Run(name, func(t *testing.T) { check(t, false) })
		t.Run(name+", then frozen", func(t *testing.T) { check(t, true) })
	}
}

// A written page still counts as written after the kernel unmaps it from the writer, even with its whole page table.
func TestSharedMemoryThatProcessesLetGo(t *testing.T) {
	for name, advice := range map[string]int{"discarded": unix.MADV_DONTNEED, "reclaimed": unix.MADV_PAGEOUT} {
		for _, pages := range []int{10, sharedPages} {
			t.Run(fmt.Sprintf("%s %d", name, pages), func(t *testing.T) {
				p, m, a, _ := followed(t)
				p.do("set %d %d 9", a, pages)
				p.do("advise %d %d %d", a, pages, advice)
				freeze(t, m, p.cgroup)
				require.Subset(t, writtenShared(t, m), until(pages))
			})
		}
	}
}

// Scanning does not reallocate pages that the pod has removed.
func TestRemovedSharedMemoryStaysSo(t *testing.T) {
	p, m, a, _ := followed(t)
	p.do("advise %d 100 %d", a+700*pager.PageSize, unix.MADV_REMOVE)
	freed := 0
	for range 4 {
		for _, r := range scan(t, m).Freed {
			if r.Space.Apart() {
				freed += r.Pages
			}
		}
	}
	require.Equal(t, 100, freed)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, o := range m.shared {
		require.Equal(t, sharedPages-200, count(o.present))
	}
}

// A copy built from the scans matches the shared memory.
func TestSharedMemoryIsFollowed(t *testing.T) {
	p, m, a, _ := followed(t)
	for i := range 5 {
		p.do("churn %d %d %d", a, sharedPages, 88172645463325252+i)
	}
	copied, whole := make([]byte, sharedPages*pager.PageSize), 0
	var zero pager.Space
	follow := func() {
		found := scan(t, m)
		for _, r := range found.Written {
			if name, _, ok := r.Space.Shared(); ok && name == "/dev/zero" {
				zero = r.Space
				for rest := r; rest.Pages > 0; {
					n, err := m.Read(rest, copied[rest.Start:rest.End()])
					require.NoError(t, err)
					require.NotZero(t, n)
					rest.Start, rest.Pages = rest.Start+uint64(n), rest.Pages-n/pager.PageSize
				}
			}
		}
		if found.Guessed >= leastFollowed {
			whole++
		}
	}
	for range 30 {
		follow()
		p.do("sum %d 1000", a)
	}
	freeze(t, m, p.cgroup)
	follow()
	require.Less(t, whole, 10)
	truth := make([]byte, len(copied))
	for at := 0; at < len(truth); {
		n, err := m.Read(pager.Run{Space: zero, Start: uint64(at), Pages: (len(truth) - at) / pager.PageSize}, truth[at:])
		require.NoError(t, err)
		at += n
	}
	require.True(t, bytes.Equal(truth, copied), "a write was missed")
}

func TestBirthsAreCounted(t *testing.T) {
	p, other := startIn(t, unix.CLONE_NEWPID), start(t)
	b, err := openBirths(p.cmd.Process.Pid)
	require.NoError(t, err)
	defer b.close()
	for _, one := range []*program{p, other} {
		a := one.do("map 1")
		for range 5 {
			one.do("brief %d 1 1", a)
		}
	}
	born, err := b.soFar()
	require.NoError(t, err)
	require.EqualValues(t, 5, born)
}

// BenchmarkSharers measures the scan of a frozen pod in which ten processes share 512 MiB.
func BenchmarkSharers(b *testing.B) {
	const pages = 512 << 20 / pager.PageSize
	p := startIn(b, unix.CLONE_NEWPID)
	m := p.openAs(Options{Tracking: WriteProtect, Apart: true})
	a := p.do("shared %d", pages)
	p.do("set %d %d 1", a, pages)
	for i := range 9 {
		p.do("fork %d 50000 2", a+uint64(i*8000)*pager.PageSize)
	}
	for range 3 {
		scan(b, m)
	}
	freeze(b, m, p.cgroup)
	defer thaw(b, p.cgroup)
	for b.Loop() {
		require.Less(b, scan(b, m).Guessed, leastFollowed)
	}
}
