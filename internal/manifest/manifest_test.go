package manifest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
)

func sample(tb testing.TB, name string) string {
	tb.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", name))
	require.NoError(tb, err)
	return string(data)
}

func files(texts ...string) []File {
	var all []File
	for i, text := range texts {
		all = append(all, File{Name: fmt.Sprint("f", i+1), Data: []byte(text)})
	}
	return all
}

func parse(t *testing.T, texts ...string) Set {
	t.Helper()
	set, err := Parse(files(texts...), "")
	require.NoError(t, err)
	return set
}

func object(apiVersion, kind, rest string) string {
	return fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata: {name: a}\n%s\n", apiVersion, kind, rest)
}

func podWith(container string) string {
	return object("v1", "Pod", "spec:\n  containers:\n  - name: a\n    image: a\n    "+container)
}

func requireStable(t *testing.T, set Set) {
	t.Helper()
	for _, o := range set.Objects {
		require.Equal(t, string(o.JSON), string(parse(t, string(o.JSON)).Objects[0].JSON))
	}
}

var samples = []struct{ file, kinds, contains string }{
	{"pods/plain.yaml", "Pod", `"namespace":"default"`},
	{"pods/two-pods-utf16.yaml", "Pod Pod", `"worker"`},
	{"pods/two-pods.json", "Pod Pod", `"worker"`},
	{"pods/key-on.yaml", "Pod", `"on":"call"`},
	{"pods/annotation-newline.yaml", "Pod", `\nNode:`},
	{"pods/utf16.yaml", "Pod", "Café Zürich"},
	{"pods/escaped-slash.json", "Pod", "/"},
	{"pods/surrogate-pair.json", "Pod", "🚀"},
	{"pods/merge-key.yaml", "Pod", `"name":"worker","image":"shell"`},
	{"manifests/kubectl-run.yaml", "Pod", "ClusterFirst"},
	{"manifests/podman-generate.yaml", "Pod", "wiki-data"},
	{"manifests/kubectl-create-deployment.yaml", "Deployment", "matchLabels"},
	{"manifests/kubectl-get-pod.yaml", "Pod", `"namespace":"shop"`},
	{"manifests/kubectl-get-list.yaml", "Deployment Service", `"targetPort":6379`},
	{"manifests/helm-database.yaml", "Secret ConfigMap Service StatefulSet", "volumeClaimTemplates"},
	{"manifests/compose-converted.yaml", "Deployment Deployment Service ConfigMap PersistentVolumeClaim", "ReadWriteOnce"},
	{"manifests/grpc-service-pod.yaml", "Pod", `"emptyDir":{"sizeLimit":"200Mi"}`},
}

func TestSamplesAreAccepted(t *testing.T) {
	for _, c := range samples {
		t.Run(c.file, func(t *testing.T) {
			set := parse(t, sample(t, c.file))
			var kinds, all []string
			for _, o := range set.Objects {
				kinds, all = append(kinds, o.Kind), append(all, string(o.JSON))
			}
			assert.ElementsMatch(t, strings.Fields(c.kinds), kinds)
			assert.Contains(t, strings.Join(all, ""), c.contains)
			requireStable(t, set)
		})
	}
}

func TestWhatAClusterAddedIsDropped(t *testing.T) {
	set := parse(t, sample(t, "manifests/kubectl-get-pod.yaml"))
	for _, gone := range []string{"nodeName", "uid", "ownerReferences", "serviceAccountName", "terminationMessagePath"} {
		assert.NotContains(t, string(set.Objects[0].JSON), gone)
		assert.Contains(t, strings.Join(set.Notices, "\n"), gone)
	}
	assert.NotRegexp(t, "kube-api-access|Running", string(set.Objects[0].JSON))
	assert.Contains(t, string(parse(t, podWith("\n  nodeName: ams")).Objects[0].JSON), `"nodeName":"ams"`)
}

