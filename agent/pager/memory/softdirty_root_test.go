//go:build root

package memory

import (
	"encoding/binary"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

const hugePages = 2 << 20 / pager.PageSize // small pages per huge page

// aligned maps pages starting at a page table boundary.
func (p *program) aligned(pages int) uint64 {
	p.t.Helper()
	const huge = hugePages * pager.PageSize
	return (p.do("map %d", pages+hugePages) + huge - 1) &^ (huge - 1)
}

// The kernel moves whole page tables, so clean pages can appear at a new address.
func TestMemoryThatTakesThePlaceOfOtherIsFound(t *testing.T) {
	ways(t, func(t *testing.T, how Tracking) {
		p := start(t)
		m := p.open(how)
		a := p.aligned(2 * hugePages)
		b := a + hugePages*pager.PageSize
		p.do("set %d %d 1", a, hugePages)
		p.do("set %d %d 2", b, hugePages)
		scan(t, m)
		if found := scan(t, m); how != Hash {
			require.Empty(t, pagesAt(found.Written, p.space(), a, 2*hugePages))
		}
		p.do("back %d %d %d", a, hugePages, b)
		found := scan(t, m)
		require.Equal(t, until(hugePages), pagesAt(found.Freed, p.space(), a, hugePages))
		require.Equal(t, until(hugePages), pagesAt(found.Written, p.space(), b, hugePages))
		into := make([]byte, pager.PageSize)
		_, err := m.Read(pager.Run{Space: p.space(), Start: b, Pages: 1}, into)
		require.NoError(t, err)
		require.EqualValues(t, 1, binary.LittleEndian.Uint64(into))
	})
}

// Memory that is discarded and then read is zero, a whole huge page at a time.
func TestMemoryThatWasDiscardedAndReadIsFound(t *testing.T) {
	ways(t, func(t *testing.T, how Tracking) {
		p := start(t)
		m := p.open(how)
		p.do("huge")
		a := p.aligned(hugePages)
		p.do("advise %d %d %d", a, hugePages, unix.MADV_HUGEPAGE)
		p.do("set %d %d 1", a, hugePages)
		scan(t, m)
		scan(t, m)
		p.do("advise %d %d %d", a, hugePages, unix.MADV_DONTNEED)
		require.Zero(t, p.do("sum %d %d", a, hugePages))
		found := scan(t, m)
		require.Equal(t, until(hugePages), pagesAt(append(found.Freed, found.Written...), p.space(), a, hugePages))
	})
}

// Several pods may be opened at a time.
func TestAllWhoLookForSoftDirtyBitsFindTheSame(t *testing.T) {
	_, alone := newSoftDirty()
	var looking sync.WaitGroup
	for range 8 {
		looking.Go(func() {
			for range 50 {
				if _, err := newSoftDirty(); !assert.Equal(t, alone, err) {
					return
				}
			}
		})
	}
	looking.Wait()
}
