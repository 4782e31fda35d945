package authz

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

func TestTemplatesGiveNoMoreRights(t *testing.T) {
	var commands []state.Command
	for _, n := range rolesMesh(t).Nodes() {
		n.Version = state.VersionWithLevel("v1", state.LevelOperations)
		commands = append(commands, state.RegisterNode{Node: n})
	}
	template := func(spec string) string {
		return `"template":{"spec":{` + spec + `"restartPolicy":"Never","containers":[{"name":"c","image":"i"}]}}`
	}
	manifest := func(spec string) []byte {
		return []byte(`{"metadata":{"name":"api","namespace":"shop"},"spec":{` + template(spec) + `}}`)
	}
	objects := []state.Object{{Kind: state.ObjectDeployment, Namespace: "shop", Name: "api", UID: "u", Manifest: manifest(inEurope)}}
	for number, spec := range []string{withHostPath, "", inEurope} {
		key := state.RevisionKey(objects[0], int64(number))
		objects = append(objects, state.Object{Kind: key.Kind, Namespace: "shop", Name: key.Name, UID: key.Name, Owner: objects[0].Key(), Manifest: manifest(spec)})
	}
	v := rolesMesh(t, append(commands, state.RaiseFeatureLevel{Level: state.LevelOperations}, state.ChangeObjects{Put: objects})...)

	for number, want := range [][]string{nil, {"operator", "shop"}, {"operator", "shop", "eu", "eu-admin"}} {
		undo := &droverv1.UndoRolloutRequest{Object: &droverv1.ObjectRef{Kind: "Deployment", Name: "api.shop"}, Revision: int64(number)}
		assert.ElementsMatch(t, want, admitted(t, v, "Workloads/UndoRollout", undo), "revision %d", number)
	}
	for spec, want := range map[string][]string{withHostPath: nil, "": {"operator", "shop"}} {
		cron := fmt.Sprintf(`{"apiVersion":"batch/v1","kind":"CronJob","metadata":{"name":"c"},"spec":{"schedule":"@daily","jobTemplate":{"spec":{%s}}}}`, template(spec))
		apply := &droverv1.ApplyObjectsRequest{Namespace: "shop", Files: []*droverv1.ManifestFile{{Data: []byte(cron)}}}
		assert.ElementsMatch(t, want, admitted(t, v, "Objects/ApplyObjects", apply), spec)
	}

	shop, _ := v.User("shop")
	found := &droverv1.FindPodsResponse{Pods: []*droverv1.FoundPod{{Name: "db.bank"}, {Name: "web.shop"}}}
	events := &droverv1.ListEventsResponse{Events: []*droverv1.Event{{Kind: "secret", Name: "key.bank"}, {Kind: "deployment", Name: "api.shop"}, {Kind: "node", Name: "a.shop"}}}
	Filter(v, shop, found)
	Filter(v, shop, events)
	assert.Equal(t, []*droverv1.FoundPod{{Name: "web.shop"}}, found.GetPods())
	assert.Equal(t, []*droverv1.Event{{Kind: "deployment", Name: "api.shop"}}, events.GetEvents())
}
