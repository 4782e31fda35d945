package objects

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

const (
	webPod     = "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: main, image: 'web:1'}]}}"
	settings   = "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, immutable: true, data: {colour: red}}"
	secret     = "{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {user: admin, password: hunter2, old: x}}"
	deployment = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: shop}, spec: {selector: {matchLabels: {app: a1}},
  template: {metadata: {labels: {app: a1}}, spec: {containers: [{name: main, image: 'web:1'}]}}}}`
)

type mesh struct {
	*Service
	t *testing.T
}

func oldMesh(t *testing.T) mesh {
	committed := &agenttest.Instant{Machine: agenttest.ThreeNodes(t).Machine}
	reader := cluster.NewReader(committed)
	reader.SetCaughtUp()
	return mesh{&Service{State: committed, Proposer: &cluster.Proposer{State: committed}, Reader: reader, Seal: hashValues, Lost: func(string) bool { return false }}, t}
}

func newMesh(t *testing.T) mesh {
	m := oldMesh(t)
	for _, n := range m.State.View().Nodes() {
		n.Version = state.VersionWithLevel("test", state.LevelObjects)
		m.propose(state.RegisterNode{Node: n})
	}
	m.propose(state.RaiseFeatureLevel{Level: state.LevelObjects})
	return m
}

func hashValues(_ context.Context, manifest []byte) ([]byte, error) {
	var s corev1.Secret
	if err := json.Unmarshal(manifest, &s); err != nil {
		return nil, err
	}
	for key, value := range s.Data {
		sum := sha256.Sum256(value)
		s.Data[key] = sum[:]
	}
	return json.Marshal(s)
}

func (m mesh) propose(c state.Command) {
	m.t.Helper()
	require.NoError(m.t, m.Proposer.Commit(m.t.Context(), "", c))
}

func (m mesh) try(dryRun bool, documents ...string) ([]*droverv1.ObjectChange, error) {
	file := &droverv1.ManifestFile{Name: "in.yaml", Data: []byte("---\n" + strings.Join(documents, "\n---\n"))}
	resp, err := m.ApplyObjects(m.t.Context(), &droverv1.ApplyObjectsRequest{Files: []*droverv1.ManifestFile{file}, DryRun: dryRun})
	return resp.GetChanges(), err
}

func (m mesh) apply(documents ...string) (actions []string) {
	m.t.Helper()
	changes, err := m.try(false, documents...)
	require.NoError(m.t, err)
	for _, c := range changes {
		actions = append(actions, c.GetAction())
	}
	return actions
}

func (m mesh) stored(kind state.ObjectKind, name string) state.Object {
	m.t.Helper()
	o, ok := m.State.View().ObjectNamed(kind, name)
	require.True(m.t, ok, name)
	return o
}

func (m mesh) get(kind, name string) *droverv1.StoredObject {
	m.t.Helper()
	resp, err := m.ListObjects(m.t.Context(), &droverv1.ListObjectsRequest{Filter: &droverv1.ObjectRef{Kind: kind, Name: name}, Manifests: true})
	require.NoError(m.t, err)
	return resp.GetObjects()[0]
}

func (m mesh) setStatus(o state.Object, s state.ObjectStatus) {
	s.ObservedGeneration = o.Generation
	m.propose(state.ChangeObjects{Status: []state.StatusChange{{Key: o.Key(), UID: o.UID, Status: s}}})
}

func (m mesh) place(name string, object state.ObjectVersion) {
	plain, _ := m.State.View().Pod("plain")
	m.propose(state.CreatePod{Name: name, UID: "u-" + name, Manifest: []byte("{}"), Node: "fra", Containers: plain.Containers, Object: object})
}

func edit(document string, oldNew ...string) string {
	return strings.NewReplacer(oldNew...).Replace(document)
}

func TestApplyingTwiceCommitsNothing(t *testing.T) {
	m := newMesh(t)
	assert.Equal(t, []string{"created", "created", "created"}, m.apply(webPod, secret, deployment))
	index := m.State.View().Index()
	assert.Equal(t, []string{"unchanged", "unchanged", "unchanged"}, m.apply(webPod, secret, deployment))
	assert.Equal(t, index, m.State.View().Index())
	assert.Equal(t, []string{"configured", "unchanged"}, m.apply(edit(webPod, "web:1", "web:2"), secret))
	assert.Contains(t, string(m.stored(state.ObjectPod, "web").Manifest), "web:2")
}

func TestOneRefusedObjectStopsTheWholeInput(t *testing.T) {
	m := newMesh(t)
	m.apply(settings, deployment, webPod, edit(webPod, "name: web", "name: a.b"))
	owned := m.stored(state.ObjectPod, "web")
	owned.Owner = m.stored(state.ObjectDeployment, "shop").Key()
	m.propose(state.ChangeObjects{Put: []state.Object{owned}})
	m.place("c.d", state.ObjectVersion{})
	index := m.State.View().Index()
	for want, document := range map[string]string{
		"data of ConfigMap settings cannot change":       edit(settings, "red", "blue"),
		"spec.selector of Deployment shop cannot change": edit(deployment, "a1", "a2"),
		"Pod web belongs to Deployment shop":             edit(webPod, "web:1", "web:2"),
		"would both be called a.b":                       edit(webPod, "name: web", "name: a, namespace: b"),
		"is already called c.d":                          edit(webPod, "name: web", "name: c, namespace: d"),
		"imagee":                                         edit(webPod, "image", "imagee"),
	} {
		_, err := m.try(false, secret, document)
		assert.ErrorContains(t, err, want)
		assert.ErrorContains(t, err, "in.yaml:4")
		assert.Equal(t, index, m.State.View().Index(), want)
	}
}

func TestAdoptingAnEqualPodIsNoChange(t *testing.T) {
	m := newMesh(t)
	plain, _ := m.State.View().Pod("plain")
	running := `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"web"},"spec":{"containers":[{"name":"main","image":"web:1","resources":{}}]},"status":{}}`
	m.propose(state.CreatePod{Name: "web", UID: "u-web", Manifest: []byte(running), Node: "fra", Containers: plain.Containers})
	assert.Equal(t, []string{"unchanged"}, m.apply(webPod))
	assert.Len(t, m.State.View().Objects(state.ObjectPod), 1)
}

func TestApplyNeedsTheFeatureLevel(t *testing.T) {
	_, err := oldMesh(t).try(false, webPod)
	require.ErrorContains(t, err, "needs feature level 4")
	assert.Contains(t, api.AsError(err).Cure, "drover mesh upgrade")
}

func TestInputLargerThanOneCommand(t *testing.T) {
	m := newMesh(t)
	var documents []string
	for i := range 3 {
		documents = append(documents, edit(settings, "settings", fmt.Sprint("s", i), "red", strings.Repeat("x", 600<<10)))
	}
	index := m.State.View().Index()
	m.apply(documents...)
	assert.Equal(t, index+3, m.State.View().Index())
	assert.Len(t, m.State.View().Objects(state.ObjectConfigMap), 3)
}

func TestSecretsAreSealedAndMasked(t *testing.T) {
	m := newMesh(t)
	m.apply(secret)
	stored := m.stored(state.ObjectSecret, "db")
	assert.NotContains(t, string(stored.Manifest), "aHVudGVyMg")

	changes, err := m.try(true, edit(secret, "hunter2", "hunter3", "old", "new"))
	require.NoError(t, err)
	assert.Contains(t, changes[0].GetDiff(), ` data:
