//go:build root

package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// The CA and the key for Secrets are replaced under a pod that moves. Then a node is removed while another is off.
func TestKeysRotateWhileAPodMoves(t *testing.T) {
	m, ctx := bare(t, rotateName, 3), t.Context()
	file := func(site, name string) string { return m.inSite(t, site, "sha256sum /etc/drover/identity/"+name) }
	m.do(t, "ams", "mesh", "init", "prod")
	m.startNode(t, "ams")
	m.settle(t, "fra", "ams")
	m.settle(t, "nyc", "fra")
	m.applyConfig(t, "word", "1")
	s, oldCA := m.script(t, "ams", []byte(configPod)), file("fra", "ca.crt")

	_, err := m.clients["ams"].StartRotation(ctx, "ca")
	require.NoError(t, err)
	s.move("fra", api.MoveOptions{})
	m.do(t, "ams", "mesh", "rotate-ca", "--watch")
	require.NotEqual(t, oldCA, file("fra", "ca.crt"))
	m.do(t, "fra", "mesh", "rotate-secrets-key")
	s.during(func() {
		m.applyConfig(t, "word", "2")
		m.awaitConfig(t, "ams 1 2", "/config/secret/password") // a restart would change the first two
	})
	s.move("ams", api.MoveOptions{})
	s.finish()

	m.invite(t, "nyc")
	require.NoError(t, m.StopAgent(ctx, "fra"))
	m.forget("fra")
	m.do(t, "ams", "node", "rm", "nyc", "--force")
	m.forget("nyc")
	m.do(t, "ams", "mesh", "rotate-ca", "--watch")
	require.Contains(t, m.do(t, "ams", "mesh", "token", "ls", "-o", "json"), "node nyc, which made it, was removed")
	require.NotEqual(t, file("ams", "gossip.key"), file("fra", "gossip.key"))
	m.startNode(t, "fra")
	require.Equal(t, file("ams", "gossip.key"), file("fra", "gossip.key"))
	require.NotEqual(t, file("ams", "gossip.key"), file("nyc", "gossip.key"))
}
