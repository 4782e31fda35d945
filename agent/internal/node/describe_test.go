package node

import (
	"log/slog"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// What this host says of itself can be registered, and is small enough to be said at each start.
func TestThisHostDescribesItself(t *testing.T) {
	c := configs.Config{Node: "ams", Site: "amsterdam", Role: configs.Server, Labels: map[string]string{"disk": "ssd"}}
	probed := &Node{features: &criu.Features{Version: criu.Version{4, 2, 1}, KernelRelease: "6.12.0"}}
	n := probed.Describe(t.Context(), c, "v1", slog.New(slog.DiscardHandler))
	require.Positive(t, n.Capacity.Memory)
	require.GreaterOrEqual(t, n.Capacity.CPU, int64(1000))
	require.Equal(t, []string{"4.2.1", "6.12.0", runtime.GOARCH}, []string{n.CRIU, n.Kernel, n.Arch})
	require.True(t, n.Server)
	require.True(t, slices.IsSorted(n.CPUFlags))
	m := state.New()
	r := m.Apply(state.RegisterNode{Node: n})
	require.True(t, r.OK, r.Reason)
	data, err := state.Encode("p-1", state.RegisterNode{Node: n})
	require.NoError(t, err)
	require.Less(t, len(data), 4<<10)
	kept, _ := m.View().Node("ams")
	require.Equal(t, "ssd", kept.Labels()["disk"])
}

func TestAMissingKernelModuleIsNamedInTheWarning(t *testing.T) {
	n := &Node{KernelLacks: func() preserve.Set { return preserve.Set{preserve.ClosingConnections} }}
	uses := []preserve.Use{{Kind: preserve.ClosingConnections}, {Kind: preserve.LoopbackTCP}}
	lost := preserve.Losses(uses, preserve.End{Node: "fra", Kinds: n.preserves(criu.Features{})})
	require.Len(t, lost, 1)
	require.Contains(t, lost[0].Fix, "nft_dup_netdev on fra")
}
