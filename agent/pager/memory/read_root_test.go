//go:build root

package memory

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
)

// Otherwise, reading a pod that has forked could double its memory use.
func TestPagesThatAreReadStayShared(t *testing.T) {
	const pages = 2048
	ways(t, func(t *testing.T, how Tracking) {
		p := start(t)
		m := p.open(how)
		a := p.do("map %d", pages)
		p.do("random %d %d 1", a, pages)
		child := int(p.do("fork %d 0 0", a))
		require.Greater(t, readAll(t, m, scan(t, m).Written, 1), 2*pages)

		sums, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", child))
		require.NoError(t, err)
		_, line, _ := strings.Cut(string(sums), "Shared_Dirty:")
		var kibs int
		_, err = fmt.Sscan(line, &kibs)
		require.NoError(t, err)
		require.GreaterOrEqual(t, kibs<<10, pages*pager.PageSize)
	})
}
