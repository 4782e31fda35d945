package peer

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// Whatever a peer answers, only the pages that were asked for are passed on, and success means all of them.
func FuzzReadRuns(f *testing.F) {
	var seed bytes.Buffer
	require.NoError(f, batch.Pack(&seed, func() float64 { return 1e6 }, func(w io.Writer) error {
		_, err := w.Write(bytes.Repeat([]byte("ab"), pager.PageSize))
		return err
	}))
	f.Add(seed.Bytes(), uint8(2))
	f.Add(seed.Bytes(), uint8(3))
	f.Fuzz(func(t *testing.T, data []byte, pages uint8) {
		asked, next := pager.Run{Pages: int(pages)}, uint64(0)
		err := batch.Unpack(bytes.NewReader(data), func(from io.Reader) error {
			return readRuns(from, []pager.Run{asked}, func(r pager.Run, content []byte) error {
				require.Equal(t, next, r.Start)
				require.Len(t, content, r.Pages*pager.PageSize)
				next = r.End()
				return nil
			})
		})
		require.LessOrEqual(t, next, asked.End())
		require.True(t, err != nil || next == asked.End())
	})
}
