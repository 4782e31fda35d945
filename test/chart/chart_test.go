//go:build kubernetes

package chart

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/test/monitoring"
)

type object struct {
	Kind     string
	Metadata metav1.ObjectMeta
	Data     map[string]string
	Spec     json.RawMessage
}

func template(t *testing.T, values string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), monitoring.Tool(t, "kubernetes", "conda/bin/helm"), "template", "drover", "../../configs/kubernetes/chart",
		"--namespace=drover-system", "--kube-version=1.30.0", "--set=cluster.name=east", "--values=-")
	cmd.Stdin = strings.NewReader(values)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// render returns the chart's objects by "kind/name".
func render(t *testing.T, values string) map[string]object {
	t.Helper()
	text, err := template(t, values)
	require.NoError(t, err, text)
	all := map[string]object{}
	for document := range strings.SplitSeq(text, "\n---\n") {
		var o object
		require.NoError(t, yaml.Unmarshal([]byte(document), &o))
		all[o.Kind+"/"+o.Metadata.Name] = o
	}
	return all
}

// agent returns the DaemonSet's pod, and the settings that it reads.
func agent(t *testing.T, objects map[string]object) (corev1.PodTemplateSpec, install.Settings) {
	t.Helper()
	var spec struct{ Template corev1.PodTemplateSpec }
	require.NoError(t, json.Unmarshal(objects["DaemonSet/drover"].Spec, &spec))
	settings, err := install.ParseSettings([]byte(objects["ConfigMap/drover"].Data[install.SettingsKey]))
	require.NoError(t, err)
	return spec.Template, settings
}

func TestMonitoringIsOffByDefault(t *testing.T) {
	objects := render(t, "")
	for _, name := range []string{"PodMonitor/drover", "PrometheusRule/drover", "ConfigMap/drover-dashboard"} {
		assert.NotContains(t, objects, name)
	}
	pod, settings := agent(t, objects)
	assert.Empty(t, pod.Spec.Containers[0].Ports)
	assert.Zero(t, settings.Metrics)
}

func TestMetricsWithoutTheOperator(t *testing.T) {
	objects := render(t, "metrics: {enabled: true}")
	assert.NotContains(t, objects, "PodMonitor/drover")
	_, settings := agent(t, objects)
	assert.Equal(t, install.Metrics{Enabled: true, Port: 9464}, settings.Metrics)
}

func TestPodMonitorFindsTheAgents(t *testing.T) {
	objects := render(t, "metrics: {port: 9100, podMonitor: {enabled: true, labels: {release: prometheus}}}")
	pod, settings := agent(t, objects)
	assert.Equal(t, install.Metrics{Enabled: true, Port: 9100}, settings.Metrics)

	monitor := objects["PodMonitor/drover"]
	assert.Equal(t, map[string]string{install.NameLabel: install.Name, "release": "prometheus"}, monitor.Metadata.Labels)
	var spec struct {
		Selector            metav1.LabelSelector
		PodMetricsEndpoints []struct {
			Port        string
			HonorLabels bool
		}
	}
	require.NoError(t, json.Unmarshal(monitor.Spec, &spec))
	assert.Equal(t, pod.Labels, spec.Selector.MatchLabels)
	require.Len(t, spec.PodMetricsEndpoints, 1)
	assert.True(t, spec.PodMetricsEndpoints[0].HonorLabels)
	assert.Equal(t, []corev1.ContainerPort{{Name: spec.PodMetricsEndpoints[0].Port, ContainerPort: 9100}}, pod.Spec.Containers[0].Ports)
}

