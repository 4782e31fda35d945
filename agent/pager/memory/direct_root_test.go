//go:build root

package memory

import (
	"bytes"
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
)

// A copy built from the scans is correct even if a disk writes to the memory meanwhile.
func TestMemoryToWhichADiskWrites(t *testing.T) {
	const pages = 32 << 20 / pager.PageSize
	file := filepath.Join(t.TempDir(), "file")
	content := make([]byte, pages*pager.PageSize)
	_, _ = rand.Read(content)
	require.NoError(t, os.WriteFile(file, content, 0o600))
	for name, may := range map[string]bool{"it can stand still": true, "it can't": false} {
		t.Run(name, func(t *testing.T) {
			p := start(t)
			var m *Memory
			m = p.openAs(Options{Tracking: WriteProtect, Pause: func(context.Context) (bool, error) {
				if may {
					freeze(t, m, p.cgroup)
					thaw(t, p.cgroup)
				}
				return may, nil
			}})
			a := p.do("map %d", pages)
			copied := make([]byte, len(content))
			follow := func() {
				for _, page := range pagesAt(scan(t, m).Written, p.space(), a, pages) {
					at := page * pager.PageSize
					_, err := m.Read(pager.Run{Space: p.space(), Start: a + uint64(at), Pages: 1}, copied[at:])
					require.NoError(t, err)
				}
			}
			for range 8 {
				p.do("set %d %d 1", a, pages)
				follow()
				p.do("disk %d %d %s", a, pages, file)
				for p.do("over") == 0 {
					follow()
				}
				follow()
				require.EqualValues(t, 1, p.do("over"))
				require.True(t, bytes.Equal(content, copied), "what a disk has written was missed")
			}
		})
	}
}
