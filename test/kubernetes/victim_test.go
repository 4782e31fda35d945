//go:build kubernetes

package kubernetes

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/testapp"
)

// victimSpec reports each start of its container to a witness, and has a file system of each kind.
const victimSpec = `{
  runtimeClassName: drover, terminationGracePeriodSeconds: 2,
  containers: [{
    name: app, image: $IMAGE, command: [sh, -c, "wget -q -O /dev/null http://%s/ && exec testapp"], env: [{name: VICTIM, value: $NAMESPACE}],
    livenessProbe: {exec: {command: ["true"]}, periodSeconds: 2, timeoutSeconds: 20},
    volumeMounts: [{name: disk, mountPath: /disk}, {name: memory, mountPath: /memory}, {name: data, mountPath: /data}]}],
  volumes: [{name: disk, emptyDir: {}}, {name: memory, emptyDir: {medium: Memory}}, {name: data, %s}]`

const victimStatefulSet = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: $NAMESPACE}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: $NAMESPACE
  local: {path: /var/lib/$NAMESPACE}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], storageClassName: $NAMESPACE, volumeName: $NAMESPACE, resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: %s}}
`

// victim is the pod of a fault test, as it was before the move.
type victim struct {
	*pod
	before             testapp.State
	incoming, outgoing func() testapp.Result

	mu     sync.Mutex
	starts []int // for each start of its container, how many copies of the program existed then
}

// startVictim starts the pod web-0 on sourceNode, with open files and a connection in each direction.
func (e *env) startVictim(kind string) *victim {
	v := &victim{}
	var listener net.Listener
	address := e.address(lab.ClientSite) + ":0"
	require.NoError(e.t, e.lab.InNetwork(lab.ClientSite, func() (err error) { listener, err = net.Listen("tcp", address); return err }))
	e.t.Cleanup(func() { listener.Close() })
	go http.Serve(listener, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.starts = append(v.starts, len(e.victimNodes()))
	}))
	if kind == crossing {
		spec := fmt.Sprintf(victimSpec, listener.Addr(), "emptyDir: {}")
		e.apply(east, "{apiVersion: v1, kind: Pod, metadata: {name: web-0}, spec: "+spec+", nodeName: "+sourceNode+"}}")
	} else {
		e.t.Cleanup(e.removeVictimStatefulSet)
		e.on(sourceNode, "mkdir", "/var/lib/"+e.ns)
		e.apply(east, fmt.Sprintf(victimStatefulSet, sourceNode, fmt.Sprintf(victimSpec, listener.Addr(), "persistentVolumeClaim: {claimName: data}")))
	}
	v.pod = e.pod(east, "web-0")
	for _, dir := range []string{"tmp", "disk", "memory", "data"} {
		v.do("open?path=/" + dir + "/file&text=" + dir)
	}
	v.do("dirty?mib=4&pages=100")
	v.incoming, v.outgoing = e.connect(sourceNode, v.counter()), v.dial(e.serve(lab.ClientSite))
	v.before = v.state()
	return v
}

// removeVictimStatefulSet removes what would outlive the namespace: the claim's volumes, and their data.
func (e *env) removeVictimStatefulSet() {
	e.kubectl(east, "delete", "statefulset", "web", "--ignore-not-found", "--wait=false")
	var volumes corev1.PersistentVolumeList
	e.get(east, "/api/v1/persistentvolumes", &volumes)
	for _, pv := range volumes.Items {
		if pv.Spec.StorageClassName != e.ns || pv.Spec.Local == nil {
			continue
		}
		e.kubectl(east, "delete", "persistentvolume", pv.Name, "--wait=false")
		dir := pv.Spec.Local.Path
		if strings.HasPrefix(dir, "/var/lib/drover/kubelet/claims/") { // MOVE/CLAIM/data
			dir = filepath.Dir(filepath.Dir(dir))
		}
		e.on(pv.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values[0], "rm", "-rf", dir)
	}
}

// victimNodes returns the node of each process of the victim's program, whether it runs or is frozen.
func (e *env) victimNodes() (nodes []string) {
	for _, node := range e.lab.Nodes() {
		proc, _ := e.lab.Path(node, "/proc")
		dirs, _ := filepath.Glob(proc + "/[0-9]*")
		for _, dir := range dirs {
			if command, _ := os.ReadFile(dir + "/cmdline"); string(command) != "testapp\x00" {
				continue
			}
			if environment, _ := os.ReadFile(dir + "/environ"); bytes.Contains(environment, []byte("VICTIM="+e.ns+"\x00")) {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}

func (v *victim) requireStarts(want ...int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	require.Equal(v.e.t, want, v.starts, "how many other copies existed at each start of the container")
}

// requireAlive requires that the pod runs on a node, and only there, with all that it had.
func (v *victim) requireAlive(node string) {
	e, t := v.e, v.e.t
	p := e.pod(e.clusterOf(node), v.Name)
	require.Equal(t, node, p.Spec.NodeName)
	require.Equal(t, v.Status.PodIP, p.Status.PodIP)
	e.unbroken(v.incoming, v.outgoing)
	now := p.state()
	require.Equal(t, v.before.Boot, now.Boot)
	require.Equal(t, v.before.Files, now.Files)
	require.Zero(t, now.Corrupt)
	require.Equal(t, "tmpdiskmemorydata", p.exec("cat /tmp/file /disk/file /memory/file /data/file"))
	require.Equal(t, v.OwnerReferences, p.OwnerReferences)
	require.Zero(t, p.restarts())
	require.Equal(t, []string{node}, e.victimNodes())
	v.requireStarts(0)
	e.requireOnly(p)
}

// requireEnded requires that the pod has ended. If its workload replaces it, the new pod starts only after that, and has the claim.
func (v *victim) requireEnded(replaced bool) {
	e := v.e
	if !replaced {
		e.requireOnly(nil)
		require.Empty(e.t, e.victimNodes())
		v.requireStarts(0)
		return
	}
	e.eventually("the StatefulSet starts another pod", func() error {
		v.mu.Lock()
		defer v.mu.Unlock()
		if len(v.starts) < 2 {
			return os.ErrNotExist
		}
		return nil
	})
	p := e.pod(east, v.Name)
	require.Equal(e.t, "data", p.exec("cat /data/file"))
	v.requireStarts(0, 0)
	e.requireOnly(p)
}
