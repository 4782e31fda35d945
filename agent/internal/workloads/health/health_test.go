package health

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/state"
)

// mesh is a real state machine with a checker. Its objects are in the namespace shop.
type mesh struct {
	*state.Machine
	t       *testing.T
	checker *Checker
	leader  string
	lost    string
}

func newMesh(t *testing.T, level state.FeatureLevel) *mesh {
	m := &mesh{Machine: agenttest.ThreeNodes(t).Machine, t: t, leader: "ams"}
	m.checker = &Checker{State: m, Lost: func(node string) bool { return node == m.lost }, Catalog: new(catalog.Cache)}
	for _, n := range m.View().Nodes() {
		n.Version = state.VersionWithLevel("test", level)
		m.do(state.RegisterNode{Node: n})
	}
	if m.do(state.RaiseFeatureLevel{Level: level}); level >= state.LevelNetwork {
		m.ready("plain", true)
	}
	return m
}

func (m *mesh) Leader() string { return m.leader }

func (m *mesh) do(c state.Command) {
	m.t.Helper()
	r := m.Apply(c)
	require.True(m.t, r.OK, r.Reason)
}

// put creates or changes an object.
func (m *mesh) put(kind state.ObjectKind, name, manifest string, owner state.ObjectKey) state.Object {
	m.t.Helper()
	data, err := yaml.YAMLToJSON([]byte(manifest))
	require.NoError(m.t, err)
	o := state.Object{Kind: kind, Namespace: "shop", Name: name, UID: strings.ToLower(string(kind)) + "-" + name, Manifest: data, Owner: owner, Created: time.Now()}
	old, _ := m.View().Object(o.Key())
	o.Generation = old.Generation
	m.do(state.ChangeObjects{Put: []state.Object{o}})
	o, _ = m.View().Object(o.Key())
	return o
}

func (m *mesh) status(o state.Object, s state.ObjectStatus) {
	m.t.Helper()
	s.ObservedGeneration = o.Generation
	m.do(state.ChangeObjects{Status: []state.StatusChange{{Key: o.Key(), UID: o.UID, Status: s}}})
}

// pod creates a pod with the label app: web. It is placed unless node is "".
func (m *mesh) pod(name, node, spec string, owner state.ObjectKey) state.Object {
	m.t.Helper()
	o := m.put(state.ObjectPod, name, "{metadata: {namespace: shop, labels: {app: web}}, spec: {"+spec+"}}", owner)
	if plain, _ := m.View().Pod("plain"); node != "" {
		m.do(state.CreatePod{Name: o.QualifiedName(), UID: "u-" + name, Manifest: o.Manifest, Node: node, Containers: plain.Containers, Object: o.Version(), Created: time.Now()})
	}
	return o
}

func (m *mesh) ready(name string, ready bool) {
	m.t.Helper()
	p, _ := m.View().PodByUID("u-" + name)
	m.do(state.ReportReadiness{Node: p.Node, Pods: []state.Readiness{{UID: p.UID, Epoch: p.Epoch, Ready: ready}}})
}

func (m *mesh) service(name, spec string) {
	m.t.Helper()
	m.put(state.ObjectService, name, "{spec: {"+spec+"}}", state.ObjectKey{})
}

func (m *mesh) requireReport(want ...string) {
	m.t.Helper()
	var got []string
	for _, objects := range m.checker.Report().Unhealthy {
		for _, u := range objects {
			got = append(got, u.Reason+": "+u.Message)
		}
	}
	require.ElementsMatch(m.t, want, got)
}

