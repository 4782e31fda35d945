package cluster

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

var (
	ams = kube.Place{Cluster: "east", Node: "ams"}
	nyc = kube.Place{Cluster: "east", Node: "nyc"}
	fra = kube.Place{Cluster: "west", Node: "fra"}
)

// decode reads YAML documents into one value, so that later ones change what earlier ones have set.
func decode[T any](t testing.TB, documents ...string) *T {
	t.Helper()
	value := new(T)
	for _, document := range documents {
		require.NoError(t, yaml.UnmarshalStrict([]byte(document), value))
	}
	return value
}

func runningPod(t testing.TB, changes ...string) *corev1.Pod {
	return decode[corev1.Pod](t, append([]string{`
metadata: {namespace: shop, name: web-0, uid: source, labels: {app: web}}
spec: {nodeName: ams, runtimeClassName: drover, containers: [{name: app, image: "redis:7"}]}
status: {phase: Running, podIP: 10.244.1.4, containerStatuses: [{name: app, imageID: "docker.io/library/redis@sha256:aa", state: {running: {}}}]}
`}, changes...)...)
}

func readyNode(t testing.TB, changes ...string) *corev1.Node {
	return decode[corev1.Node](t, append([]string{`
metadata: {name: nyc, uid: node, labels: {zone: b}}
status: {conditions: [{type: Ready, status: "True"}], allocatable: {cpu: "2", pods: "3"}}
`}, changes...)...)
}

func controlledBy(apiVersion, kind string) string {
	return fmt.Sprintf("metadata: {ownerReferences: [{apiVersion: %s, kind: %s, name: web, uid: owner, controller: true}]}", apiVersion, kind)
}

// requireRefusal requires one refusal that contains want and has a fix, or none if want is empty.
func requireRefusal(t *testing.T, f kube.Findings, want string) {
	t.Helper()
	if want == "" {
		require.Empty(t, f.Refusals)
		return
	}
	require.Len(t, f.Refusals, 1, want)
	require.Contains(t, f.Refusals[0].Reason, want)
	require.NotEmpty(t, f.Refusals[0].Fix)
}

func TestCheckMovable(t *testing.T) {
	for change, want := range map[string]string{
		controlledBy("apps/v1", "ReplicaSet"):                                        "",
		controlledBy("batch/v1", "Job"):                                              "",
		controlledBy("apps/v1", "DaemonSet"):                                         "DaemonSet web",
		controlledBy("apps.kruise.io/v1", "StatefulSet"):                             "StatefulSet web (apps.kruise.io/v1)",
		controlledBy("v1", "Node"):                                                   "a move that has not finished",
		"metadata: {annotations: {kubernetes.io/config.mirror: x}}":                  "static pod",
		"metadata: {deletionTimestamp: '2026-01-01T00:00:00Z'}":                      "being deleted",
		"spec: {runtimeClassName: runc}":                                             "RuntimeClass drover",
		"spec: {hostNetwork: true}":                                                  "shares a namespace",
		"spec: {initContainers: [{name: setup}]}":                                    "",
		"spec: {initContainers: [{name: s, restartPolicy: Always}]}":                 "container s is not running",
		"spec: {containers: [{ports: [{hostPort: 80}]}]}":                            "hostPort 80",
		"spec: {containers: [{lifecycle: {preStop: {httpGet: {path: /stop}}}}]}":     "",
		"spec: {containers: [{lifecycle: {preStop: {exec: {command: [stop]}}}}]}":    "",
		"spec: {containers: [{lifecycle: {preStop: {httpGet: {host: lb.test}}}}]}":   "preStop hook of container app",
		"spec: {containers: [{lifecycle: {postStart: {httpGet: {host: lb.test}}}}]}": "postStart hook of container app",
		"status: {phase: Pending}":                                                   "Pending",
		"status: {podIPs: [{ip: 10.0.0.1}, {ip: 'fd00::1'}]}":                        "dual-stack",
		"status: {ephemeralContainerStatuses: [{name: debugger}]}":                   "ephemeral container debugger",
	} {
		requireRefusal(t, checkMovable(runningPod(t, change)), want)
	}
}

func TestCheckNode(t *testing.T) {
	const tainted = "spec: {taints: [{key: gpu, effect: NoSchedule}]}"
	busy := []corev1.Pod{*runningPod(t, "spec: {containers: [{resources: {requests: {cpu: 1500m}}}]}")}
	for _, test := range []struct {
		pod, node string
		required  map[string]string
		want      string
	}{
		{required: map[string]string{"zone": "b"}},
		{required: map[string]string{"zone": "a"}, want: "Migration's node selector"},
		{node: "status: {conditions: [{status: Unknown}]}", want: "not Ready"},
		{node: "spec: {unschedulable: true, taints: [{key: node.kubernetes.io/unschedulable, effect: NoSchedule}]}", want: "cordoned"},
		{node: tainted, want: "taint gpu:NoSchedule"},
		{node: tainted, pod: "spec: {tolerations: [{key: gpu, operator: Exists}]}"},
		{node: "spec: {taints: [{key: gpu, effect: PreferNoSchedule}]}"},
		{pod: "spec: {nodeSelector: {zone: a}}", want: "nodeSelector or node affinity"},
		{pod: "spec: {containers: [{resources: {requests: {cpu: 500m}}}]}"},
		{pod: "spec: {containers: [{resources: {requests: {cpu: 600m}}}]}", want: "too little cpu free: the pod requests 600m, and 500m is left"},
		{pod: "spec: {containers: [{resources: {requests: {example.com/gpu: 1}}}]}", want: "too little example.com/gpu"},
		{node: "status: {allocatable: {pods: 1}}", want: "too little pods"},
	} {
		var f kube.Findings
		pod, node := runningPod(t, test.pod), readyNode(t, test.node)
		checkNode(pod, node, test.required, &f)
		checkResources(pod, node, busy, &f)
		requireRefusal(t, f, test.want)
	}
}