func TestOneNoticeForEachReason(t *testing.T) {
	assert.Empty(t, parse(t, podWith("\n  dnsPolicy: Default\nstatus: {}")).Notices)
	set := parse(t, podWith("\n  dnsPolicy: ClusterFirst\n  serviceAccountName: a"), object("v1", "ServiceAccount", ""),
		object("v1", "Service", "spec: {clusterIP: None}"), object("networking.k8s.io/v1", "NetworkPolicy", ""))
	assert.Equal(t, []string{
		"ignored: serviceAccountName, ServiceAccount (pods get no token for a Kubernetes API, and only their own imagePullSecrets)",
	}, set.Notices)
}

func TestACPUThresholdWithoutSleepGetsANotice(t *testing.T) {
	pod := func(annotations string) string {
		return "{apiVersion: v1, kind: Pod, metadata: {name: a, annotations: {" + annotations + "}}, spec: {containers: [{name: a, image: a}]}}"
	}
	assert.Equal(t, []string{"stored without effect: drover.dev/sleep-below-cpu (a pod falls asleep by itself only with drover.dev/sleep-after)"},
		parse(t, pod("drover.dev/sleep-below-cpu: 50m")).Notices)
	assert.Empty(t, parse(t, pod("drover.dev/sleep-below-cpu: 50m, drover.dev/sleep-after: 5m")).Notices)
}

func TestNamespaceSelectorsWithOtherLabelsGetANotice(t *testing.T) {
	for selector, want := range map[string]int{
		"{}": 0,
		"{matchLabels: {kubernetes.io/metadata.name: a}}":           0,
		"{matchLabels: {team: a}}":                                  1,
		"{matchExpressions: [{key: team, operator: DoesNotExist}]}": 1,
	} {
		policy := object("networking.k8s.io/v1", "NetworkPolicy", "spec: {ingress: [{from: [{namespaceSelector: "+selector+"}]}]}")
		set, err := ParseAt(files(policy), "", state.LevelCopies)
		require.NoError(t, err)
		assert.Len(t, set.Notices, want, selector)
		assert.Empty(t, parse(t, policy).Notices)
	}
}

