//go:build root

package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// In a strict mesh with two servers, the CA and the key for Secrets are replaced under a pod that moves. Then a host joins, and a
// server is removed while a plain node is off.
func TestKeysRotateWhileAPodMoves(t *testing.T) {
	m, ctx := bare(t, rotateName, 4), t.Context()
	file := func(site, name string) string { return m.inSite(t, site, "sha256sum /etc/drover/identity/"+name) }
	m.do(t, "ams", "mesh", "init", "prod", "--trust", "strict")
	m.startNode(t, "ams")
	m.settle(t, "fra", "ams", "--server")
	m.awaitServers(t, "ams", "fra")
	m.settle(t, "nyc", "fra")
	m.applyConfig(t, "word", "1")
	s, oldCA := m.script(t, "ams", []byte(configPod)), file("nyc", "ca.crt")
	m.forget("nyc")
	socket, err := m.Socket("fra")
	require.NoError(t, err)
	m.clients["nyc"] = api.NewClient(socket) // a plain node starts no moves

	_, err = m.clients["ams"].StartRotation(ctx, "ca")
	require.NoError(t, err)
	s.move("nyc", api.MoveOptions{})
	m.do(t, "ams", "mesh", "rotate-ca", "--watch")
	require.NotEqual(t, oldCA, file("nyc", "ca.crt"))
	m.do(t, "fra", "mesh", "rotate-secrets-key")
	s.during(func() {
		m.applyConfig(t, "word", "2")
		m.awaitConfig(t, "ams 1 2", "/config/secret/password") // a restart would change the first two
	})
	s.move("ams", api.MoveOptions{})
	s.finish()

	require.Equal(t, "fra", m.settle(t, "sin", "fra").AdmittedBy, "the second server has the new CA's key")
	require.Equal(t, file("ams", "ca.crt"), file("sin", "ca.crt"))

	m.invite(t, "fra")
	require.NoError(t, m.StopAgent(ctx, "nyc"))
	m.forget("nyc")
	m.do(t, "ams", "node", "rm", "fra", "--force")
	m.forget("fra")
	m.do(t, "ams", "mesh", "rotate-ca", "--watch")
	require.Contains(t, m.do(t, "ams", "mesh", "token", "ls", "-o", "json"), "node fra, which made it, was removed")
	require.NotEqual(t, file("ams", "gossip.key"), file("nyc", "gossip.key"))
	m.startNode(t, "nyc")
	require.Equal(t, file("ams", "gossip.key"), file("nyc", "gossip.key"))
	require.NotEqual(t, file("ams", "gossip.key"), file("fra", "gossip.key"))
}
