//go:build root

package host

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/workload"
)

func TestAPodMovesWithItsSidecarProxy(t *testing.T) {
	m := begin(t)
	m.loadWithScripts(t, "proxy", workload.ProxyPackages()...)
	const manifest = `{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {terminationGracePeriodSeconds: 0, restartPolicy: Never,
		containers: [{name: main, image: python, command: [python3, -B, /scripts/proxied.py, %q]}], %s}}`
	for _, backend := range []string{"nft", "legacy"} {
		peer := m.script(t, "nyc", fmt.Appendf(nil, manifest, "peer-"+backend, "", ""))
		s := m.script(t, "ams", fmt.Appendf(nil, manifest, backend, peer.pod.Address, workload.Proxy("proxy", backend,
			"-A PREROUTING -p tcp --dport 81 -j REDIRECT --to-ports 15081",
			"-A PREROUTING -p tcp --dport 82 -j REDIRECT --to-ports 15082",
			"-A OUTPUT -p tcp --dport 83 -j REDIRECT --to-ports 15083")))
		peer.during(func() {
			s.during(func() {
				met := m.meet(t, "ams", "source.dumped", func() {
					_, err := m.clients["nyc"].CancelMigration(t.Context(), backend)
					assert.NoError(t, err)
				})
				_, err := m.migrate(t.Context(), t, "ams", backend, "fra")
				require.True(t, met(), "%v", err)
				require.Equal(t, api.Aborted, api.AsError(err).Code, "%v", err)
			})
		})
		peer.during(func() { require.Empty(t, s.move("fra", api.MoveOptions{}).Warnings) })
		peer.during(func() { s.move("nyc", api.MoveOptions{Mode: "stop-copy"}) })
		peer.finish()
		s.during(func() {
			saved, err := m.clients["nyc"].CreateCheckpoint(t.Context(), backend, "")
			require.NoError(t, err)
			_, err = m.clients["nyc"].RestoreCheckpoint(t.Context(), saved.Name, "")
			require.NoError(t, err)
			require.NoError(t, m.clients["nyc"].RemoveCheckpoint(t.Context(), saved.Name))
		})
		s.finish()
	}
}

// A program that reloads its firewall has no rules for a moment, and the last scan may fall into that moment.
func TestRulesAddedJustBeforeTheFreezeAreNotLost(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", []byte(`{apiVersion: v1, kind: Pod, metadata: {name: guarded}, spec: {terminationGracePeriodSeconds: 0,
		containers: [{name: main, image: python, command: [python3, -c, "import signal; signal.pause()"], securityContext: {capabilities: {add: [NET_ADMIN]}}}]}}`))
	_, err := m.migrate(t.Context(), t, "ams", "guarded", "fra")
	require.NoError(t, err)

	pid := m.processes(t, "fra", s.pod.UID, "*")[0]
	met := m.meet(t, "fra", "source.final", func() {
		out, err := exec.CommandContext(t.Context(), "nsenter", "--net", "--target", pid, "nft", "add table inet guard").CombinedOutput()
		assert.NoError(t, err, "%s", out)
	})
	_, err = m.migrate(t.Context(), t, "fra", "guarded", "ams")
	require.True(t, met(), "%v", err)
	require.ErrorContains(t, err, "the pod got a packet filter just before the freeze")
	require.Equal(t, api.Aborted, api.AsError(err).Code, "%v", err)

	m.awaitSettled(t, "guarded")
	_, err = m.migrate(t.Context(), t, "fra", "guarded", "ams")
	require.NoError(t, err)
	s.configure("nft list table inet guard")
}
