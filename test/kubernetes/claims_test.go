//go:build kubernetes

package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

const claimOnVolume = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: $NAMESPACE-%[1]s, annotations: {pv.kubernetes.io/provisioned-by: example.com/disks}}
spec: {capacity: {storage: 1Gi}, accessModes: [%[2]s], storageClassName: test, persistentVolumeReclaimPolicy: Delete, %[3]s}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %[1]s}
spec: {accessModes: [%[2]s], storageClassName: test, volumeName: $NAMESPACE-%[1]s, resources: {requests: {storage: 1Gi}}}
`

const podOnClaim = `
apiVersion: v1
kind: Pod
metadata: {name: %s}
spec:
  runtimeClassName: drover
  nodeName: ams
  containers: [{name: app, image: $IMAGE, volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: %s}}]
`

const statefulSetOnClaim = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], storageClassName: test, resources: {requests: {storage: 1Gi}}}
  template:
    metadata: {labels: {app: db}}
    spec:
      runtimeClassName: drover
      terminationGracePeriodSeconds: 1
      securityContext: {runAsUser: 1000, fsGroup: 2000}
      containers: [{name: app, image: $IMAGE, volumeMounts: [{name: data, mountPath: /data}, {name: data, mountPath: /logs, subPath: logs}]}]
`

// newClaimsEnv also removes the test's volumes and their data, as an administrator would, after the check for leaks.
func newClaimsEnv(t *testing.T, newEnv func(*testing.T) *env) (e *env) {
	t.Cleanup(func() {
		if e == nil {
			return
		}
		for _, c := range e.lab.Clusters() {
			for _, pv := range e.volumes(c.Name) {
				if dir := filepath.Dir(filepath.Dir(volumePath(pv))); filepath.Dir(dir) == shim.Dir+"/claims" {
					for _, node := range c.Nodes {
						e.on(node, "rm", "-rf", dir)
					}
				}
				e.kubectl(c.Name, "delete", "pv", pv.Name, "--wait=false")
			}
		}
		e.on("ams", "rm", "-rf", "/var/lib/"+e.ns)
	})
	e = newEnv(t)
	return e
}

// localClaim makes a claim in east on a directory of ams, as a volume of the type "local" or "hostPath". It returns the directory.
func (e *env) localClaim(name, kind string) string {
	dir := "/var/lib/" + e.ns + "/" + name
	e.on("ams", "mkdir", "-p", dir)
	e.apply(east, fmt.Sprintf(claimOnVolume, name, corev1.ReadWriteOnce, fmt.Sprintf(
		"%s: {path: %s}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [ams]}]}]}}", kind, dir)))
	return dir
}

// volumes returns the volumes that refer to the test's claims.
func (e *env) volumes(cluster string) []corev1.PersistentVolume {
	var list corev1.PersistentVolumeList
	e.get(cluster, "/api/v1/persistentvolumes", &list)
	return slices.DeleteFunc(list.Items, func(pv corev1.PersistentVolume) bool {
		return pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.Namespace != e.ns
	})
}

func volumePath(pv corev1.PersistentVolume) string {
	switch {
	case pv.Spec.Local != nil:
		return pv.Spec.Local.Path
	case pv.Spec.HostPath != nil:
		return pv.Spec.HostPath.Path
	}
	return ""
}

// requireVolumes waits until the test's volumes are as wanted. Each is described by its role, node, phase and reclaim policy.
func (e *env) requireVolumes(cluster string, want ...string) {
	e.t.Helper()
	slices.Sort(want)
	e.eventually(fmt.Sprintf("%s has the volumes %q", cluster, want), func() error {
		var got []string
		for _, pv := range e.volumes(cluster) {
			node := pv.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values[0]
			got = append(got, strings.TrimSpace(fmt.Sprint(pv.Labels["drover.dev/volume"], " ", node, " ", pv.Status.Phase, " ", pv.Spec.PersistentVolumeReclaimPolicy)))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("it has %q", got)
		}
		return nil
	})
}

func (e *env) boundClaim(cluster, name string) (claim corev1.PersistentVolumeClaim, pv corev1.PersistentVolume) {
	e.t.Helper()
	e.get(cluster, "persistentvolumeclaims/"+name, &claim)
	require.Equal(e.t, corev1.ClaimBound, claim.Status.Phase)
	e.get(cluster, "/api/v1/persistentvolumes/"+claim.Spec.VolumeName, &pv)
	return claim, pv
}

