package state

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func labelIs(key string, values ...string) Selector { return Selector{{key, "In", values}} }

func appManifest(app string) json.RawMessage {
	return json.RawMessage(`{"metadata":{"labels":{"app":"` + app + `"}}}`)
}

func appTerm(app, key string, anti bool, weight int32) Placement {
	return Placement{Pods: []PodTerm{{labelIs("app", app), []Selector{labelIs(LabelNamespace, DefaultNamespace)}, key, anti, weight}}}
}

func appPod(name, app, node string, p Placement) CreatePod {
	c := creation(name, node)
	c.Manifest, c.Needs.Placement = appManifest(app), &p
	return c
}

// ranking returns the nodes that fit, best first.
func ranking(d Decision) string {
	var names []string
	for _, f := range d.Nodes {
		if f.Fits {
			names = append(names, f.Node)
		}
	}
	return strings.Join(names, " ")
}

// Each case places a new pod with app=web. Each node has one pod: web on ams, db on fra, and a web of another namespace on nyc.
func TestPlacementRules(t *testing.T) {
	node := func(operator string, values ...string) Placement {
		return Placement{Nodes: []NodeTerm{{Selector: Selector{{"cores", operator, values}}}}}
	}
	spread := func(r SpreadRule, nodes ...NodeTerm) Placement {
		r.Selector, r.MaxSkew = labelIs("app", "web"), 1
		return Placement{Spread: []SpreadRule{r}, Nodes: nodes}
	}
	tolerate := func(o Toleration) Placement { return Placement{Tolerations: []Toleration{o}} }
	taint := func(effect TaintEffect) Command { return TaintNode{Name: "ams", Set: []Taint{{"gpu", "big", effect}}} }
	inEU := NodeTerm{Selector: labelIs(LabelZone, "eu")}
	everywhere := appTerm("web", LabelHostname, true, 0)
	everywhere.Pods[0].Namespaces = []Selector{nil}
	for name, c := range map[string]struct {
		before       Command
		rules        Placement
		want, reason string
	}{
		"In":                       {nil, node("In", "4", "5"), "ams", "node affinity requires cores In (4, 5)"},
		"NotIn":                    {nil, node("NotIn", "4"), "fra nyc", ""},
		"Exists":                   {nil, node("Exists"), "ams fra", "requires cores Exists"},
		"DoesNotExist":             {nil, node("DoesNotExist"), "nyc", ""},
		"Gt":                       {nil, node("Gt", "4"), "fra", ""},
		"Lt":                       {nil, node("Lt", "16"), "ams", ""},
		"empty term":               {nil, node(""), "", "matches nothing"},
		"either term":              {nil, Placement{Nodes: []NodeTerm{{labelIs("cores", "4"), 0}, {labelIs(LabelZone, "us"), 0}}}, "ams nyc", "cores=4, or "},
		"default label overridden": {LabelNode{Name: "fra", Set: map[string]string{LabelZone: "de"}}, Placement{Nodes: []NodeTerm{inEU}}, "ams", ""},
		"preferred nodes":          {nil, Placement{Nodes: []NodeTerm{{labelIs("cores", "16"), 1}, {labelIs(LabelZone, "us"), 9}}}, "nyc fra ams", "preference +1: it has cores=16"},

		"taint":         {taint(NoSchedule), Placement{}, "fra nyc", "doesn't tolerate its taint gpu=big:NoSchedule"},
		"soft taint":    {taint(PreferNoSchedule), Placement{}, "fra nyc ams", "preference -100"},
		"tolerated":     {taint(NoSchedule), tolerate(Toleration{Key: "gpu", Value: "big"}), "ams fra nyc", ""},
		"all tolerated": {taint(NoSchedule), tolerate(Toleration{AnyValue: true}), "ams fra nyc", ""},
		"other key":     {taint(NoSchedule), tolerate(Toleration{Key: "cpu", AnyValue: true}), "fra nyc", ""},
		"other value":   {taint(NoSchedule), tolerate(Toleration{Key: "gpu"}), "fra nyc", ""},
		"other effect":  {taint(NoSchedule), tolerate(Toleration{AnyValue: true, Effect: PreferNoSchedule}), "fra nyc", ""},

		"affinity":           {nil, appTerm("db", LabelZone, false, 0), "ams fra", "requires a pod with app=db in topology.kubernetes.io/zone=us"},
		"affinity to nobody": {nil, appTerm("cache", LabelZone, false, 0), "", ""},
		"first of a group":   {DeletePod{"web", "web"}, appTerm("web", "cores", false, 0), "ams fra", "requires the node label cores"},
		"second of a group":  {nil, appTerm("web", "cores", false, 0), "ams", ""},
		"affinity to a move": {Reserve{Migration: "m-1", Pod: "db", Source: "fra", Target: "nyc", Epoch: 0}, appTerm("db", LabelHostname, false, 0), "nyc", ""},
		"preferred affinity": {nil, appTerm("db", LabelHostname, false, 5), "fra ams nyc", "preference +5: 1 pod with app=db"},

		"anti-affinity":           {nil, appTerm("web", LabelZone, true, 0), "nyc", "anti-affinity with pod web in"},
		"all namespaces":          {nil, everywhere, "fra", ""},
		"both ends of a move":     {Reserve{Migration: "m-1", Pod: "web", Source: "ams", Target: "fra", Epoch: 0}, appTerm("web", LabelHostname, true, 0), "nyc", ""},
		"another pod's term":      {appPod("shy", "shy", "nyc", appTerm("web", LabelZone, true, 0)), Placement{}, "ams fra", "with pod shy"},
		"preferred anti-affinity": {nil, appTerm("web", LabelHostname, true, 5), "fra nyc ams", "preference -5"},

		"spread":                {nil, spread(SpreadRule{TopologyKey: LabelZone}), "nyc", "would have a skew of 2, and maxSkew is 1"},
		"spread needs a label":  {nil, spread(SpreadRule{TopologyKey: "cores"}), "fra", "requires the node label cores"},
		"spread after removal":  {MarkDeleting{Name: "web"}, spread(SpreadRule{TopologyKey: LabelZone}), "ams fra nyc", ""},
		"spread over selected":  {nil, spread(SpreadRule{TopologyKey: LabelZone}, inEU), "ams fra", ""},
		"spread over all":       {nil, spread(SpreadRule{TopologyKey: LabelZone, IgnoreAffinity: true}, inEU), "", ""},
		"too few domains":       {nil, spread(SpreadRule{TopologyKey: LabelZone, MinDomains: 2}, inEU), "", ""},
		"spread counts cordons": {CordonNode{"nyc", true}, spread(SpreadRule{TopologyKey: LabelZone}), "", ""},
		"spread honours taints": {CordonNode{"nyc", true}, spread(SpreadRule{TopologyKey: LabelZone, HonorTaints: true}), "ams fra", ""},
		"preferred spread":      {nil, spread(SpreadRule{TopologyKey: "cores", Preferred: true}), "fra ams nyc", "cores=4 has 1 pod with app=web"},
	} {
		t.Run(name, func(t *testing.T) {
			m, foreign := objectMesh(t, "10.88.0.0/16"), creation("web.shop", "nyc")
			foreign.Manifest = json.RawMessage(`{"metadata":{"namespace":"shop","labels":{"app":"web"}}}`)
			must(t, m, foreign)
			must(t, m, appPod("web", "web", "ams", Placement{}))
			must(t, m, appPod("db", "db", "fra", Placement{}))
			must(t, m, LabelNode{Name: "ams", Set: map[string]string{"cores": "4"}})
			must(t, m, LabelNode{Name: "fra", Set: map[string]string{"cores": "16"}})
			if c.before != nil {
				must(t, m, c.before)
			}
			needs := Needs{Placement: &c.rules, Selector: map[string]string{LabelOS: "linux"}}
			d := Schedule(reopened(t, m).View(), Request{Needs: needs, Manifest: appManifest("web")})
			require.Equal(t, c.want, ranking(d), d.reasons())
			require.Contains(t, d.reasons(), c.reason)
		})
	}
}

