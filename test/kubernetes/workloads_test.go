//go:build kubernetes

package kubernetes

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

// workloadManifest is a Deployment or StatefulSet named web that has handed its replicas to drover.
func workloadManifest(kind string, replicas int) string {
	return fmt.Sprintf(`
apiVersion: apps/v1
kind: %s
metadata: {name: web, annotations: {%s: managed}}
spec:
  replicas: %d
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      runtimeClassName: drover
      containers: [{name: app, image: $IMAGE, readinessProbe: {httpGet: {path: /ready, port: 8080}, periodSeconds: 1, timeoutSeconds: 10}}]
`, kind, annotation.Replicas, replicas)
}

// watchCreatedPods watches the test's namespace. The returned function stops that, and returns the pods created meanwhile.
func (e *env) watchCreatedPods(cluster string) func() []types.UID {
	var list corev1.PodList
	e.get(cluster, "pods", &list)
	version := list.ResourceVersion
	var created []types.UID
	// Each request goes on where the last one has ended, so no event is missed.
	watch := func() error {
		body, err := e.lab.Get(e.t.Context(), cluster, "/api/v1/namespaces/"+e.ns+"/pods?watch=1&allowWatchBookmarks=1&timeoutSeconds=3&resourceVersion="+version)
		for events := json.NewDecoder(bytes.NewReader(body)); err == nil; {
			var event struct {
				Type   string
				Object metav1.PartialObjectMetadata
			}
			if err = events.Decode(&event); errors.Is(err, io.EOF) {
				return nil
			} else if event.Type == "ERROR" {
				return fmt.Errorf("the watch failed: %s", body)
			}
			version = event.Object.ResourceVersion
			if event.Type == "ADDED" && !strings.HasPrefix(event.Object.Name, "drover-pull-") {
				created = append(created, event.Object.UID)
			}
		}
		return err
	}
	var stop atomic.Bool
	var watcher sync.WaitGroup
	var err error
	watcher.Go(func() {
		for last := false; !last && err == nil; err = watch() {
			last = stop.Load()
		}
	})
	e.t.Cleanup(watcher.Wait)
	return func() []types.UID {
		stop.Store(true)
		watcher.Wait()
		require.NoError(e.t, err)
		return created
	}
}

// moveReplica moves a workload's pod to a node. It requires that the program goes on, and that no other pod is created.
func (e *env) moveReplica(source *pod, node string) *pod {
	e.t.Helper()
	created := map[string]func() []types.UID{}
	for _, cluster := range []string{source.cluster, e.clusterOf(node)} {
		if created[cluster] == nil {
			created[cluster] = e.watchCreatedPods(cluster)
		}
	}
	before := source.state()
	p := source.migrate("--to-cluster", e.clusterOf(node), "--to-node", node)
	source.gone()
	after := p.state()
	require.Equal(e.t, before.Boot, after.Boot)
	require.Equal(e.t, before.Hostname, after.Hostname)
	require.Equal(e.t, source.Status.PodIP, p.Status.PodIP)
	require.Zero(e.t, p.restarts())
	require.Equal(e.t, metav1.GetControllerOf(source).Kind, metav1.GetControllerOf(p).Kind)
	var all []types.UID
	for _, result := range created {
		all = append(all, result()...)
	}
	require.Equal(e.t, []types.UID{p.UID}, all, "the pods that were created")
	return p
}

func otherEastNode(p *pod) string {
	if p.Spec.NodeName == "ams" {
		return "nyc"
	}
	return "ams"
}

func TestDeploymentWithinCluster(t *testing.T) {
	e := newEnv(t)
	e.apply(east, workloadManifest("Deployment", 2))
	pods := e.pods(east, "app=web", 2)
	// A ReplicaSet with a pod too many would delete this one first.
	sibling := pods[1]
	sibling.do("ready?value=false")
	e.kubectl(east, "wait", "--for=condition=Ready=false", "pod/"+sibling.Name)

	p := e.moveReplica(pods[0], otherEastNode(pods[0]))

	sibling.do("ready?value=true")
	now := e.pods(east, "app=web", 2)
	require.ElementsMatch(t, []types.UID{p.UID, sibling.UID}, []types.UID{now[0].UID, now[1].UID})
	require.Equal(t, sibling.OwnerReferences, p.OwnerReferences)
	var deployment appsv1.Deployment
	e.get(east, "apps/v1:deployments/web", &deployment)
	require.EqualValues(t, 1, deployment.Generation)
	var set appsv1.ReplicaSet
	e.get(east, "apps/v1:replicasets/"+p.OwnerReferences[0].Name, &set)
	require.EqualValues(t, 1, set.Generation)

	// The ReplicaSet can create pods again.
	e.kubectl(east, "delete", "pod", p.Name, "--wait=false")
	e.pods(east, "app=web", 2)
}

