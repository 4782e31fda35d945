//go:build kubernetes

package kubernetes

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/test/kubelab"
)

// besideDB can move only together with the pod db. Its pod gets a new name in each move.
const besideDB = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, annotations: {drover.dev/replicas: managed}}
spec:
  replicas: %d
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web, part-of: shop}
      annotations: {drover.dev/max-latency: pod/db=2ms}
    spec:
      runtimeClassName: drover
      containers: [{name: app, image: $IMAGE}]
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {labelSelector: {matchLabels: {app: db}}, topologyKey: kubernetes.io/hostname}
`

// TestGroupAndRebalance moves two pods away from their client as a group, and lets the mesh bring them back. It needs only one node in
// each cluster.
func TestGroupAndRebalance(t *testing.T) {
	e := newExclusiveEnv(t)
	e.apply(east, fmt.Sprintf(besideDB, 1))
	db, web := e.runPod("ams", "db"), e.pod(east, "app=web")
	e.kubectl(east, "label", "pod", "db", "part-of=shop")
	between, client := web.dial(db.counter()), e.connect("ams", web.counter())

	_, err := db.tryMigrate("--to-cluster", west)
	require.ErrorContains(t, err, "drover.dev/max-latency", "the bound of a pod that has never moved holds for its peer too")

	together := []string{"drover", "migrate", "-l", "part-of=shop", "--together", "--to-cluster", west}
	out, err := e.tryKubectl(east, together...)
	require.Contains(t, fmt.Sprint(out, err), "has no Deployment web")
	require.Equal(t, db.UID, e.pod(east, "db").UID, "db could have moved, and stays with its group")
	e.unbroken(between, client)

	e.apply(west, fmt.Sprintf(besideDB, 0))
	e.kubectl(west, "rollout", "status", "deployment/web")
	e.kubectl(east, append(together, "--dry-run")...)
	t.Log(e.kubectl(east, together...))
	require.Equal(t, e.pod(west, "db").Spec.NodeName, e.pod(west, "app=web").Spec.NodeName)
	e.unbroken(between, client)
	db.gone()

	e.eventually("the mesh has measured the client", func() error {
		if plan := e.on("ams", kubelab.NodeCLI, "rebalance", "-n", e.ns); !strings.Contains(plan, "db."+e.ns) {
			return errors.New(plan)
		}
		return nil
	})
	t.Log(e.on("ams", kubelab.NodeCLI, "rebalance", "-n", e.ns, "--apply"))
	require.Equal(t, []string{"ams", "ams"}, []string{e.pod(east, "db").Spec.NodeName, e.pod(east, "app=web").Spec.NodeName})
	e.unbroken(between, client)
	require.Regexp(t, `^g-\S+ g-\S+$`, e.kubectl(west, "get", "migrations", "-o=jsonpath={.items[*].spec.group}"))
}

// TestSiteDrain empties another cluster of pods that have never moved. It needs only one node in each cluster.
func TestSiteDrain(t *testing.T) {
	e := newExclusiveEnv(t)
	node := e.lab.Clusters()[1].Nodes[0]
	free, bound := e.runPod(node, "free"), e.runPod(node, "bound")
	e.kubectl(west, "annotate", "pod", "bound", "drover.dev/sites="+west)
	client := e.connect(node, free.counter())
	cordoned := func() bool {
		var n corev1.Node
		e.get(west, "/api/v1/nodes/"+node, &n)
		return n.Spec.Unschedulable
	}
	site := func(args ...string) (string, error) {
		out, err := e.tryOn("ams", append([]string{kubelab.NodeCLI, "site"}, args...)...)
		t.Log(args, "\n", out, err)
		return fmt.Sprint(out, err), err
	}
	t.Cleanup(func() { _, _ = site("undrain", west) })

	_, err := bound.tryMigrate("--to-cluster", east)
	require.ErrorContains(t, err, "drover.dev/sites")
	out, _ := site("drain", west, "--dry-run")
	require.Contains(t, out, "free."+e.ns)
	require.False(t, cordoned())

	out, err = site("drain", west)
	require.Error(t, err, "one pod has stayed")
	require.Contains(t, out, "drover.dev/sites")
	require.True(t, cordoned())
	require.Equal(t, bound.UID, e.pod(west, "bound").UID)
	require.Equal(t, free.Status.PodIP, e.pod(east, "free").Status.PodIP)
	require.Regexp(t, `mesh-.*free.*Succeeded`, e.kubectl(west, "get", "migrations"))
	free.gone()

	_, err = site("undrain", west, "--return")
	require.NoError(t, err)
	require.False(t, cordoned())
	require.Equal(t, node, e.pod(west, "free").Spec.NodeName)
	e.unbroken(client)
}