func TestCommandsCheckAntiAffinityAgain(t *testing.T) {
	m, apart := objectMesh(t, "10.88.0.0/16"), appTerm("web", LabelZone, true, 0)
	first := appPod("a", "web", "ams", apart)
	planned := m.View().WithPod(Pod{Name: "a", UID: "a", Node: "ams", Needs: first.Needs, Manifest: first.Manifest})
	require.Equal(t, "nyc", ranking(Schedule(planned, Request{Manifest: first.Manifest})))
	a := must(t, m, first).Pod
	require.Equal(t, "fra nyc", ranking(Schedule(m.View(), Request{Pod: a})), "a pod doesn't repel itself")

	refuses(t, m, appPod("b", "web", "fra", apart), "anti-affinity with pod a")
	must(t, m, appPod("b", "web", "nyc", Placement{}))
	move := Reserve{Migration: "m-1", Pod: "b", Source: "nyc", Target: "fra", Epoch: 0}
	refuses(t, m, move, "anti-affinity with pod a")
	o := stored(t, m, newObject(ObjectPod, DefaultNamespace, "b"))
	require.Equal(t, o.Version(), must(t, m, UpdatePod{"b", "b", o.Version(), appManifest("db")}).Pod.Object)
	must(t, m, move)
}

func TestFailoverKeepsPodsApart(t *testing.T) {
	m := objectMesh(t, "10.88.0.0/16")
	for _, node := range []string{"ams", "fra"} {
		c := appPod("web-"+node, "web", node, appTerm("web", LabelHostname, true, 0))
		c.Failover = FailoverRestart
		must(t, m, c)
	}
	commands, stranded := Failovers(m.View(), Loss{Nodes: []string{"ams", "fra"}})
	require.Len(t, commands, 1)
	require.Len(t, stranded, 1)
	require.Contains(t, stranded[0].Reason, "nyc: anti-affinity with pod web-ams")
}