func TestAffinity(t *testing.T) {
	term := func(kind, key, more string) string {
		return fmt.Sprintf("spec: {affinity: {%s: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: %s, labelSelector: {matchLabels: {app: web}}, %s}]}}}", kind, key, more)
	}
	const elsewhere = "metadata: {namespace: other}"
	nodes := map[string]map[string]string{"ams": {"host": "ams", "zone": "a"}, "nyc": {"host": "nyc", "zone": "a"}}
	for _, test := range []struct{ pod, other, want string }{ // the other pod is on ams, and the target is nyc
		{pod: term("podAffinity", "zone", "")},
		{pod: term("podAffinity", "host", ""), want: "affinity requires a pod with app=web"},
		{pod: term("podAffinity", "host", ""), other: elsewhere},
		{pod: term("podAntiAffinity", "host", "")},
		{pod: term("podAntiAffinity", "zone", ""), want: "because of pod web-0"},
		{other: term("podAntiAffinity", "zone", ""), want: "because of pod web-0"},
		{pod: term("podAntiAffinity", "zone", ""), other: elsewhere},
		{pod: term("podAntiAffinity", "zone", "namespaceSelector: {}"), other: elsewhere, want: "because of a pod of another namespace"},
	} {
		var f kube.Findings
		topology{pods: []corev1.Pod{*runningPod(t, test.other)}, nodes: nodes}.checkAffinity(runningPod(t, test.pod), "nyc", &f)
		requireRefusal(t, f, test.want)
	}

	spread := runningPod(t, "spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: host, whenUnsatisfiable: DoNotSchedule, labelSelector: {}}]}")
	for node, warnings := range map[string]int{"ams": 1, "nyc": 0} {
		var f kube.Findings
		topology{pods: []corev1.Pod{*runningPod(t)}, nodes: nodes}.checkSpread(spread, node, &f)
		require.Len(t, f.Warnings, warnings, node)
	}
}

func TestResizeStatefulSet(t *testing.T) {
	for _, test := range []struct {
		start, replicas, delta int32
		pod, want              string
	}{
		{0, 3, -1, "web-2", "0+2"},
		{0, 3, -1, "web-0", "1+2"},
		{0, 1, -1, "web-0", "0+0"},
		{0, 3, -1, "web-1", "gap"},
		{0, 2, -1, "web-2", "0+2"},
		{0, 0, +1, "web-2", "2+1"},
		{2, 1, +1, "web-1", "1+2"},
		{2, 1, +1, "web-3", "2+2"},
		{2, 1, +1, "web-0", "gap"},
		{0, 2, +1, "web-1", "0+2"},
		{0, 2, +1, "db-1", "not the name"},
	} {
		set := decode[appsv1.StatefulSet](t, fmt.Sprintf("{metadata: {name: web}, spec: {ordinals: {start: %d}, replicas: %d}}", test.start, test.replicas))
		if err := resize(describe(set), test.pod, test.delta); err != nil {
			require.ErrorContains(t, err, test.want, "%+v", test)
		} else {
			require.Equal(t, test.want, fmt.Sprintf("%d+%d", firstOrdinal(set), *set.Spec.Replicas), "%+v", test)
		}
	}
}

func TestCopyPod(t *testing.T) {
	source := runningPod(t, `
metadata:
  resourceVersion: "7"
  finalizers: [batch.kubernetes.io/job-tracking]
  annotations: {team: shop, drover.dev/move: old, drover.dev/leaving: old, cni.projectcalico.org/podIP: 10.0.0.1/32}
spec:
  priority: 5
  ephemeralContainers: [{name: debugger}]
  topologySpreadConstraints:
    - matchLabelKeys: [hash]
      labelSelector: {matchExpressions: [{key: app, operator: Exists}, {key: hash, operator: In, values: [x]}]}
`)
	before := source.DeepCopy()
	require.Equal(t, decode[corev1.Pod](t, `
metadata: {namespace: shop, name: web-x, labels: {app: web}, annotations: {team: shop, drover.dev/move: new}}
spec:
  nodeName: nyc
  hostname: web-0
  runtimeClassName: drover
  containers: [{name: app, image: "redis:7"}]
  topologySpreadConstraints: [{matchLabelKeys: [hash], labelSelector: {matchExpressions: [{key: app, operator: Exists}]}}]
`), copyPod(source, "web-x", "nyc", "new"))
	require.Equal(t, before, source)
}

