package peer

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
)

type wireTotals map[string]int64

func (w wireTotals) BytesSent(node string) int64 { return w[node] }

func TestMeterCountsEachByteOnce(t *testing.T) {
	var m Meter
	wire := wireTotals{"fra": 777}
	first, elsewhere := m.Open(wire, "fra"), m.Open(wire, "nyc")
	wire["fra"] += 100
	second := m.Open(wire, "fra")
	wire["fra"] += 11
	first.Close()
	wire["fra"] += 1000
	require.Equal(t, []int64{105, 1006, 0}, []int64{first.bytes(), second.bytes(), elsewhere.bytes()})
}

func TestParallelUploadsReportTheirOwnBytes(t *testing.T) {
	s := newSite(t)
	s.sink = io.Discard
	var m Meter
	var uploads errgroup.Group
	whole, sizes := s.peer("ams"), []int{1 << 20, 4 << 20}
	clients := []Client{whole, whole}
	for i := range clients {
		clients[i].Share = m.Open(whole.Transport, whole.Node)
	}
	for i, c := range clients {
		uploads.Go(func() error {
			return c.Upload(t.Context(), frame.Standby, Request{}, func(w io.Writer) error {
				_, err := w.Write(make([]byte, sizes[i]))
				return err
			})
		})
	}
	require.NoError(t, uploads.Wait())
	small, large := clients[0].Sent(), clients[1].Sent()
	require.InEpsilon(t, 4*small, large, 0.05)
	require.InEpsilon(t, whole.Sent(), small+large, 0.05)
}
