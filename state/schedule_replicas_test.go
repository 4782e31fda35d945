package state

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// withMembers returns the mesh of three with the pods db-0, db-1 and so on of a StatefulSet. A member without a node is not placed.
func withMembers(t *testing.T, change func(*CreatePod), nodes ...string) View {
	m := threeSites(t).draft()
	m.t.level = LevelWorkloads
	set := Object{Kind: ObjectStatefulSet, Namespace: DefaultNamespace, Name: "db", UID: "db", Manifest: []byte(`{}`)}
	must(t, m, ChangeObjects{Put: []Object{set}})
	for i, node := range nodes {
		c := annotatedPod(fmt.Sprint("db-", i), node, Needs{})
		c.Object = ObjectVersion{UID: c.Name, Generation: 1}
		change(&c)
		must(t, m, ChangeObjects{Put: []Object{{Kind: ObjectPod, Namespace: DefaultNamespace, Name: c.Name, UID: c.Name, Manifest: c.Manifest, Owner: set.Key()}}})
		if node != "" {
			must(t, m, c)
		}
	}
	return m.View()
}

func TestReplicasStayApart(t *testing.T) {
	v := withMembers(t, func(c *CreatePod) { c.Failover = FailoverRestart }, "ams1", "fra", "fra", "")
	for i := range 8 {
		v = v.WithPod(Pod{Name: fmt.Sprint("other", i), UID: fmt.Sprint("other", i), Node: "nyc", Needs: Needs{CPU: 200}})
	}
	next, _ := v.ObjectNamed(ObjectPod, "db-3")
	var order []string
	for _, f := range Schedule(v, Request{Manifest: next.Manifest}).Nodes {
		order = append(order, f.Node)
	}
	require.Equal(t, []string{"nyc", "ams2", "ams1", "fra"}, order, "a busy node of another site comes first")

	commands, _ := Failovers(v, Loss{Nodes: []string{"fra"}})
	require.Equal(t, []string{"nyc", "ams2"}, []string{commands[0].(Failover).To, commands[1].(Failover).To})

	prefers := ruled(Placement{Nodes: []NodeTerm{{Selector: labelIs(LabelNodeName, "fra"), Weight: 1}}})
	require.Equal(t, "fra", Schedule(v, Request{Manifest: next.Manifest, Needs: prefers}).Node, "the manifest has the last word")

	v.t.level = LevelCopies
	require.NotEqual(t, "nyc", Schedule(v, Request{Manifest: next.Manifest}).Node)
}

func TestRebalancingKeepsReplicasApart(t *testing.T) {
	r := RebalanceRequest{Measured: measuredWith(talk("db-0", "db-1", 100), clientsAt("db-0", "ams1", 500))}
	plain := withMembers(t, func(*CreatePod) {}, "ams1", "nyc")
	steps := PlanRebalance(plain, r).Steps
	require.Equal(t, "latency db-1>fra", stepWords(steps), "the nearest other site")
	require.NoError(t, CheckStep(plain, r, steps[0]))
	require.ErrorContains(t, CheckStep(withMembers(t, func(*CreatePod) {}, "fra", "nyc"), r, steps[0]), "another replica")

	together := func(c *CreatePod) {
		c.Needs = ruled(Placement{Pods: []PodTerm{{Namespaces: []Selector{nil}, TopologyKey: LabelSite, Weight: 1}}})
	}
	require.Regexp(t, "^latency db-1>ams.$", stepWords(PlanRebalance(withMembers(t, together, "ams1", "nyc"), r).Steps))

	onlyAms := func(c *CreatePod) {
		c.Manifest = annotatedPod(c.Name, c.Node, Needs{}, AnnotationSites, "at-ams").Manifest
	}
	require.Equal(t, "rule db-1>ams2", stepWords(PlanRebalance(withMembers(t, onlyAms, "ams1", "nyc"), r).Steps))
}

func TestTheKubeletsReplicasAreKnownByTheirLabels(t *testing.T) {
	v := withMembers(t, nil)
	for name, labels := range map[string]string{
		"web-a": `"pod-template-hash":"1"`, "web-b": `"pod-template-hash":"1"`, "api": `"pod-template-hash":"2"`, "bare": "", "lone": "",
		"db-0": `"` + labelMember + `":"db-0"`, "db-1": `"` + labelMember + `":"db-1"`,
	} {
		v = v.WithPod(Pod{Name: name, UID: name, Node: "fra", Kubernetes: &KubernetesPod{Namespace: "shop"}, Manifest: []byte(`{"metadata":{"labels":{` + labels + `}}}`)})
	}
	for name, want := range map[string]int{"web-a": 1, "db-0": 1, "api": 0, "bare": 0} {
		p, _ := v.Pod(name)
		require.Len(t, newScheduler(v, Request{Pod: &p}).siblings(), want, name)
	}
}
