//go:build upgrade

package upgrade

import (
	"bytes"
	"net"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// On a kernel without WireGuard, the release's tunnel processes outlive the upgrade, and can't carry what a hidden node needs.
func TestUpgradedMeshTakesANodeBehindNAT(t *testing.T) {
	old, current := build(t, "b805b1c0")
	m := newMesh(t, 3, current, map[string]lab.Host{"nyc": {NAT: lab.CGNAT}})

	m.step("the release makes a mesh with WireGuard, and a pod with a client")
	m.add("ams", old, "mesh", "init", "prod", "--overlay", "wireguard")
	m.add("fra", old, m.invite("ams")...)
	m.loadRedis()
	manifest := bytes.Replace(workload.Redis, []byte("resources:"), []byte("ports: [{containerPort: 6379, hostPort: 6380}]\n      resources:"), 1)
	m.feed("ams", manifest, "pod", "run", "--node", "fra", "-f", "-")
	m.redis("redis", "PONG", "ping")
	c := m.connect("redis", net.JoinHostPort(m.Sites()[0].Address.String(), "6380"))

	m.step("a host behind NAT must wait for the upgrade")
	m.replace("ams", current)
	m.install("nyc", current)
	join := m.invite("ams")
	_, err := m.try("nyc", nil, join...)
	require.ErrorContains(t, err, "drover mesh upgrade")
	m.replace("fra", current)
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) { require.Empty(t, status.NodesToUpgrade) })
	m.run("ams", "mesh", "upgrade")

	m.step("it joins with the same token, and the pod moves there and back")
	m.add("nyc", current, join...)
	c.move("fra", "nyc", "pre-copy")
	c.move("nyc", "fra", "post-copy")
	c.requireNothingLost()
	m.requireNoCrash()
}
