//go:build kubernetes

package kubernetes

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/test/kubelab"
)

// The source stops waiting for a target whose API server is down. The target must then hand the pod to its workload by itself.
func TestDeploymentGetsItsPodAfterAnOutage(t *testing.T) {
	e := newExclusiveEnv(t)
	e.apply(east, workloadManifest("Deployment", 1))
	e.apply(west, workloadManifest("Deployment", 0))
	source := e.pod(east, "app=web")
	boot, client := source.state().Boot, e.connect(source.Spec.NodeName, source.counter())

	running := e.breakAt("fra", "target.complete")
	name := source.startMigration("--to-cluster", west)
	running.await()
	// A controller manager that outlived the outage would taint the node as unreachable, also for the next test.
	startControllers, startAPI := e.stop("fra", kubelab.ControllerManager), e.stop("fra", kubelab.APIServer)
	running.release()
	m := e.finished(east, name)
	require.Equal(t, v1alpha1.Succeeded, m.Status.Phase, m.Status.Message)
	require.Zero(t, e.replicas(east))
	e.unbroken(client)

	startAPI()
	startControllers()
	e.eventually("the ReplicaSet controls the pod", func() error {
		var now metav1.PartialObjectMetadata
		if err := e.tryGet(west, "pods/"+m.Status.TargetPod, &now); err != nil {
			return err
		}
		if owner := metav1.GetControllerOf(&now); owner == nil || owner.Kind != "ReplicaSet" {
			return fmt.Errorf("its controller is %v", owner)
		}
		return nil
	})
	p := e.moved(m)
	require.Equal(t, 1, e.replicas(west))
	require.Equal(t, boot, p.state().Boot)
	e.unbroken(client)
	e.requireOnly(p)

	// The agent's caches are stale until each watch has waited out its backoff. A restart refills them for the next test.
	e.signalAgent("fra", "KILL")
	e.awaitAgents()
}