func TestAStatefulSetsLocalClaimMovesAndReturns(t *testing.T) {
	e := newClaimsEnv(t, newEnv)
	original := e.localClaim("data-db-0", "local")
	e.apply(east, statefulSetOnClaim)
	p := e.pod(east, "db-0")
	p.do("open?path=/data/file&text=a")
	p.do("open?path=/logs/file&text=log")
	boot := p.state().Boot
	before, _ := e.boundClaim(east, "data-db-0")

	p = p.migrate("--to-node", "nyc")
	p.do("open?path=/data/file&text=b")
	e.requireVolumes(east, "copy nyc Bound Retain", "retained ams Released Retain")
	claim, pv := e.boundClaim(east, "data-db-0")
	require.Equal(t, before.UID, claim.UID)
	require.Equal(t, "ab", e.on("nyc", "cat", volumePath(pv)+"/file"))
	require.Equal(t, "a", e.on("ams", "cat", original+"/file"))

	p = p.migrate("--to-node", "ams")
	p.do("open?path=/data/file&text=c")
	e.requireVolumes(east, "copy ams Bound Retain", "retained ams Released Retain", "retained nyc Released Retain")
	require.Equal(t, boot, p.state().Boot)
	require.Zero(t, p.restarts())

	p.do("exit?status=1")
	e.eventually("the container restarts", func() error {
		if p.restarts() == 0 {
			return fmt.Errorf("it has not")
		}
		return nil
	})
	require.NotEqual(t, boot, p.state().Boot)
	require.Equal(t, "abclog", p.exec("cat /data/file /logs/file"))

	e.kubectl(east, "delete", "pod", "db-0")
	p = e.pod(east, "db-0")
	require.Equal(t, "ams", p.Spec.NodeName)
	require.Equal(t, "abclog", p.exec("cat /data/file /logs/file"))
	e.kubectl(east, "delete", "statefulset", "db")
}

func TestALocalClaimMovesToAnotherClusterAndBack(t *testing.T) {
	e := newClaimsEnv(t, newEnv)
	e.localClaim("data", "hostPath")
	e.apply(east, fmt.Sprintf(podOnClaim, "web", "data"))
	source := e.pod(east, "web")
	source.do("open?path=/data/file&text=a")
	before, _ := e.boundClaim(east, "data")

	p := source.migrate("--to-cluster", west)
	p.do("open?path=/data/file&text=b")
	e.requireVolumes(west, "copy fra Bound Retain")
	e.requireVolumes(east, "moved-away moved_to_another_cluster Bound Retain", "retained ams Released Retain")
	_, pv := e.boundClaim(west, "data")
	require.Equal(t, "ab", e.on("fra", "cat", volumePath(pv)+"/file"))

	e.apply(east, strings.Replace(fmt.Sprintf(podOnClaim, "mistake", "data"), "  nodeName: ams\n", "", 1))
	e.kubectl(east, "wait", "pod/mistake", "--for=condition=PodScheduled=false")
	e.kubectl(east, "delete", "pod/mistake")
	source.gone()

	p = p.migrate("--to-cluster", east, "--to-node", "nyc")
	p.do("open?path=/data/file&text=c")
	e.requireVolumes(east, "copy nyc Bound Retain", "retained ams Released Retain")
	e.requireVolumes(west, "moved-away moved_to_another_cluster Bound Retain", "retained fra Released Retain")
	claim, pv := e.boundClaim(east, "data")
	require.Equal(t, before.UID, claim.UID)
	require.Equal(t, "abc", e.on("nyc", "cat", volumePath(pv)+"/file"))
}

