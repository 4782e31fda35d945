package resource

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

func TestParse(t *testing.T) {
	for line, want := range map[string]string{
		"po":                               "[{Pod []}]",
		"Deployment.apps a b a":            "[{Deployment [a b]}]",
		"svc,cm,services web":              "[{Service [web]} {ConfigMap [web]}]",
		"sts/db po/web.shop statefulset/x": "[{StatefulSet [db x]} {Pod [web.shop]}]",
		"all,cm":                           "[{Pod []} {Service []} {DaemonSet []} {Deployment []} {StatefulSet []} {CronJob []} {Job []} {ConfigMap []}]",

		"":           "name a kind",
		"pods,":      `"" is not a kind`,
		"rs/web":     `drover has no resource "rs"`,
		"all web":    "all takes no names",
		"pod/":       "not of the form KIND/NAME",
		"pod/a b":    "not of the form KIND/NAME",
		"pods pod/a": "not both",
	} {
		if queries, err := Parse(strings.Fields(line)); want[0] == '[' {
			assert.Equal(t, want, fmt.Sprint(queries), line)
		} else {
			assert.ErrorContains(t, err, want, line)
		}
	}
	_, err := Parse(make([]string, MaxNames+1))
	assert.ErrorContains(t, err, "limit")
	_, err = ParseSelector(strings.Repeat("a,", MaxSelector))
	assert.ErrorContains(t, err, "limit")
}

func TestSelectsEvent(t *testing.T) {
	for _, c := range []struct{ kind, name, namespace string }{
		{"pod", "web", "default"}, {"deployment", "web.shop", "shop"}, {"namespace", "shop", "shop"}, {"node", "ams.shop", ""},
	} {
		e := &droverv1.Event{Kind: c.kind, Name: c.name, Type: "Normal"}
		assert.Equal(t, c.namespace == "shop", SelectsEvent(&droverv1.HistoryFilter{Namespace: "shop"}, e), c)
		assert.Equal(t, c.kind == "pod", SelectsEvent(&droverv1.HistoryFilter{Objects: []string{"pod/web", "service/web.shop"}}, e), c)
		assert.False(t, SelectsEvent(&droverv1.HistoryFilter{Type: "Warning"}, e))
	}
}

func TestEventsOfAWorkloadsRemovedPods(t *testing.T) {
	f := &droverv1.HistoryFilter{Objects: []string{"deployment/web.shop", "statefulset/db", "cronjob/sum"}, WithPods: true}
	for pod, want := range map[string]bool{
		"web-3fa1-0.shop": true, "web-3fa1-0": false, "web-api-3fa1-0.shop": false, "db-2": true, "db-2.shop": false, "sum-29000000-3fa1-0-0": true,
	} {
		assert.Equal(t, want, SelectsEvent(f, &droverv1.Event{Kind: "pod", Name: pod}), pod)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("deploy,all")
	f.Add("pod/a svc/b")
	f.Fuzz(func(t *testing.T, line string) {
		queries, err := Parse(strings.Split(line, " "))
		require.Equal(t, err == nil, len(queries) > 0)
		for _, q := range queries {
			require.Equal(t, q.Kind, KindOf(Plural(q.Kind)))
			require.Equal(t, len(queries[0].Names) == 0, len(q.Names) == 0, "no kind may lose its names, and so stand for all")
		}
	})
}
