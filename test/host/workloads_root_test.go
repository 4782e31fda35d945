//go:build root

package host

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// workloadManifests has one workload of each kind. The pod of db notes each start and stop of its version in its volume.
const workloadManifests = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      nodeName: fra
      containers:
      - name: main
        image: nginx
        command: [sh, -c, 'trap "echo stop VERSION >> /data/log; exit" TERM QUIT; echo start VERSION >> /data/log; sleep 1d & wait']
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cache}
spec:
  replicas: 3
  selector: {matchLabels: {app: cache}}
  template:
    metadata: {labels: {app: cache}}
    spec:
      terminationGracePeriodSeconds: 1
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: cache}}}
      initContainers: [{name: first, image: nginx, command: [sh, -c, exit]}]
      containers:
      - name: main
        image: redis
        command: [redis-server, --save, "", --protected-mode, "no"]
        env: [{name: RELEASE, value: VERSION}]
        readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: logs}
spec:
  selector: {matchLabels: {app: logs}}
  template:
    metadata: {labels: {app: logs}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: main, image: nginx, command: [sleep, 1d]}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: sum}
spec:
  completions: 2
  completionMode: Indexed
  template:
    spec:
      nodeName: fra
      restartPolicy: Never
      containers: [{name: main, image: nginx, command: [sh, -c, 'echo part $JOB_COMPLETION_INDEX']}]
`

func TestWorkloadsRunMoveAndUpdate(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	file := filepath.Join(t.TempDir(), "workloads.yaml")
	list := func() []api.Pod {
		pods, err := m.clients["ams"].ListPods(t.Context(), false)
		require.NoError(t, err)
		return pods
	}
	apply := func(version string) []api.Pod {
		require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(workloadManifests, "VERSION", version)), 0o600))
		m.do(t, "ams", "apply", "-f", file, "--wait", "--timeout", "90s")
		return list()
	}
	defer func() {
		m.do(t, "ams", "node", "uncordon", "fra")
		m.do(t, "ams", "delete", "-f", file)
		eventually(t, "removing the pods", func() error {
			if left := list(); len(left) > 0 {
				return fmt.Errorf("%s is %s", left[0].Name, left[0].Phase)
			}
			return nil
		})
		m.do(t, "ams", "delete", "pvc", "data-db-0", "-n", "shop")
		m.do(t, "ams", "volume", "rm", "data-db-0.shop")
	}()
	movable := func(p api.Pod) bool { return strings.HasPrefix(p.Name, "cache-") || p.Name == "db-0.shop" }

	first := apply("v1")
	require.Len(t, first, 1+3+len(m.clients)+2)
	require.True(t, slices.ContainsFunc(first[:3], func(p api.Pod) bool { return p.Node == "fra" }), "a replica of cache is at fra")
	require.Equal(t, "part 1\n", m.do(t, "ams", "pod", "logs", first[len(first)-1].Name))

	m.do(t, "ams", "node", "drain", "fra")
	moved := apply("v1")
	require.Len(t, moved, len(first))
	for i, p := range moved {
		require.Equal(t, first[i].UID, p.UID, p.Name)
		require.Equal(t, movable(p) && first[i].Node == "fra", p.Node != first[i].Node, p.Name)
	}

	updated := apply("v2")
	require.Len(t, updated, len(first))
	for i, p := range updated {
		surged := strings.HasPrefix(p.Name, "cache-") // it has run beside its predecessor
		require.Equal(t, !surged, slices.Equal(first[i].Addresses, p.Addresses), p.Name)
		require.Equal(t, movable(p), first[i].UID != p.UID, p.Name)
	}
	require.Equal(t, "start v1\nstop v1\nstart v2\n", m.do(t, "ams", "pod", "exec", "db-0.shop", "--", "cat", "/data/log"))
}
