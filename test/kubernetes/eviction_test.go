//go:build kubernetes

package kubernetes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/test/kubelab"
)

// evictablePod is a pod on ams with an eviction policy. Without the RuntimeClass it can't move.
func evictablePod(name, policy, runtimeClass string) string {
	return fmt.Sprintf(`
---
apiVersion: v1
kind: Pod
metadata: {name: %s, labels: {app: %[1]s, test: $NAMESPACE}, annotations: {drover.dev/on-eviction: %q}}
spec:
  runtimeClassName: %s
  nodeName: ams
  terminationGracePeriodSeconds: 1
  containers: [{name: app, image: $IMAGE}]
`, name, policy, runtimeClass)
}

// noDisruptions is a budget that forbids every eviction of an app.
func noDisruptions(app string) string {
	return fmt.Sprintf("\n---\n{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: %s}, spec: {minAvailable: 1, selector: {matchLabels: {app: %[1]s}}}}\n", app)
}

// tryEvict sends one request to the eviction API.
func (p *pod) tryEvict() error {
	body := filepath.Join(p.e.t.TempDir(), "eviction.json")
	require.NoError(p.e.t, os.WriteFile(body, fmt.Appendf(nil, `{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, p.Name), 0o600))
	_, err := p.e.tryKubectl(p.cluster, "create", "--raw=/api/v1/namespaces/"+p.Namespace+"/pods/"+p.Name+"/eviction", "--filename="+body)
	return err
}

func TestDrainMovesPodsThatOptIn(t *testing.T) {
	e := newExclusiveEnv(t)
	t.Cleanup(func() { e.kubectl(east, "uncordon", "ams") })
	e.apply(east, evictablePod("bare", "migrate", "drover")+evictablePod("unmovable", "migrate-or-evict", "null")+evictablePod("other", "", "drover")+`
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db, test: $NAMESPACE}, annotations: {drover.dev/on-eviction: migrate-or-evict}}
    spec:
      runtimeClassName: drover
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, preference: {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [ams]}]}}
      containers: [{name: app, image: $IMAGE}]
`)
	e.pods(east, "test="+e.ns, 4)
	bare, db := e.pod(east, "bare"), e.pod(east, "db-0")
	require.Equal(t, "ams", db.Spec.NodeName)
	toBare, toDB := e.connect("nyc", bare.counter()), e.connect("nyc", db.counter())
	drain := []string{"drain", "ams", "--pod-selector=test=" + e.ns, "--force", "--timeout=2m"}
	var migrations v1alpha1.MigrationList

	e.kubectl(east, append(drain, "--dry-run=server")...)
	e.get(east, migrationResource, &migrations)
	require.Empty(t, migrations.Items)

	e.apply(east, noDisruptions("bare"))
	e.kubectl(east, drain...)
	for _, p := range e.pods(east, "test="+e.ns, 2) {
		require.Equal(t, "nyc", p.Spec.NodeName)
		require.Zero(t, p.restarts())
	}
	e.unbroken(toBare, toDB)
	e.get(east, migrationResource, &migrations)
	var outcomes []string
	for _, m := range migrations.Items {
		outcomes = append(outcomes, m.Spec.Pod+" "+string(m.Status.Phase))
	}
	require.ElementsMatch(t, []string{"bare Succeeded", "db-0 Succeeded", "unmovable Refused"}, outcomes)
}

func TestEvictionOfAPodThatCannotMove(t *testing.T) {
	e := newEnv(t)
	e.apply(east, evictablePod("kept", "migrate", "null")+evictablePod("budgeted", "migrate-or-evict", "null")+noDisruptions("budgeted"))
	for name, want := range map[string]string{"kept": "drover could not move pod kept", "budgeted": "disruption budget"} {
		p := e.pod(east, name)
		require.ErrorContains(t, p.tryEvict(), "drover is moving the pod")
		var migrations v1alpha1.MigrationList
		e.get(east, migrationResource, &migrations)
		for _, m := range migrations.Items {
			require.Equal(t, v1alpha1.Refused, e.finished(east, m.Name).Status.Phase)
		}
		err := p.tryEvict()
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, "TooManyRequests")
		require.Equal(t, p.UID, e.pod(east, name).UID)
	}
}

func TestEvictionsWhileDroverIsDown(t *testing.T) {
	e := newExclusiveEnv(t)
	selectNodes := func(value string) {
		e.kubectl(east, "patch", "daemonset", "drover", "--namespace="+kubelab.Namespace, `--patch={"spec": {"template": {"spec": {"nodeSelector": {"absent": `+value+`}}}}}`)
	}
	t.Cleanup(func() {
		selectNodes("null")
		e.awaitAgents()
	})
	selectNodes(`"true"`)
	e.eventually("the agents of east have stopped", func() error {
		var agents corev1.PodList
		e.get(east, "/api/v1/namespaces/"+kubelab.Namespace+"/pods", &agents)
		if len(agents.Items) > 0 {
			return errors.New(agents.Items[0].Name + " is still there")
		}
		return nil
	})

	e.apply(east, evictablePod("other", "", "drover")+evictablePod("protected", "migrate", "drover")+noDisruptions("protected"))
	other, protected := e.pod(east, "other"), e.pod(east, "protected")
	require.NoError(t, other.tryEvict())
	other.gone()
	require.ErrorContains(t, protected.tryEvict(), "disruption budget")
}
