//go:build kubernetes

package kubernetes

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/test/kubelab"
)

// The target's kubelet gives every pod the runtime's seccomp profile, and the source's none.
func TestPodDoesNotEscapeTheTargetsConfinement(t *testing.T) {
	e := newExclusiveEnv(t)
	configure := func(script string) {
		e.on("nyc", "sed", "-i", script, "/etc/kubernetes/kubelet.yaml")
		e.restart("nyc", kubelab.Kubelet)
	}
	t.Cleanup(func() { configure("/^seccompDefault/d"); e.awaitAgents() })
	configure("$a seccompDefault: true")
	const limits = "grep -E '^(Seccomp|NoNewPrivs|Cap...):' /proc/1/status"
	confined := e.runPod("nyc", "confined")
	before := confined.exec(limits)
	require.Regexp(t, `Seccomp:\s2`, before)

	free := e.runPod("ams", "free")
	boot, client := free.state().Boot, e.connect("ams", free.counter())
	m, err := free.tryMigrate("--to-node", "nyc")
	require.Error(t, err)
	require.Equal(t, v1alpha1.Failed, m.Status.Phase)
	require.Contains(t, m.Status.Message, "it has no seccomp filter, and the target requires one")
	free = e.pod(east, "free")
	require.Equal(t, "ams", free.Spec.NodeName)
	require.Equal(t, boot, free.state().Boot)
	e.unbroken(client)

	require.Equal(t, before, confined.migrate("--to-node", "ams").exec(limits))
}