-  old: '***'
-  password: '*** (before)'
+  new: '***'
+  password: '*** (after)'
   user: '***'
`)
	assert.Equal(t, stored, m.stored(state.ObjectSecret, "db"), "a dry run changes nothing")

	listed := m.get("Secret", "db")
	assert.Equal(t, []string{"old", "password", "user"}, listed.GetKeys())
	assert.Contains(t, string(listed.GetManifest()), `"password":"***"`)
	_, err = m.try(false, string(listed.GetManifest()))
	assert.ErrorContains(t, err, "base64", "the mask must not overwrite the values")
}

func TestScale(t *testing.T) {
	m := newMesh(t)
	m.apply(deployment)
	scale := func(kind, name string, n int32) error {
		_, err := m.ScaleObject(t.Context(), &droverv1.ScaleObjectRequest{Object: &droverv1.ObjectRef{Kind: kind, Name: name}, Replicas: n})
		return err
	}
	m.setStatus(m.stored(state.ObjectDeployment, "shop"), state.ObjectStatus{Phase: "Ready"})
	assert.Equal(t, "Ready", m.get("Deployment", "shop").GetStatus().GetPhase())
	require.NoError(t, scale("Deployment", "shop", 5))
	assert.Equal(t, "Progressing", m.get("Deployment", "shop").GetStatus().GetPhase(), "the status is that of the old generation")

	assert.Equal(t, []string{"unchanged"}, m.apply(deployment))
	m.apply(edit(deployment, "web:1", "web:2"))
	assert.Contains(t, string(m.get("Deployment", "shop").GetManifest()), `"replicas":5`)
	m.apply(edit(deployment, "{selector", "{replicas: 2, selector"))
	assert.Contains(t, string(m.get("Deployment", "shop").GetManifest()), `"replicas":2`)

	assert.ErrorContains(t, scale("Deployment", "shop", -1), "from 0 to")
	assert.ErrorContains(t, scale("Job", "shop", 1), "only a Deployment")
	assert.ErrorContains(t, scale("StatefulSet", "shop", 1), "there is no StatefulSet")
}

func TestDeleteKeepsNamespacesApart(t *testing.T) {
	m := newMesh(t)
	m.apply(secret, edit(secret, "name: db", "name: db, namespace: shop"))
	resp, err := m.DeleteObjects(t.Context(), &droverv1.DeleteObjectsRequest{Objects: []*droverv1.ObjectRef{
		{Kind: "Secret", Name: "db.shop"}, {Kind: "Secret", Namespace: "other", Name: "db"},
	}})
	require.NoError(t, err)
	assert.Equal(t, api.ObjectDeleted, resp.GetChanges()[0].GetAction())
	assert.Equal(t, api.ObjectNotFound, resp.GetChanges()[1].GetAction())
	assert.Equal(t, []state.Object{m.stored(state.ObjectSecret, "db")}, m.State.View().Objects(""))
}

func TestAPodWhoseUpdateWaitsIsNotReportedAsPlaced(t *testing.T) {
	m := newMesh(t)
	m.apply(webPod)
	m.place("web", m.stored(state.ObjectPod, "web").Version())
	assert.Equal(t, "Placed", m.get("Pod", "web").GetStatus().GetPhase())
	m.apply(edit(webPod, "web:1", "web:2"))
	assert.Equal(t, "Waiting", m.get("Pod", "web").GetStatus().GetPhase())
	m.setStatus(m.stored(state.ObjectPod, "web"), state.ObjectStatus{Phase: "Waiting", Reason: "no such image"})
	p, _ := m.State.View().Pod("web")
	assert.Equal(t, "an update is waiting: no such image", PendingUpdate(m.State.View(), p))
}

func TestRemovalReportsANodeThatDoesNotAct(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t)
		m.apply(webPod)
		m.place("web", m.stored(state.ObjectPod, "web").Version())
		_, err := m.RemoveAppliedPod(t.Context(), "web")
		assert.ErrorContains(t, err, "fra has not removed it yet")
	})
}

func TestThePodAPIShowsAndRemovesAWaitingPod(t *testing.T) {
	m, ctx, log := newMesh(t), t.Context(), slog.New(slog.DiscardHandler)
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := api.ListenUnix(socket)
	require.NoError(t, err)
	backend := struct {
		api.Backend
		api.Objects
	}{&apitest.Backend{Node: "ams"}, m.Service}
	served := make(chan error)
	go func() {
		served <- api.Serve(ctx, listener, api.NewHandler(backend, api.HandlerConfig{Node: "ams", Log: log}), log)
	}()
	t.Cleanup(func() { assert.NoError(t, <-served) })
	client := api.NewClient(socket)
	defer client.Close()

	m.apply(edit(webPod, "name: web", "name: web, namespace: shop"))
	m.setStatus(m.stored(state.ObjectPod, "web.shop"), state.ObjectStatus{Phase: "Waiting", Reason: "Secret db does not exist"})
	pods, err := client.ListPods(ctx, false)
	require.NoError(t, err)
	require.Len(t, pods, 1)
	assert.Equal(t, []string{"shop", "Pending", "Secret db does not exist"}, []string{pods[0].Namespace, pods[0].Status, pods[0].Reason})
	assert.ErrorContains(t, client.StartPod(ctx, "web.shop"), "has not started: Secret db does not exist")
	require.NoError(t, client.RemovePod(ctx, "web.shop"))
	_, err = client.GetPod(ctx, "web.shop")
	assert.Equal(t, api.NotFound, api.AsError(err).Code)
}