func TestImages(t *testing.T) {
	for _, test := range []struct{ pod, node, want string }{
		{want: "redis:7@sha256:aa"},
		{node: "status: {images: [{names: ['docker.io/library/redis:7', 'docker.io/library/redis@sha256:bb']}]}", want: "redis:7@sha256:aa"},
		{node: "status: {images: [{names: ['docker.io/library/redis:7']}]}", want: "redis:7"},
		{pod: "spec: {containers: [{imagePullPolicy: Never}]}", want: "redis:7"},
		{pod: "status: {containerStatuses: [{imageID: 'sha256:aa'}]}", want: "redis:7"},
	} {
		pod := runningPod(t, test.pod)
		pinImages(pod, pod, readyNode(t, test.node))
		require.Equal(t, test.want, pod.Spec.Containers[0].Image, "%+v", test)
	}
	require.NoError(t, compareImages(runningPod(t, "status: {containerStatuses: [{imageID: 'mirror.test/redis@sha256:aa'}]}"), runningPod(t)))
	require.ErrorContains(t, compareImages(runningPod(t, "status: {containerStatuses: [{imageID: 'redis@sha256:bb'}]}"), runningPod(t)), "the pod runs sha256:aa")
}

func TestStartFailure(t *testing.T) {
	for status, want := range map[string]string{
		"{containerStatuses: [{name: app, state: {waiting: {reason: ContainerCreating}}}]}":                        "",
		"{initContainerStatuses: [{name: setup, state: {terminated: {exitCode: 0}}}]}":                             "",
		"{containerStatuses: [{name: app, state: {waiting: {reason: ImagePullBackOff, message: denied}}}]}":        "ImagePullBackOff: denied",
		"{containerStatuses: [{name: app, lastState: {terminated: {reason: StartError, message: not expected}}}]}": "not expected",
		"{phase: Failed, reason: OutOfcpu}": "rejected the pod: OutOfcpu",
	} {
		err := startFailure(decode[corev1.Pod](t, "{spec: {containers: [{name: app}]}, status: "+status+"}"))
		if want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, want)
		}
	}
}

func newMove(t testing.TB, target kube.Place, changes ...string) kube.Move {
	return kube.Move{ID: "m-1", Addr: netip.MustParseAddr("10.244.1.4"), Source: ams, Target: target, Pod: runningPod(t, changes...), TargetName: "web-0"}
}

func TestValidate(t *testing.T) {
	require.NoError(t, validate(newMove(t, fra), fra))
	for want, change := range map[string]func(*kube.Move){
		"no Pod object":       func(m *kube.Move) { m.Pod = nil },
		"to fra":              func(m *kube.Move) { m.Target = nyc },
		"not on its source":   func(m *kube.Move) { m.Pod.Spec.NodeName = "nyc" },
		`"" is not a DNS`:     func(m *kube.Move) { m.Pod.Namespace = "" },
		`"../x" is not a DNS`: func(m *kube.Move) { m.ID = "../x" },
		"must be named web-0": func(m *kube.Move) { m.TargetName = "db-0" },
		"larger than":         func(m *kube.Move) { m.Pod.Labels["a"] = strings.Repeat("x", maxObjectBytes) },
		"has no controller":   func(m *kube.Move) { m.Workload = &kube.Workload{Kind: kindDeployment} },
		"names no workload":   func(m *kube.Move) { m.Pod = runningPod(t, controlledBy("apps/v1", kindReplicaSet)) },
		"does not control its": func(m *kube.Move) {
			m.Pod, m.Workload = runningPod(t, controlledBy("apps/v1", kindStatefulSet)), &kube.Workload{Kind: kindDeployment}
		},
	} {
		m := newMove(t, fra)
		change(&m)
		require.ErrorContains(t, validate(m, fra), want)
	}
}

func TestAccepts(t *testing.T) {
	for list, want := range map[string]bool{"east": true, "north, east": true, "": false, "northeast": false, "*": false} {
		namespace := decode[corev1.Namespace](t, fmt.Sprintf("metadata: {annotations: {%s: %q}}", annotation.AcceptFrom, list))
		require.Equal(t, want, accepts(namespace, "east"), list)
	}
}

// No move that a peer can describe makes the target panic.
func FuzzMove(f *testing.F) {
	seed, err := json.Marshal(newMove(f, fra))
	require.NoError(f, err)
	f.Add(seed)
	node := readyNode(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		var m kube.Move
		if json.Unmarshal(data, &m) != nil || validate(m, fra) != nil {
			return
		}
		findings := checkMovable(m.Pod)
		pod := copyPod(m.Pod, m.TargetName, fra.Node, m.ID)
		pinImages(pod, m.Pod, node)
		pullerFor(m, pod, node)
		requiredObjects(pod)
		checkNode(pod, node, m.NodeSelector, &findings)
		require.True(t, createdFor(pod, m.ID, fra.Node))
	})
}
