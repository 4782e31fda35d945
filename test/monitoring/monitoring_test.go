package monitoring

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"
)

func TestEveryAlertLinksToItsRunbook(t *testing.T) {
	sections := map[string]string{}
	for _, section := range strings.Split(string(read(t, "../../docs/metrics.md")), "\n## ")[1:] {
		heading, text, _ := strings.Cut(section, "\n")
		sections[strings.ReplaceAll(strings.ToLower(heading), " ", "-")] = text
	}
	for _, a := range ReadAlerts(t) {
		page, anchor, _ := strings.Cut(a.Annotations["runbook_url"], "#")
		assert.True(t, strings.HasSuffix(page, "/docs/metrics.md"), a.Alert)
		assert.Contains(t, sections[anchor], "`"+a.Alert+"`", "the section #%s must exist, and name the alert", anchor)
		assert.Contains(t, []string{"info", "warning", "critical"}, a.Labels["severity"], a.Alert)
	}
}

func TestEveryAlertHasATestThatFiresAndOneThatDoesNot(t *testing.T) {
	var file struct {
		Tests []struct {
			Cases []struct {
				Alertname string
				Firing    []struct{} `json:"exp_alerts"`
			} `json:"alert_rule_test"`
		}
	}
	require.NoError(t, yaml.Unmarshal(read(t, "testdata/alerts_test.yaml"), &file))
	fires := map[string][]bool{}
	for _, test := range file.Tests {
		for _, c := range test.Cases {
			fires[c.Alertname] = append(fires[c.Alertname], len(c.Firing) > 0)
		}
	}
	for _, a := range ReadAlerts(t) {
		assert.Subset(t, fires[a.Alert], []bool{true, false}, a.Alert)
	}
}

func TestPanelsAreCompleteAndFollowTheVariables(t *testing.T) {
	var ids []int
	for _, p := range ReadDashboard(t).Panels {
		assert.False(t, slices.Contains(ids, p.ID), "%s: its id is taken", p.Title)
		ids = append(ids, p.ID)
		if p.Type == "row" {
			assert.False(t, p.Collapsed, "%s: the tests would not see the panels of a collapsed row", p.Title)
			continue
		}
		assert.NotEmpty(t, p.Description, p.Title)
		assert.NotEmpty(t, p.FieldConfig.Defaults.Unit, p.Title)
		assert.NotEmpty(t, p.Targets, p.Title)
		assert.Equal(t, "${datasource}", p.Datasource.UID, p.Title)
		for _, target := range p.Targets {
			assert.NotContains(t, target.Expr, "vector(", "%s: a default value would hide a misspelled metric", p.Title)
			for _, s := range Selectors(target.Expr) {
				if strings.HasPrefix(s, "drover_") {
					assert.Contains(t, s, `job=~"$job", site=~"$site", node=~"$node"`, p.Title)
				}
			}
		}
	}
}