func TestMistakesHaveFileLineAndField(t *testing.T) {
	const template = "template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}"
	workload := func(kind, spec string) string {
		return object("apps/v1", kind, "spec:\n  selector: {matchLabels: {a: b}}\n  "+template+"\n  "+spec)
	}
	policy := func(rule string) string {
		return object("networking.k8s.io/v1", "NetworkPolicy", "spec: {egress: [{"+rule+"}]}")
	}
	for _, c := range [][2]string{
		{"# nothing", "f1: the input is empty"},
		{"replicaCount: 1", "f1:1: not a Kubernetes object"},
		{"services: {web: {image: nginx}}", "f1:1: not a Kubernetes object, but a Compose file: convert it with kompose convert"},
		{"services: {enabled: true}", "f1:1: not a Kubernetes object: want"},
		{sample(t, "pods/unquoted-number.yaml"), "spec.containers[0].env[1].value: want text, not a number: put the value in quotes"},
		{podWith("") + "---\na: b\n c: d\n", "f1:11: invalid YAML"},
		{podWith("comand: [a]"), `f1:8: spec.containers[0].comand: unknown field: did you mean "command"?`},
		{podWith("Args:"), `did you mean "args"?`},
		{podWith("resources: {limits: {memroy: 1Gi}}"), `did you mean "memory"?`},
		{podWith("ports: [{containerPort: '80'}]"), "want a number, not text"},
		{podWith("ports: [{containerPort: 1.5}]"), "want a whole number"},
		{podWith("restartPolicy: Always"), "list a sidecar under initContainers"},
		{podWith("\n  initContainers: [{name: b, image: b, ports: [{containerPort: 1, hostPort: 1}]}]"), "hostPort: not supported"},
		{podWith("\nstatus: {phaze: Running}"), "f1:9: status.phaze: unknown field"},
		{podWith("") + "---\n" + podWith(""), "f1:12: metadata.name: the Pod a is defined twice, first at f1:1"},
		{"kind: List\nitems:\n- {apiVersion: v1, kind: ConfigMap}", "f1:3: metadata.name: required"},
		{"kind: List\nitem: []", `did you mean "items"?`},
		{object("apps/v1", "Deploymnet", ""), `f1:2: kind: "Deploymnet" is not supported: did you mean "Deployment"?`},
		{object("apps/v1", "ReplicaSet", ""), "ReplicaSet is not supported"},
		{object("extensions/v1beta1", "Deployment", ""), "f1:1: apiVersion: want apps/v1"},
		{object("rbac.authorization.k8s.io/v1", "Role", "rules: [{verb: [get]}]"), `did you mean "verbs"?`},
		{object("v1", "ConfigMap", "data: {../a: b}"), "f1:4: data.../a: "},
		{object("v1", "ConfigMap", "data: {a: b}\nbinaryData: {a: YQ==}"), "f1:5: binaryData.a: the key is also in data"},
		{object("v1", "Secret", "type: kubernetes.io/tls"), "needs the key tls.crt"},
		{object("v1", "PersistentVolumeClaim", "spec: {accessModes: [ReadWriteMany]}"), "ReadWriteMany is not supported"},
		{workload("Deployment", "replicas: -1"), "f1:7: spec.replicas: -1 is not between"},
		{workload("DaemonSet", "updateStrategy: {type: onDelete}"), `did you mean "OnDelete"?`},
		{workload("StatefulSet", "volumeClaimTemplates: [{metadata: {name: a}}, {metadata: {name: a}}]"), `[1].metadata.name: "a" is used twice`},
		{strings.Replace(workload("Deployment", ""), "a: b", "a: c", 1), "f1:5: spec.selector: does not match"},
		{strings.Replace(workload("Deployment", ""), ", image: a", "", 1), "f1:6: spec.template.spec.containers[0].image: required"},
		{object("batch/v1", "Job", "spec:\n  "+template), "must be OnFailure or Never"},
		{object("batch/v1", "Job", "spec: {template: {metadata: {annotations: {drover.dev/sleep-after: 5m}}, spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}"), "not for a Job"},
		{object("v1", "Service", "spec: {ports: [{port: 1}, {port: 2}]}"), "needs its own name"},
		{object("v1", "Service", "spec: {ports: [{name: a, port: 1}, {name: b, port: 1, protocol: TCP}]}"), "same number and protocol"},
		{object("v1", "Service", "spec: {ports: [{port: 1, protocol: SCTP}]}"), "spec.ports[0].protocol"},
		{object("v1", "Service", "spec: {ports: [{port: 1, nodePort: 30001}]}"), "needs type NodePort"},
		{object("v1", "Service", "spec: {ports: ["+strings.Repeat("{port: 1},", 257)+"]}"), "more than 256 ports"},
		{object("v1", "Service", "spec: {type: NodePort, clusterIP: None}"), "does not fit type NodePort"},
		{object("v1", "Service", "spec: {ports: [{port: 1}], clusterIP: 'fd00::1'}"), "want an IPv4 address"},
		{object("v1", "Service", "spec: {ports: [{port: 1}], clusterIPs: [10.87.0.1, 10.87.0.2]}"), "one IPv4 address"},
		{object("v1", "Service", "spec: {ports: [{port: 1}], ipFamilies: [IPv6]}"), "spec.ipFamilies[0]"},
		{object("v1", "Service", "spec: {ports: [{port: 1}], loadBalancerIP: 192.0.2.1}"), "needs type LoadBalancer"},
		{object("v1", "Service", "spec: {ports: [{port: 1}], loadBalancerSourceRanges: [192.0.2.0/24]}"), "use a NetworkPolicy"},
		{object("v1", "Service", "spec: {ports: [{port: 1}], trafficDistribution: Near}"), "PreferClose"},
		{policy("ports: [{port: 0}]"), "leave it out to allow every port"},
		{object("networking.k8s.io/v1", "NetworkPolicy", "spec: {policyTypes: ['']}"), "want Ingress or Egress"},
		{policy("ports: [{port: 9, endPort: 8}]"), "endPort: must be between"},
		{policy("to: [{ipBlock: {cidr: 10.0.0.0/8, except: [192.0.2.0/24]}}]"), "within 10.0.0.0/8"},
	} {
		set, err := Parse(files(c[0]), "")
		assert.Empty(t, set.Objects)
		require.ErrorContains(t, err, c[1])
		assert.Len(t, Mistakes(err), strings.Count(err.Error(), "\n")+1)
	}
}

