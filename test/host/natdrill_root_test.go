//go:build root

package host

import (
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// The tunnel between fra and nyc passes ams, so a fault can't tell nodes apart by the tunnel's packets.
func TestDrillCutsOneRelayedPairAndIsHalted(t *testing.T) {
	m := behindNAT(t, natDrillName, lab.Cloud, lab.Home, lab.CGNAT)
	redis := net.JoinHostPort(m.run(t, "nyc", workload.Redis).Address, "6379")
	reach := func(from string) error {
		return m.InNetwork(from, func() error {
			conn, err := net.DialTimeout("tcp", redis, 3*time.Second)
			if err == nil {
				err = conn.Close()
			}
			return err
		})
	}
	eventually(t, "fra reaches the pod", func() error { return reach("fra") })
	cut := &droverv1.Fault{Id: "cut", Node: "nyc", Kind: "partition", Peers: []string{"fra"}, Duration: durationpb.New(10 * time.Minute)}
	_, err := m.clients["nyc"].InjectFaults(t.Context(), &droverv1.InjectFaultsRequest{DrillId: m.registerEverywhere(t, "redis"), Faults: []*droverv1.Fault{cut}})
	require.NoError(t, err)
	require.True(t, waitFor(func() bool { return reach("fra") != nil }), "fra is cut off")
	eventually(t, "ams still reaches the pod", func() error { return reach("ams") })

	require.NoError(t, m.StopAgent(t.Context(), "fra"))
	require.Contains(t, m.inSite(t, "fra", executable+" drill halt 2>&1 || true"), "ams, nyc did not confirm")
	m.awaitHaltedOn(t, "nyc", 1)
	eventually(t, "fra reaches the pod again", func() error { return reach("fra") })
	require.NoError(t, m.StartAgent(t.Context(), "fra"))
	m.awaitWhole(t)

	credential := filepath.Join(t.TempDir(), "vera")
	m.do(t, "nyc", "user", "create", "vera", "--role", "viewer", "-f", credential)
	require.Contains(t, m.do(t, lab.ClientSite, "--context", credential, "pod", "ls"), "redis", "a user outside needs the server's endpoint")
}
