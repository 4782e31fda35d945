//go:build root

package memory

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
)

// sharedIn returns the shared spaces in a list of runs, by name.
func sharedIn(list []pager.Run) map[string]pager.Space {
	in := map[string]pager.Space{}
	for _, r := range list {
		if name, _, ok := r.Space.Shared(); ok {
			in[name] = r.Space
		}
	}
	return in
}

func (p *program) word(m *Memory, of pager.Space, page uint64) uint64 {
	p.t.Helper()
	into := make([]byte, pager.PageSize)
	n, err := m.Read(pager.Run{Space: of, Start: page * pager.PageSize, Pages: 1}, into)
	require.NoError(p.t, err)
	require.Equal(p.t, pager.PageSize, n)
	return binary.LittleEndian.Uint64(into)
}

func TestSharedMemoryStandsForItself(t *testing.T) {
	ways(t, func(t *testing.T, how Tracking) {
		p := start(t)
		m := p.openAs(Options{Tracking: how, Apart: true})
		a := p.do("shared 100")
		p.do("set %d 10 1", a)
		child := int(p.do("fork %d 5 2", a+20*pager.PageSize))
		var found pager.Scan
		var zero pager.Space
		require.Eventually(t, func() bool {
			found = scan(t, m)
			zero = sharedIn(found.Written)["/dev/zero"]
			require.Empty(t, pagesAt(found.Written, spaceOf(t, child), a, 100))
			require.Empty(t, pagesAt(found.Written, p.space(), a, 100))
			return len(pagesAt(found.Written, zero, 0, 100)) == 15 // including pages that only the child has touched
		}, second, tick)
		require.EqualValues(t, 2, p.word(m, zero, 24))
		p.do("unmap %d 100", a)
		found = scan(t, m)
		require.Equal(t, append(until(10), from(20, 25)...), pagesAt(found.Written, zero, 0, 100), "the child has it")
		require.Empty(t, found.Freed)

		fd := p.do("memfd 50") // not mapped, with a partial last page
		found = scan(t, m)
		memfd := sharedIn(found.Written)["m"]
		require.Equal(t, []int{0}, pagesAt(found.Written, memfd, 0, 100), "it is known, though it is empty")
		require.Zero(t, p.word(m, memfd, 0))
		p.do("write %d 49 7", fd)
		found = scan(t, m)
		require.Equal(t, []int{0, 49}, pagesAt(found.Written, memfd, 0, 100))
		require.EqualValues(t, 7, p.word(m, memfd, 49))
		p.do("close %d", fd)
		require.Equal(t, []pager.Space{memfd}, scan(t, m).Ended)
		require.Empty(t, scan(t, m).Ended)
	})
}

// Memory that the pod frees between scans is not kept allocated, and is reported as ended.
func TestSharedMemoryIsLetGo(t *testing.T) {
	p := start(t)
	m := p.openAs(Options{Tracking: Hash, Apart: true})
	fds := []uint64{p.do("memfd 50"), p.do("memfd 50")}
	p.do("write %d 20 7", fds[0])
	spaces := sharedSpaces(scan(t, m))
	require.Len(t, spaces, 2)
	open := func() (n int) {
		all, err := filepath.Glob("/proc/self/fd/*")
		require.NoError(t, err)
		for _, fd := range all {
			if to, _ := os.Readlink(fd); strings.HasPrefix(to, memfdPrefix) {
				n++
			}
		}
		return n
	}
	before := open()
	require.NoError(t, m.Rest())
	require.Equal(t, before-2, open())
	p.do("close %d", fds[1])
	found := scan(t, m)
	require.Len(t, found.Ended, 1)
	require.Contains(t, spaces, found.Ended[0])
	left := sharedIn(found.Written)["m"]
	require.EqualValues(t, 7, p.word(m, left, 20))
}

func sharedSpaces(found pager.Scan) (all []pager.Space) {
	for _, r := range found.Written {
		if _, _, ok := r.Space.Shared(); ok && !slices.Contains(all, r.Space) {
			all = append(all, r.Space)
		}
	}
	return all
}

// BenchmarkOpenFiles measures the search for shared memory among open files.
func BenchmarkOpenFiles(b *testing.B) {
	p := start(b)
	m := p.openAs(Options{Tracking: Hash, Apart: true})
	for range 1000 {
		p.do("memfd 1")
	}
	for b.Loop() {
		_, err := m.Scan(b.Context())
		require.NoError(b, err)
	}
}