func TestAnAbortLeavesALocalClaimAsItWas(t *testing.T) {
	e := newClaimsEnv(t, newExclusiveEnv)
	original := e.localClaim("data", "local")
	e.apply(east, fmt.Sprintf(podOnClaim, "web", "data"))
	p := e.pod(east, "web")
	p.do("open?path=/data/file&text=a")
	boot := p.state().Boot
	claim, pv := e.boundClaim(east, "data")

	for _, to := range [][2]string{{west, "fra"}, {east, "nyc"}} {
		at := e.breakAt("ams", "source.freeze")
		name := p.startMigration("--to-cluster", to[0], "--to-node", to[1])
		at.await()
		e.requireVolumes(to[0], "interim "+to[1]+" Bound Retain")
		copies := filepath.Dir(volumePath(e.volumes(to[0])[0]))
		e.kubectl(east, "drover", "cancel", name)
		at.release()

		e.requireVolumes(east, "ams Bound Delete")
		e.requireVolumes(west)
		claimNow, pvNow := e.boundClaim(east, "data")
		require.Equal(t, []any{claim.UID, claim.Annotations, claim.Spec}, []any{claimNow.UID, claimNow.Annotations, claimNow.Spec})
		require.Equal(t, []any{pv.Labels, pv.Annotations, pv.Spec}, []any{pvNow.Labels, pvNow.Annotations, pvNow.Spec})
		p = e.pod(east, "web")
		p.do("open?path=/data/file&text=a")
		require.Equal(t, boot, p.state().Boot)
		e.eventually("the partial copy is gone", func() error {
			_, err := e.tryOn(to[1], "test", "!", "-e", copies)
			return err
		})
	}
	require.Equal(t, "aaa", e.on("ams", "cat", original+"/file"))
	require.Empty(t, e.kubectl(west, "get", "pvc", "--output=name"))
}

func TestReadWriteManyStorageIsMountedAgain(t *testing.T) {
	e := newClaimsEnv(t, newEnv)
	shared := t.TempDir() // the lab's sites all see it
	storage := fmt.Sprintf(claimOnVolume, "data", corev1.ReadWriteMany, "hostPath: {path: "+shared+"}")
	e.apply(east, storage+"---"+fmt.Sprintf(podOnClaim, "web", "data"))
	p := e.pod(east, "web")
	p.do("open?path=/data/file&text=a")
	_, before := e.boundClaim(east, "data")

	p = p.migrate("--to-node", "nyc")
	p.do("open?path=/data/file&text=b")
	p.requireRefusedFor([]string{"cluster west has no bound claim data"}, "--to-cluster", west)
	e.apply(west, storage)
	e.kubectl(west, "wait", "pvc/data", "--for=jsonpath={.status.phase}=Bound")
	p = p.migrate("--to-cluster", west)
	p.do("open?path=/data/file&text=c")

	text, err := os.ReadFile(filepath.Join(shared, "file"))
	require.NoError(t, err)
	require.Equal(t, "abc", string(text))
	_, after := e.boundClaim(east, "data")
	require.Equal(t, before.ResourceVersion, after.ResourceVersion)
}

func (p *pod) requireRefusedFor(reasons []string, flags ...string) {
	p.e.t.Helper()
	m, _ := p.tryMigrate(flags...)
	require.Equal(p.e.t, v1alpha1.Refused, m.Status.Phase, m.Status.Message)
	for _, reason := range reasons {
		require.Contains(p.e.t, fmt.Sprint(m.Status.Refusals), reason)
	}
}

func TestVolumesThatCannotMoveAreRefusedByName(t *testing.T) {
	e := newClaimsEnv(t, newEnv)
	dir := e.localClaim("data", "local")
	// The kubelet mounts only the volumes that a container uses, so the disk needs no driver.
	e.apply(east, fmt.Sprintf(claimOnVolume, "disk", corev1.ReadWriteOnce, "csi: {driver: disks.example.com, volumeHandle: one}")+"---"+
		fmt.Sprintf(podOnClaim, "backup", "data")+`---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  runtimeClassName: drover
  nodeName: ams
  containers: [{name: app, image: $IMAGE, volumeMounts: [{name: data, mountPath: /data}, {name: host, mountPath: /host}]}]
  volumes:
    - {name: data, persistentVolumeClaim: {claimName: data}}
    - {name: disk, persistentVolumeClaim: {claimName: disk}}
    - {name: host, hostPath: {path: `+dir+`}}
    - {name: inline, csi: {driver: disks.example.com}}
`)
	e.pod(east, "backup")
	e.kubectl(east, "wait", "pvc/disk", "--for=jsonpath={.status.phase}=Bound")
	e.pod(east, "web").requireRefusedFor([]string{
		"claim data is on local storage, and the pod backup uses it too", "claim disk is on the volume " + e.ns + "-disk (CSI driver disks.example.com)",
		"volume host is the hostPath " + dir, "volume inline is an inline CSI volume",
	}, "--to-node", "nyc")
}
