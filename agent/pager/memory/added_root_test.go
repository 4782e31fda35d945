//go:build root

package memory

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
)

func TestPagesThatWereAddedHaveToBeZero(t *testing.T) {
	p := start(t)
	m := p.open(Hash)
	a := p.do("map 300")
	p.do("set %d 100 1", a)
	scan(t, m)
	found := []pager.Run{{Space: p.space(), Start: a, Pages: 150}, {Space: p.space(), Start: a + 200*pager.PageSize, Pages: 100}}
	p.do("set %d 200 0", a+100*pager.PageSize)
	require.NoError(t, m.CheckAdded(p.space(), slices.Values(found)))
	p.do("set %d 1 1", a+170*pager.PageSize)
	require.NoError(t, m.CheckAdded(p.space(), slices.Values(found)), "nobody asked for that one")
	p.do("set %d 1 1", a+299*pager.PageSize)
	require.ErrorContains(t, m.CheckAdded(p.space(), slices.Values(found)), "was missed")
	scan(t, m)
	require.NoError(t, m.CheckAdded(p.space(), slices.Values(found)))
	require.Error(t, m.CheckAdded(pager.Space{Container: "c", Pid: 1 << 20}, slices.Values(found)), "of a process that was never seen")
}