func TestTaintNode(t *testing.T) {
	m := objectMesh(t, "10.88.0.0/16")
	ams := func() Node { return m.View().Nodes()[0] }
	set := func(taints ...Taint) TaintNode { return TaintNode{Name: "ams", Set: taints} }
	for range 2 {
		must(t, m, set(Taint{"gpu", "a", NoSchedule}, Taint{"gpu", "", PreferNoSchedule}))
	}
	change := set(Taint{"gpu", "b", NoSchedule})
	refuses(t, m, change, "already has the taint gpu=a:NoSchedule")
	change.Overwrite = true
	must(t, m, change)
	must(t, m, startAgent("ams", LevelObjects))
	require.Equal(t, "[gpu:PreferNoSchedule gpu=b:NoSchedule]", fmt.Sprint(ams().Taints))
	require.False(t, ams().Suits(Needs{}))

	refuses(t, m, set(Taint{Key: "a"}), "has no effect")
	refuses(t, m, set(Taint{"a", "", "NoExecute"}), "drain the node")
	refuses(t, m, set(Taint{"a\n", "", NoSchedule}), `taint "a\n:NoSchedule"`)
	for i := range maxTaints {
		change.Set = append(change.Set, Taint{fmt.Sprint(i), "", NoSchedule})
	}
	refuses(t, m, change, "limit of 64")

	must(t, m, TaintNode{Name: "ams", Remove: []Taint{{Key: "gpu", Effect: NoSchedule}}})
	require.True(t, ams().Suits(Needs{}))
	require.Len(t, ams().Taints, 1)
	must(t, m, TaintNode{Name: "ams", Remove: []Taint{{Key: "gpu"}}})
	require.Empty(t, ams().Taints)
}

func FuzzParseTaint(f *testing.F) {
	for _, text := range []string{"a", "a=b:NoSchedule", "x.io/a=:PreferNoSchedule", "a=b=:", ":"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if taint, err := ParseTaint(text); err == nil {
			again, err := ParseTaint(taint.String())
			require.NoError(t, err)
			require.Equal(t, taint, again)
		}
	})
}