func TestNamespaces(t *testing.T) {
	inShop := strings.Replace(podWith(""), "{name: a}", "{name: a, namespace: shop}", 1)
	assert.Len(t, parse(t, inShop, podWith("")).Objects, 2)
	_, err := Parse(files(inShop, podWith("")), "shop")
	require.ErrorContains(t, err, "defined twice")
	_, err = Parse(files(inShop), "test")
	require.ErrorContains(t, err, `"shop" differs from the requested namespace "test"`)
}

func TestSecretValuesAreOnlyInData(t *testing.T) {
	text := object("v1", "Secret", "data: {a: b2xk, b: b2xk}\nstringData: {a: '4711'}")
	set := parse(t, strings.Replace(text, "name: a", "name: a, annotations: {"+corev1.LastAppliedConfigAnnotation+": '4711'}", 1))
	assert.NotContains(t, string(set.Objects[0].JSON), "4711")
	var secret corev1.Secret
	require.NoError(t, json.Unmarshal(set.Objects[0].JSON, &secret))
	assert.Equal(t, map[string][]byte{"a": []byte("4711"), "b": []byte("old")}, secret.Data)

	for _, wrong := range []string{"data: {a: x4711}", "data: x4711", "stringData: {a: 4711}", "stringData:\n a: !4711", "stringData: {a: *4711}"} {
		_, err := Parse(files(object("v1", "Secret", wrong)), "")
		require.Error(t, err)
		assert.NotContains(t, err.Error(), "4711")
	}
}

func TestPodWantsExactlyOne(t *testing.T) {
	want := parse(t, podWith("")).Objects[0].JSON
	set, err := Pod(files("name: a\nstatus: Running\nmanifest: " + string(want))[0], "")
	require.NoError(t, err)
	assert.Equal(t, want, set.Objects[0].JSON)
	for name, found := range map[string]string{"pods/two-pods.json": "2 objects", "manifests/kubectl-create-deployment.yaml": "a Deployment"} {
		_, err = Pod(files(sample(t, name))[0], "")
		require.ErrorContains(t, err, "found "+found+": use drover apply")
	}
}

func TestLargeRealInputsFit(t *testing.T) {
	exported := sample(t, "manifests/kubectl-get-pod.yaml")
	documents := []string{object("v1", "ConfigMap", "data:\n  a.csv: |\n"+strings.Repeat("    1,2,3,4,5,6,7,8,9\n", 40_000))}
	for i := range 1000 {
		documents = append(documents, strings.ReplaceAll(exported, "x2k7q", fmt.Sprint(i)))
	}
	assert.Len(t, parse(t, strings.Join(documents, "---\n")).Objects, 1001)
}

func TestLimits(t *testing.T) {
	aliased := object("v1", "ServiceAccount", "secrets: [&a {name: "+strings.Repeat("x", 1000)+"}"+strings.Repeat(", *a", 900)+"]")
	for want, input := range map[string][]string{
		"100 levels":       {podWith("a: " + strings.Repeat("{k: ", 9000) + strings.Repeat("}", 9000))},
		"20000 containers": {object("v1", "Pod", "spec: {containers: ["+strings.Repeat("{},", 90_000)+"]}")},
		"1000 KiB":         {object("v1", "ConfigMap", "data: {a: "+strings.Repeat("x", MaxObjectSize)+"}")},
		"10000 objects":    {strings.Repeat(`{"apiVersion":"v1","kind":"Namespace"}`, MaxObjects+1)},
		"8.0 MiB":          strings.Split(strings.Repeat(aliased+"|", 100), "|"),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Parse(files(input...), "")
		runtime.ReadMemStats(&after)
		require.ErrorContains(t, err, "limit of "+want)
		assert.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(200<<20), want)
	}
}

func FuzzParse(f *testing.F) {
	for _, c := range samples {
		f.Add(sample(f, c.file))
	}
	f.Fuzz(func(t *testing.T, text string) {
		set, err := Parse(files(text), "")
		require.Equal(t, err != nil, len(Mistakes(err)) > 0)
		requireStable(t, set)
	})
}
