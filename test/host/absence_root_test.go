//go:build root

package host

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/transport"
)

// A plain node is off until its certificate has expired, and misses a new gossip key. The only server has signed its own
// certificate with a clock that was ahead.
func TestNodesWithInvalidCertificatesReturnByThemselves(t *testing.T) {
	m := bare(t, absentName, 3)
	sites := lab.SiteNames(3)
	server, plain, removed := sites[0], sites[1], sites[2]
	m.do(t, server, "mesh", "init", "prod", "--trust", "strict")
	m.startNode(t, server)
	m.settle(t, plain, server)
	m.settle(t, removed, server)
	require.NoError(t, m.load(t.Context(), plain, "nginx", images["nginx"]))
	_, err := m.clients[server].RunPod(t.Context(), scribe("till", "", "Always", "exec sleep 1d"), plain)
	require.NoError(t, err)
	m.awaitOutput(t, server, "^3\n$", "logs", "till")
	identity := func(site string) string {
		path, err := m.Path(site, "/etc/drover/identity")
		require.NoError(t, err)
		return path
	}
	for _, site := range []string{plain, removed} {
		require.NoError(t, m.StopAgent(t.Context(), site))
		fixture.Redate(t, identity(site), identity(server), fixture.Expired)
	}
	m.crash(t, plain)
	gossipKey := func() string { return m.inSite(t, server, "sha256sum /etc/drover/identity/gossip.key") }
	before := gossipKey()
	m.do(t, server, "node", "rm", removed, "--force")
	require.True(t, waitFor(func() bool { return gossipKey() != before }))
	require.NoError(t, m.StopAgent(t.Context(), server))
	fixture.Redate(t, identity(server), identity(server), fixture.Future)

	require.NoError(t, m.StartAgent(t.Context(), server))
	require.NoError(t, m.StartAgent(t.Context(), removed))
	m.boot(t, plain)
	require.NoError(t, m.StartAgent(t.Context(), plain))
	m.awaitOutput(t, server, "^3\n6\n$", "logs", "till")
	valid := func(site string) bool {
		id, err := transport.LoadIdentity(identity(site))
		return err == nil && id.ValidAt(time.Now())
	}
	require.True(t, waitFor(func() bool { return valid(server) && valid(plain) }))
	m.awaitLog(t, server, "the certificate of node "+removed+" expired")
	require.False(t, valid(removed))
	for _, command := range []string{"status", "doctor"} {
		m.awaitOutput(t, removed, "the clock of this node says", command)
	}
}
