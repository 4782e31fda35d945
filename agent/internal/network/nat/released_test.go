package nat

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfPeers(t *testing.T) {
	want := list{netip.MustParsePrefix("10.86.0.0/20"), []state.Node{contact("ams", "10.86.0.1", 1, "203.0.113.7"), contact("fra", "10.86.0.2", 2)}}
	want.Nodes[0].Server = true
	fixture.Format(t, "tunnel-peers", func(dir string) error { return rosterOf(state.Node{}, dir).save(want) }, func(t *testing.T, dir string) {
		r := rosterOf(state.Node{}, dir)
		require.NoError(t, r.load())
		require.Equal(t, want, r.saved)
	})
}
