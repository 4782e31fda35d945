package catalog

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

func TestReadyEndpointsAreThoseOfKubernetes(t *testing.T) {
	m, model := agenttest.DualStack(t)
	m.Commit(t, state.RaiseFeatureLevel{Level: state.LevelCopies})
	put := func(kind state.ObjectKind, name, manifest string) state.Object {
		o := state.Object{Kind: kind, Namespace: "default", Name: name, UID: name, Manifest: []byte(manifest)}
		m.Commit(t, state.ChangeObjects{Put: []state.Object{o}})
		o, _ = m.View().Object(o.Key())
		return o
	}
	for name, node := range map[string]string{"ready": "ams", "unready": "ams", "stopped": "ams", "terminating": "ams", "finished": "ams", "lost": "fra"} {
		o := put(state.ObjectPod, name, `{"metadata":{"labels":{"app":"web"}}}`)
		m.Commit(t, state.CreatePod{Name: name, UID: name, Node: node, Manifest: o.Manifest, Containers: model.Containers, Object: o.Version()},
			state.ReportReadiness{Node: node, Pods: []state.Readiness{{UID: name, Epoch: 1, Ready: name != "unready" && name != "finished"}}})
		if name == "finished" {
			m.Commit(t, state.ChangeObjects{Status: []state.StatusChange{{Key: o.Key(), UID: o.UID, Status: state.ObjectStatus{Finished: time.Unix(1, 0)}}}})
		}
	}
	m.Commit(t, state.StopPod{Name: "stopped", UID: "stopped", Stopped: true})
	plain := put(state.ObjectService, "plain", `{"spec":{"selector":{"app":"web"},"ports":[{"port":80}]}}`).Key()
	all := put(state.ObjectService, "all", `{"spec":{"selector":{"app":"web"},"publishNotReadyAddresses":true}}`).Key()
	lost := func(node string) bool { return node == "fra" }
	names := func(service state.ObjectKey) string {
		var names []string
		for _, p := range new(Cache).Live(m.View(), lost).Service(service).Pods {
			names = append(names, p.Name)
		}
		return strings.Join(names, " ")
	}
	assert.Equal(t, "lost ready terminating", names(plain), "below the level")
	assert.Equal(t, "finished lost ready terminating unready", names(all), "below the level")

	m.Commit(t, state.RaiseFeatureLevel{Level: state.LevelWorkloads}, state.MarkDeleting{Name: "terminating"})
	assert.Equal(t, "ready", names(plain))
	assert.Equal(t, "lost ready terminating unready", names(all))
	var cache Cache
	assert.Len(t, cache.Live(m.View(), lost).Service(plain).Ports[0].Endpoints, 1)
	assert.Len(t, cache.Of(m.View()).Service(plain).Ports[0].Endpoints, 2, "the shared catalog was modified")
}