func TestStatefulSetWithinCluster(t *testing.T) {
	e := newEnv(t)
	e.apply(east, workloadManifest("StatefulSet", 1))
	source := e.pod(east, "web-0")
	// The clone fits only in place of the source.
	e.apply(east, "{apiVersion: v1, kind: ResourceQuota, metadata: {name: pods}, spec: {hard: {pods: 1}}}")
	e.kubectl(east, "wait", "--for=jsonpath={.status.used.pods}=1", "resourcequota/pods")

	p := e.moveReplica(source, otherEastNode(source))

	require.Equal(t, "web-0", p.Name)
	require.Equal(t, source.OwnerReferences, p.OwnerReferences)
	var set appsv1.StatefulSet
	e.get(east, "apps/v1:statefulsets/web", &set)
	require.EqualValues(t, 1, set.Generation)

	// The name is free again.
	e.kubectl(east, "delete", "pod", p.Name, "--wait=false")
	p.gone()
	e.pod(east, "web-0")
}

func TestJobWithinCluster(t *testing.T) {
	for _, mode := range []string{"NonIndexed", "Indexed"} {
		t.Run(mode, func(t *testing.T) {
			e := newEnv(t)
			e.apply(east, fmt.Sprintf(`
apiVersion: batch/v1
kind: Job
metadata: {name: work}
spec:
  completionMode: %s
  completions: 1
  backoffLimit: 0
  template:
    spec: {runtimeClassName: drover, restartPolicy: Never, containers: [{name: app, image: $IMAGE}]}
`, mode))
			source := e.pod(east, "job-name=work")

			p := e.moveReplica(source, otherEastNode(source))

			var job batchv1.Job
			e.get(east, "batch/v1:jobs/work", &job)
			require.Equal(t, []int32{1, 0, 0}, []int32{job.Status.Active, job.Status.Succeeded, job.Status.Failed})
			p.do("exit?status=0")
			e.kubectl(east, "wait", "--for=condition=Complete", "job/work", "--timeout="+waitTimeout.String())
			e.get(east, "batch/v1:jobs/work", &job)
			require.Equal(t, []int32{1, 0}, []int32{job.Status.Succeeded, job.Status.Failed})
			require.EqualValues(t, 1, job.Generation)
		})
	}
}

// replicas returns how many replicas the Deployment web asks for in a cluster.
func (e *env) replicas(cluster string) int {
	var deployment appsv1.Deployment
	e.get(cluster, "apps/v1:deployments/web", &deployment)
	return int(*deployment.Spec.Replicas)
}

func TestDeploymentAcrossClusters(t *testing.T) {
	e := newEnv(t)
	e.apply(east, workloadManifest("Deployment", 2))
	e.apply(west, workloadManifest("Deployment", 0))
	pods := e.pods(east, "app=web", 2)

	p := e.moveReplica(pods[0], "fra")
	require.Equal(t, []int{1, 1}, []int{e.replicas(east), e.replicas(west)})
	require.Equal(t, pods[1].UID, e.pod(east, "app=web").UID)

	e.moveReplica(p, "nyc")
	require.Equal(t, []int{2, 0}, []int{e.replicas(east), e.replicas(west)})
	e.pods(east, "app=web", 2)
}

func TestStatefulSetAcrossClusters(t *testing.T) {
	e := newEnv(t)
	e.apply(east, workloadManifest("StatefulSet", 2))
	e.apply(west, workloadManifest("StatefulSet", 0))
	e.pods(east, "app=web", 2)

	for moved, name := range []string{"web-1", "web-0"} {
		p := e.moveReplica(e.pod(east, name), "fra")
		require.Equal(t, name, p.Name)
		var from, to appsv1.StatefulSet
		e.get(east, "apps/v1:statefulsets/web", &from)
		e.get(west, "apps/v1:statefulsets/web", &to)
		require.EqualValues(t, 1-moved, *from.Spec.Replicas)
		require.EqualValues(t, 1+moved, *to.Spec.Replicas)
		require.Equal(t, to.Status.UpdateRevision, p.Labels[appsv1.StatefulSetRevisionLabel], "another revision would be replaced")
	}
	e.pods(west, "app=web", 2)
}

