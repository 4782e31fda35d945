//go:build root

package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/test/isolation"
)

const huge = isolation.HugePage

func TestSharedHugePagesAreReadyWhenTheyAreSealed(t *testing.T) {
	isolation.HugePages(t, 6)
	s := newStore(t, 4*mib)
	src := feed(t, s)
	memory := pager.Shared("/anon_hugepage", 42).Sized(huge)
	const edge = huge - pager.PageSize
	require.NoError(t, src.Pages(run(memory, edge, 3), 1, bytes.Join([][]byte{page('a'), page('b'), page('c')}, nil)))
	require.NoError(t, src.Zeros(run(memory, edge+0x2000, 1)))
	require.NoError(t, src.Pages(run(memory, 2*huge, 1), 4, page('d')))
	require.NoError(t, src.Freed(run(memory, 2*huge, huge/pager.PageSize)))
	require.NoError(t, src.Zeros(run(memory, 3*huge, 1)))
	sum := newTotal().page(memory, edge, page('a')).page(memory, huge, page('b')).page(memory, edge+0x2000, page(0)).page(memory, 3*huge, page(0)).Sum
	require.NoError(t, src.Sum(sum))
	require.NoError(t, src.end())
	want := make([]byte, 4*huge)
	copy(want[edge:], append(page('a'), page('b')...))

	again, err := sealed(t, s, sum).Shared(Places{})
	require.NoError(t, err)
	for _, m := range []*Shared{s.Shared(), again} {
		content, _ := offered(t, m, 42, 4*huge, false)
		require.True(t, bytes.Equal(want, content))
		var st unix.Stat_t
		require.NoError(t, unix.Fstat(int(m.files[42].Fd()), &st))
		require.EqualValues(t, huge, st.Blksize)
		require.EqualValues(t, 2*huge, st.Blocks*512, "holes take no memory")
		require.NoError(t, m.Close())
	}
}

// Running out of huge pages is an error, not a signal. A host has no spare 1 GiB pages unless it was booted with them.
func TestHostWithoutHugePages(t *testing.T) {
	m := newShared(Places{})
	defer m.Close()
	f, err := m.begin(pager.Shared("buffers", 42).Sized(1 << 30))
	if err == nil { // otherwise the kernel doesn't support this size
		for at := int64(0); err == nil && at < 64<<30; at += 1 << 30 {
			_, err = f.WriteAt(page('a'), at)
		}
		require.ErrorContains(t, err, "no more huge pages of 1048576 KiB")
	}
	_, err = m.begin(pager.Shared("odd", 43).Sized(12345))
	require.ErrorContains(t, err, "pages of no size")
}
