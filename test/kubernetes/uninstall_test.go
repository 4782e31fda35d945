//go:build kubernetes

package kubernetes

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/kubelab"
)

// An uninstall that is interrupted can leave an agent that runs, but is no member any more. West is a server first, and then plain.
func TestUninstallResumesAfterTheClusterHasLeftTheMesh(t *testing.T) {
	e := newExclusiveEnv(t)
	nodes := e.meshNodes()
	resume := func() {
		t.Helper()
		e.on("ams", kubelab.NodeCLI, "node", "rm", "west-fra", "--force")
		require.NotContains(t, e.kubectl(west, "drover", "uninstall", inDroverNamespace), "node rm")
		require.NotContains(t, e.on("fra", "sh", "-c", showNodeConfig), "drover")
		require.NoError(t, e.lab.HelmInstall(e.ctx(), west))
	}
	resume()
	e.kubectl(west, "drover", "join", inDroverNamespace, "--mesh-context", east)
	resume()
	e.joinAsServer(west)
	require.Equal(t, nodes, e.meshNodes())
}

func TestUninstallThatTimesOutSaysHowToResume(t *testing.T) {
	e := newExclusiveEnv(t)
	t.Cleanup(e.awaitAgents)
	start := e.stop("fra", kubelab.Kubelet) // so the pod that looks for dependents never runs
	_, err := e.tryKubectl(west, "drover", "uninstall", inDroverNamespace, "--timeout=5s")
	requireExitCode(t, 4, err)
	require.ErrorContains(t, err, "the uninstall did not end in 5s")
	require.ErrorContains(t, err, "run it again to resume")
	start()
	e.runPod("ams", "web").migrate("--to-cluster", west)
}