func TestAWorkloadIsShortUnlessItsUpdateAllowsIt(t *testing.T) {
	const two = "{rollingUpdate: {maxUnavailable: 2}}"
	for _, c := range []struct {
		name        string
		kind        state.ObjectKind
		spec        string
		updating    bool
		ready       int // of 4
		short       bool
		shortIfSlow bool
	}{
		{"all ready", state.ObjectDeployment, "", false, 4, false, false},
		{"a first start", state.ObjectStatefulSet, "", false, 3, true, true},
		{"a quarter by default", state.ObjectDeployment, "", true, 3, false, true},
		{"more than a quarter", state.ObjectDeployment, "", true, 2, true, true},
		{"its own limit", state.ObjectDeployment, "strategy: " + two, true, 2, false, true},
		{"no pod is ready", state.ObjectDeployment, "strategy: {rollingUpdate: {maxUnavailable: 100%}}", true, 0, true, true},
		{"Recreate", state.ObjectDeployment, "strategy: {type: Recreate}", true, 3, true, true},
		{"one member", state.ObjectStatefulSet, "", true, 3, false, true},
		{"two members", state.ObjectStatefulSet, "", true, 2, true, true},
		{"two daemons", state.ObjectDaemonSet, "updateStrategy: " + two, true, 2, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, s := newMesh(t, state.MaxFeatureLevel), state.ObjectStatus{Desired: 4, Ready: c.ready, Reason: "why"}
				if c.updating {
					m.put(c.kind, "web", "{}", state.ObjectKey{})
					s.Started = time.Now()
				}
				w := m.put(c.kind, "web", "{spec: {"+c.spec+"}}", state.ObjectKey{})
				for i := range 4 {
					m.pod(fmt.Sprint("web-", i), "ams", "", w.Key())
					m.ready(fmt.Sprint("web-", i), i < c.ready)
				}
				m.status(w, s)
				want := map[bool][]string{true: {fmt.Sprintf("ShortOfPods: %s web.shop has %d of 4 pods ready: why", c.kind, c.ready)}}
				m.requireReport(want[c.short]...)
				require.Equal(t, 4-c.ready, m.checker.Report().PodsNotReady)
				time.Sleep(startTime + clockStep)
				m.requireReport(want[c.shortIfSlow]...)
			})
		})
	}
}

func TestAPodCountsUntilItsNodeIsLost(t *testing.T) {
	m := newMesh(t, state.MaxFeatureLevel)
	w := m.put(state.ObjectDeployment, "web", "{}", state.ObjectKey{})
	m.service("web", "selector: {app: web}, ports: [{port: 80}]")
	m.pod("web-0", "fra", "", w.Key())
	m.ready("web-0", true)
	m.status(w, state.ObjectStatus{Desired: 1}) // as the leader sees it while the agent restarts
	m.requireReport()
	m.do(state.Reserve{Migration: "m-1", Pod: "web-0.shop", Source: "fra", Target: "nyc"})
	m.requireReport()

	m.lost = "fra"
	m.requireReport("ShortOfPods: Deployment web.shop has 0 of 1 pods ready", "NoEndpoints: Service web.shop has no endpoints: none of its pods is ready",
		"NotReady: pod plain is not ready: node fra is lost")
	m.leader = ""
	require.Zero(t, m.checker.Report())
}

func TestAMemberThatIsReplacedInPlaceIsOnlyStarting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, state.MaxFeatureLevel)
		m.put(state.ObjectStatefulSet, "db", "{}", state.ObjectKey{})
		w := m.put(state.ObjectStatefulSet, "db", "{spec: {}}", state.ObjectKey{})
		m.pod("db-0", "ams", "", w.Key())
		m.ready("db-0", true)
		next := m.pod("db-1", "", "", w.Key())
		m.status(w, state.ObjectStatus{Desired: 2, Ready: 1})
		time.Sleep(time.Hour)
		m.requireReport()
		m.status(next, state.ObjectStatus{Phase: "Waiting", Reason: "no node fits"})
		m.requireReport("ShortOfPods: StatefulSet db.shop has 1 of 2 pods ready")

		m.pod("db-2", "ams", "", w.Key()) // a surplus member
		m.ready("db-2", true)
		m.requireReport("ShortOfPods: StatefulSet db.shop has 1 of 2 pods ready")
	})
}

func TestAFailedRolloutCountsUntilTheNextChange(t *testing.T) {
	m := newMesh(t, state.MaxFeatureLevel)
	m.status(m.put(state.ObjectDeployment, "web", "{}", state.ObjectKey{}), state.ObjectStatus{Phase: "Failed", Reason: "no progress", Desired: 1, Ready: 1})
	m.requireReport("Failed: Deployment web.shop has 1 of 1 pods ready, and its rollout has failed: no progress")
	m.put(state.ObjectDeployment, "web", "{spec: {}}", state.ObjectKey{})
	m.requireReport()
}

func TestJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, state.MaxFeatureLevel)
		job := func(name string, s state.ObjectStatus) state.ObjectKey {
			o := m.put(state.ObjectJob, name, "{}", state.ObjectKey{})
			m.status(o, s)
			return o.Key()
		}
		job("done", state.ObjectStatus{Phase: "Succeeded", Desired: 1, Finished: time.Now()})
		job("suspended", state.ObjectStatus{Phase: "Progressing", Desired: 1})
		job("broken", state.ObjectStatus{Phase: "Failed", Reason: "too often", Desired: 1, Finished: time.Now().Add(-time.Hour)})
		m.pod("runs-0", "ams", "restartPolicy: Never", job("runs", state.ObjectStatus{Desired: 1, Replicas: 1}))
		m.pod("waits-0", "", "restartPolicy: Never", job("waits", state.ObjectStatus{Desired: 1, Replicas: 1, Reason: "no node fits"}))
		const failed, waits = "Failed: Job broken.shop has failed: too often", "ShortOfPods: Job waits.shop has a pod that can't run: no node fits"
		m.requireReport(failed)
		time.Sleep(startTime + clockStep)
		m.requireReport(failed, waits)
		m.lost = "ams"
		m.requireReport(failed, waits, "ShortOfPods: Job runs.shop has a pod that can't run")
	})
}

func TestALaterRunSupersedesAFailedOne(t *testing.T) {
	run := func(owner string, ended int64) state.Object {
		return state.Object{Owner: state.ObjectKey{Kind: "CronJob", Name: owner}, Status: state.ObjectStatus{Finished: time.Unix(ended, 0)}}
	}
	running, alone := run("a", 0), run("", 1)
	running.Status.Finished, alone.Owner = time.Time{}, state.ObjectKey{}
	jobs := []state.Object{run("a", 1), run("a", 2), running, run("b", 1), alone}
	superseded := supersededIn(jobs)
	for i, o := range jobs {
		require.Equal(t, i == 0, superseded(o), i)
	}
}

func TestPodsWithoutAWorkload(t *testing.T) {
	m := newMesh(t, state.MaxFeatureLevel)
	m.pod("server", "ams", "", state.ObjectKey{})
	m.pod("probed", "ams", "restartPolicy: Never, containers: [{readinessProbe: {periodSeconds: 1}}]", state.ObjectKey{})
	m.pod("task", "ams", "restartPolicy: Never", state.ObjectKey{})
	m.status(m.pod("waits", "", "", state.ObjectKey{}), state.ObjectStatus{Phase: "Waiting", Reason: "no node fits"})
	m.requireReport("NotReady: pod server.shop is not ready: see drover pod describe server.shop",
		"NotReady: pod probed.shop is not ready: see drover pod describe probed.shop", "NotReady: pod waits.shop is not ready: no node fits")
	first := m.checker.Report().Unhealthy[api.UnhealthyNotReady][0]
	require.Equal(t, []string{"Pod", "shop", "probed"}, []string{first.Kind, first.Namespace, first.Name})

	m.ready("server", true)
	m.do(state.StopPod{Name: "probed.shop", UID: "u-probed", Stopped: true})
	m.requireReport("NotReady: pod waits.shop is not ready: no node fits")
}

func TestServices(t *testing.T) {
	m := newMesh(t, state.MaxFeatureLevel)
	m.service("manual", "ports: [{port: 80}]")
	m.service("alias", "type: ExternalName, externalName: example.org, selector: {app: none}")
	m.service("web", "selector: {app: web}, ports: [{port: 80}]")
	m.service("typo", "selector: {app: web, tier: frnt}, ports: [{port: 80}]")
	const typo = "NoEndpoints: Service typo.shop has no endpoints: no running pod has the labels app=web,tier=frnt"
	m.requireReport(typo, "NoEndpoints: Service web.shop has no endpoints: no running pod has the labels app=web")

	w := m.put(state.ObjectDeployment, "blue", "{spec: {replicas: 0, template: {metadata: {labels: {app: web}}}}}", state.ObjectKey{})
	m.status(w, state.ObjectStatus{Phase: "Ready"})
	m.requireReport(typo)
	m.pod("green", "ams", "restartPolicy: Never", state.ObjectKey{})
	m.requireReport(typo, "NoEndpoints: Service web.shop has no endpoints: none of its pods is ready")
	m.ready("green", true)
	m.service("named", "selector: {app: web}, ports: [{port: 80, targetPort: http}]")
	m.service("headless", "selector: {app: web}, clusterIP: None")
	m.requireReport(typo, "NoEndpoints: Service named.shop has no endpoints: none of its pods has a port with the name of its targetPort")
}

func TestAMeshWithoutCommittedReadinessTrustsItsLeader(t *testing.T) {
	m := newMesh(t, state.LevelObjects)
	m.service("web", "selector: {app: web}, ports: [{port: 80}]")
	m.status(m.put(state.ObjectDeployment, "web", "{}", state.ObjectKey{}), state.ObjectStatus{Desired: 2, Ready: 1})
	m.requireReport("ShortOfPods: Deployment web.shop has 1 of 2 pods ready")
}