// requireRefused requires that a move is refused for each of the reasons, with a fix.
func (p *pod) requireRefused(flag string, reasons ...string) {
	t := p.e.t
	t.Helper()
	m, err := p.tryMigrate(flag)
	require.Error(t, err)
	require.Equal(t, v1alpha1.Refused, m.Status.Phase, "%v: %+v", err, m.Status)
	for _, reason := range reasons {
		require.True(t, slices.ContainsFunc(m.Status.Refusals, func(r v1alpha1.Refusal) bool { return strings.Contains(r.Reason, reason) && r.Fix != "" }),
			"no refusal says %q: %+v", reason, m.Status.Refusals)
	}
}

func TestWorkloadRefusals(t *testing.T) {
	e := newEnv(t)
	e.apply(east, workloadManifest("Deployment", 1))
	p := e.pod(east, "app=web")
	const toWest = "--to-cluster=west"
	p.requireRefused(toWest, "cluster west has no Deployment web")

	e.apply(west, strings.NewReplacer("managed", "kept", "periodSeconds: 1", "periodSeconds: 2").Replace(workloadManifest("Deployment", 0)))
	p.requireRefused(toWest, "in cluster west has not handed its replicas", "differs between clusters east and west, in its containers")

	e.kubectl(east, "annotate", "deployment", "web", annotation.Replicas+"-")
	p.requireRefused(toWest, "in cluster east has not handed its replicas")

	e.apply(east, "{apiVersion: v1, kind: ResourceQuota, metadata: {name: pods}, spec: {hard: {pods: 1}}}")
	e.kubectl(east, "wait", "--for=jsonpath={.status.used.pods}=1", "resourcequota/pods")
	p.requireRefused("--to-node="+otherEastNode(p), "exceeded quota")
	require.Equal(t, p.UID, e.pod(east, "app=web").UID)
}

func TestPodRefusals(t *testing.T) {
	e := newEnv(t)
	e.apply(east, `
{apiVersion: v1, kind: ServiceAccount, metadata: {name: web}}
---
{apiVersion: v1, kind: Secret, metadata: {name: settings}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  runtimeClassName: drover
  serviceAccountName: web
  nodeSelector: {kubernetes.io/hostname: ams}
  containers: [{name: app, image: $IMAGE, envFrom: [{secretRef: {name: settings}}]}]
`)
	p := e.pod(east, "web")
	const toWest = "--to-cluster=west"
	const policy = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {matchLabels: {app: web}}}}"
	e.apply(west, policy)
	p.requireRefused(toWest, `serviceaccount "web" not found`, "no Secret settings", "nodeSelector", "NetworkPolicy deny in cluster west")

	e.apply(west, "{apiVersion: v1, kind: ServiceAccount, metadata: {name: web}}")
	e.apply(west, "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeSelector: {example.com/none: none}, containers: [{name: app, image: $IMAGE}]}}")
	p.requireRefused(toWest, "has a pod web")

	e.kubectl(west, "annotate", "namespace", e.ns, "--overwrite", annotation.AcceptFrom+"=north")
	p.requireRefused(toWest, "that accepts pods from cluster east")

	require.Equal(t, p.UID, e.pod(east, "web").UID)
	require.Zero(t, p.restarts())
}

// A pod that keeps its name must not lose its Pod object to a node that can't run it.
func TestImageMissingOnTarget(t *testing.T) {
	e := newEnv(t)
	image := "localhost/" + e.ns + ":1"
	e.on("ams", "ctr", "--namespace=k8s.io", "images", "tag", suite.image, image)
	t.Cleanup(func() { e.on("ams", "ctr", "--namespace=k8s.io", "images", "remove", image) })
	e.apply(east, fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {runtimeClassName: drover, nodeName: ams, containers: [{name: app, image: %q, imagePullPolicy: Never}]}
`, image))
	p := e.pod(east, "web")
	boot := p.state().Boot

	for _, target := range []string{"--to-node=nyc", "--to-cluster=west"} {
		m, err := p.tryMigrate(target)
		require.Error(t, err)
		require.Contains(t, m.Status.Message, "can't get the image of container app: ErrImageNeverPull")
		require.Equal(t, p.UID, e.pod(east, "web").UID)
		require.Equal(t, boot, p.state().Boot)
	}
}