func TestRulesAndDashboardAreInstalledUnchanged(t *testing.T) {
	objects := render(t, "metrics: {prometheusRule: {enabled: true}, dashboard: {enabled: true}}")
	rules, err := os.ReadFile(monitoring.AlertsFile)
	require.NoError(t, err)
	assert.YAMLEq(t, string(rules), string(objects["PrometheusRule/drover"].Spec))

	dashboard, err := os.ReadFile(monitoring.DashboardFile)
	require.NoError(t, err)
	configMap := objects["ConfigMap/drover-dashboard"]
	assert.JSONEq(t, string(dashboard), configMap.Data["drover.json"])
	assert.Equal(t, map[string]string{install.NameLabel: install.Name, "grafana_dashboard": "1"}, configMap.Metadata.Labels)
}

func TestBadValuesAreRefused(t *testing.T) {
	for values, named := range map[string]string{
		"monitoring: {enabled: true}":                                  "monitoring",
		"nodeSelectors: {}":                                            "nodeSelectors",
		"metrics: {serviceMonitor: {enabled: true}}":                   "serviceMonitor",
		"metrics: {podMonitor: {enable: true}}":                        "enable",
		"metrics: {prometheusRule: {rules: []}}":                       "rules",
		"metrics: {dashboard: {folder: a}}":                            "folder",
		"metrics: {port: 0}":                                           "port",
		"metrics: {podMonitor: {interval: soon}}":                      "interval",
		"{metrics: {enabled: true}, agent: {metrics: {listen: ':1'}}}": "use metrics.port",
	} {
		out, err := template(t, values)
		if assert.Error(t, err, values) {
			assert.Contains(t, out, named, values)
		}
	}
	render(t, "{global: {a: b}, enabled: true}") // what a parent chart passes
}

func TestEnvReachesTheAgent(t *testing.T) {
	pod, _ := agent(t, render(t, `env: [{name: OTEL_EXPORTER_OTLP_HEADERS, valueFrom: {secretKeyRef: {name: otlp, key: headers}}}]`))
	env := pod.Spec.Containers[0].Env
	assert.Equal(t, "NODE_NAME", env[0].Name)
	assert.Equal(t, "headers", env[len(env)-1].ValueFrom.SecretKeyRef.Key)
}

func TestSystemPriorityComesWithItsQuota(t *testing.T) {
	for values, class := range map[string]string{
		"":                        "system-node-critical",
		"priorityClassName: null": "system-node-critical", // as after an upgrade with --reuse-values
		"priorityClassName: high": "high",
		`priorityClassName: ""`:   "",
	} {
		objects := render(t, values)
		pod, _ := agent(t, objects)
		assert.Equal(t, class, pod.Spec.PriorityClassName, values)
		quota, has := objects["ResourceQuota/drover-priority"]
		if assert.Equal(t, strings.HasPrefix(class, "system-"), has, values) && has {
			var spec corev1.ResourceQuotaSpec
			require.NoError(t, json.Unmarshal(quota.Spec, &spec))
			assert.Equal(t, []string{class}, spec.ScopeSelector.MatchExpressions[0].Values)
		}
	}
}

func TestNewMeshAvoidsThePortsOfCalicoAndMetalLB(t *testing.T) {
	_, settings := agent(t, render(t, ""))
	ports := settings.Mesh.NewPorts
	for _, port := range []uint16{ports.Gossip, ports.Overlay, ports.Overlay + 1} {
		assert.NotContains(t, []uint16{0, 4789, 7946, 8472, 51820, 51821, settings.Mesh.Port}, port)
	}
}

func TestAWrongMovableCIDRInstallsNothing(t *testing.T) {
	const values = "cluster: {name: east, podCIDRs: [10.244.0.0/16], movableCIDR: "
	for value, want := range map[string]string{
		"10.300.0.0/16": "such as", "010.246.0.0/16": "such as", "' 10.246.0.0/16'": "such as", "10.246.0.0/24": "same size", "10.244.0.0/16": "another network",
	} {
		out, err := template(t, values+value+"}")
		require.Error(t, err, value)
		require.Contains(t, out, want)
	}
	_, settings := agent(t, render(t, values+"10.246.0.0/16}"))
	require.Equal(t, "10.246.0.0/16", settings.Cluster.MovableCIDR.String())
}
