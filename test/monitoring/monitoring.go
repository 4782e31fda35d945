// Package monitoring reads the dashboard, the alert rules and the documented metrics, and runs a real Prometheus, so that tests
// can check them against each other. Its paths are relative to a package directly under test.
package monitoring

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"
)

// The files that are checked.
const (
	DashboardFile = "../../configs/kubernetes/chart/monitoring/dashboard.json"
	AlertsFile    = "../../configs/kubernetes/chart/monitoring/alerts.yaml"
	metricsPage   = "../../docs/reference/metrics.md"
)

// Dashboard is the part of a Grafana dashboard that tests look at.
type Dashboard struct {
	Templating struct {
		List []struct{ Type, Name, Query string }
	}
	Panels []struct {
		ID                       int
		Type, Title, Description string
		Collapsed                bool
		Datasource               struct{ UID string }
		FieldConfig              struct{ Defaults struct{ Unit string } }
		Targets                  []struct{ Expr, LegendFormat string }
	}
}

// Alert is an alerting rule.
type Alert struct {
	Alert, Expr         string
	Labels, Annotations map[string]string
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return text
}

// ReadDashboard parses [DashboardFile].
func ReadDashboard(t *testing.T) (d Dashboard) {
	t.Helper()
	require.NoError(t, json.Unmarshal(read(t, DashboardFile), &d))
	require.NotEmpty(t, d.Panels)
	return d
}

// ReadAlerts parses [AlertsFile].
func ReadAlerts(t *testing.T) (all []Alert) {
	t.Helper()
	var file struct{ Groups []struct{ Rules []Alert } }
	require.NoError(t, yaml.Unmarshal(read(t, AlertsFile), &file))
	for _, group := range file.Groups {
		all = append(all, group.Rules...)
	}
	require.NotEmpty(t, all)
	return all
}

var selector = regexp.MustCompile(`\b(?:(?:drover|process|go)_\w+|up\b)(?:\{[^}]*\})?`)

// Selectors returns the series selectors in a PromQL expression, without their ranges.
func Selectors(expr string) []string { return selector.FindAllString(expr, -1) }

// Documented returns the metrics in the manual's table, as in "drover_pods{phase} gauge". Labels are sorted, and omit node and site.
func Documented(t *testing.T) (all []string) {
	t.Helper()
	for line := range strings.Lines(string(read(t, metricsPage))) {
		if cells := strings.Split(line, " | "); strings.HasPrefix(line, "| `drover_") {
			for _, name := range Selectors(cells[0]) {
				all = append(all, name+" "+cells[1])
			}
		}
	}
	require.NotEmpty(t, all)
	return all
}
