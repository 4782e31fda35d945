package objects

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/state"
)

func (m mesh) latest() Workloads {
	for _, n := range m.State.View().Nodes() {
		n.Version = state.VersionWithLevel("test", state.LevelOperations)
		m.propose(state.RegisterNode{Node: n})
	}
	m.propose(state.RaiseFeatureLevel{Level: state.LevelOperations})
	return Workloads{m.Service}
}

func shopRef() *droverv1.ObjectRef { return &droverv1.ObjectRef{Kind: "Deployment", Name: "shop"} }

func release(n int) string {
	return strings.NewReplacer("web:1", fmt.Sprint("web:", n), "{name: shop}", fmt.Sprintf("{name: shop, annotations: {%s: release %d}}", changeCause, n)).Replace(deployment)
}

func (m mesh) history() (all []string) {
	resp, err := Workloads{m.Service}.ListRevisions(m.t.Context(), &droverv1.ListRevisionsRequest{Object: shopRef()})
	require.NoError(m.t, err)
	for _, r := range resp.GetRevisions() {
		all = append(all, fmt.Sprint(r.GetNumber(), " ", podOf(r.GetTemplate()).Spec.Containers[0].Image, " ", r.GetChangeCause()))
	}
	return all
}

func TestUndoBringsBackOnlyTheTemplate(t *testing.T) {
	m := newMesh(t)
	m.apply(release(0))
	m.apply(release(1)) // older agents may still share the mesh
	w := m.latest()
	m.apply(release(2))
	_, err := m.ScaleObject(t.Context(), &droverv1.ScaleObjectRequest{Object: shopRef(), Replicas: 7})
	require.NoError(t, err)
	m.apply(release(3))
	assert.Equal(t, []string{"1 web:1 release 1", "2 web:2 release 2", "3 web:3 release 3"}, m.history())

	_, err = w.UndoRollout(t.Context(), &droverv1.UndoRolloutRequest{Object: shopRef(), Revision: 1})
	require.NoError(t, err)
	assert.Equal(t, []string{"2 web:2 release 2", "3 web:3 release 3", "4 web:1 release 1"}, m.history())
	assert.Contains(t, string(m.stored(state.ObjectDeployment, "shop").Manifest), `"replicas":7`)
	assert.Equal(t, []string{api.ObjectUnchanged}, m.apply(release(1)))
	_, err = w.UndoRollout(t.Context(), &droverv1.UndoRolloutRequest{Object: shopRef(), Revision: 1})
	assert.ErrorContains(t, err, "no earlier revision 1")
}

func TestHistoryKeepsToItsLimit(t *testing.T) {
	m := newMesh(t)
	m.latest()
	for n := range 15 {
		m.apply(release(n + 1))
	}
	assert.Len(t, m.history(), defaultRevisions+1)
	m.apply(strings.Replace(release(15), "spec: {", "spec: {revisionHistoryLimit: 1, ", 1))
	assert.Equal(t, []string{"14 web:14 release 14", "15 web:15 release 15"}, m.history())
}

func TestApplyAfterARestartReplacesNoPod(t *testing.T) {
	m := newMesh(t)
	w, restart := m.latest(), &droverv1.RestartRolloutRequest{Object: shopRef()}
	m.apply(deployment)
	_, err := w.RestartRollout(t.Context(), restart)
	require.NoError(t, err)
	assert.Contains(t, manifest.TemplateOf(state.ObjectDeployment, m.stored(state.ObjectDeployment, "shop").Manifest).Annotations, restartedAt)
	assert.Equal(t, []string{api.ObjectUnchanged}, m.apply(deployment))

	m.apply(strings.Replace(deployment, "spec: {", "spec: {paused: true, ", 1))
	_, err = w.RestartRollout(t.Context(), restart)
	assert.ErrorContains(t, err, "it is paused")
}

func TestApplyNamesThePodsThatKeepOldValues(t *testing.T) {
	m := newMesh(t)
	config := func(a, b string) string {
		return "{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {a: '" + a + "', b: '" + b + "'}}"
	}
	pods := map[string]string{
		"all": "envFrom: [{configMapRef: {name: c}}]", "key": "env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: a}}}]",
		"file": "volumeMounts: [{name: v, mountPath: /c}]", "part": "volumeMounts: [{name: v, mountPath: /c, subPath: a}]",
	}
	pod := func(name, image string) string {
		return fmt.Sprintf("{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {volumes: [{name: v, configMap: {name: c}}], containers: [{name: m, image: %s, %s}]}}",
			name, image, pods[name])
	}
	plain, _ := m.State.View().Pod("plain")
	for name := range pods {
		m.apply(config("1", "1"), pod(name, "one"))
		o := m.stored(state.ObjectPod, name)
		m.propose(state.CreatePod{Name: name, UID: "u-" + name, Manifest: o.Manifest, Node: "fra", Containers: plain.Containers, Object: o.Version()})
	}
	for input, want := range map[string]string{
		config("1", "1"): "", config("2", "1"): "of all, key, part. To restart", config("1", "2"): "of all, part. To restart: drover pod stop all && ",
		config("2", "2") + "\n---\n" + pod("all", "two"): "drover pod start partConfigMap c: the old values stay in all, until this update",
	} {
		resp, err := m.ApplyObjects(t.Context(), &droverv1.ApplyObjectsRequest{Files: []*droverv1.ManifestFile{{Data: []byte("---\n" + input)}}, DryRun: true})
		require.NoError(t, err)
		assert.Contains(t, strings.Join(resp.GetNotices(), ""), want, input)
		assert.Equal(t, want == "", len(resp.GetNotices()) == 0, input)
	}
}

func TestCreateOnlyChangesNothing(t *testing.T) {
	m := newMesh(t)
	m.apply(secret)
	_, err := m.ApplyObjects(t.Context(), &droverv1.ApplyObjectsRequest{Files: []*droverv1.ManifestFile{{Data: []byte(secret)}}, CreateOnly: true})
	require.Error(t, err)
	assert.Equal(t, api.AlreadyExists, api.AsError(err).Code)
}
