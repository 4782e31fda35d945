package workloads

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func three(image string) string { return "replicas: 3," + templated(runs(image)) }

func TestUpdatesGoOneAtATimeBehindReadiness(t *testing.T) {
	for _, kind := range []state.ObjectKind{state.ObjectDeployment, state.ObjectStatefulSet, state.ObjectDaemonSet} {
		t.Run(string(kind), func(t *testing.T) {
			simulate(t, func(t *testing.T, m *simMesh) {
				require.Equal(t, Ready, m.apply(kind, "web", three("v1")).Phase)
				places, index := m.places(), m.View().Index()
				m.pass(time.Minute)
				require.Equal(t, index, m.View().Index(), "a ready workload commits nothing")

				require.Contains(t, m.apply(kind, "web", three("missing"), m.keepsServing(3)).Reason, "no such image")
				require.Contains(t, m.apply(kind, "web", three("unready"), m.keepsServing(2)).Reason, "not ready")
				require.ElementsMatch(t, []string{"unready", "v1", "v1"}, m.images())

				m.apply(kind, "web", three("v2"), m.keepsServing(2))
				m.pass(time.Minute, m.keepsServing(2))
				require.Equal(t, state.ObjectStatus{ObservedGeneration: 4, Phase: Ready, Desired: 3, Replicas: 3, Ready: 3, Updated: 3}, m.object(kind, "web").Status)
				require.Equal(t, []string{"v2", "v2", "v2"}, m.images())
				require.Equal(t, places, m.places())
			})
		})
	}
}

func TestAnUpdateSurvivesChangesOfLeader(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectDeployment, "web", three("v1"))
		m.put(m.draft(state.ObjectDeployment, "web", "", three("v2")))
		for _, leader := range slices.Repeat([]string{"fra", "nyc", "ams"}, 10) {
			m.pass(4*time.Second, m.keepsServing(2))
			m.elect(leader)
		}
		require.Equal(t, []string{"v2", "v2", "v2"}, m.images())
	})
}

func TestAChangedAnnotationInATemplateRestartsPods(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		uidWith := func(metadata string) string {
			m.apply(state.ObjectStatefulSet, "db", "template: {metadata: {"+metadata+"}, spec: {"+runs("v1")+"}}")
			return m.pod("db-0").UID
		}
		first := uidWith("annotations: {checksum: a}")
		require.Equal(t, first, uidWith("annotations: {checksum: a}, labels: {tier: gold}"))
		require.NotEqual(t, first, uidWith("annotations: {checksum: b}"))
	})
}

func TestUpdateStrategies(t *testing.T) {
	for _, c := range []struct {
		kind   state.ObjectKind
		fields string
		want   []string
	}{
		{state.ObjectDeployment, "paused: true", []string{"v1", "v1", "v1"}},
		{state.ObjectDeployment, "minReadySeconds: 50", []string{"v2", "v1", "v1"}},
		{state.ObjectStatefulSet, "updateStrategy: {rollingUpdate: {partition: 1}}", []string{"v1", "v2", "v2"}},
		{state.ObjectStatefulSet, "updateStrategy: {type: OnDelete}", []string{"v1", "v1", "v1"}},
		{state.ObjectDaemonSet, "updateStrategy: {type: OnDelete}", []string{"v1", "v1", "v1"}},
	} {
		simulate(t, func(t *testing.T, m *simMesh) {
			m.apply(c.kind, "web", three("v1"))
			m.apply(c.kind, "web", three("v2")+c.fields)
			require.Equal(t, c.want, m.images(), c.fields)
		})
	}
}

func TestRecreateNeverRunsTwoVersions(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectDeployment, "web", three("v1"))
		m.cutOff("nyc")
		m.apply(state.ObjectDeployment, "web", three("v2")+"strategy: {type: Recreate}")
		require.Equal(t, []string{"v1"}, m.images())
		m.cutOff()
		m.pass(time.Minute)
		require.Equal(t, []string{"v2", "v2", "v2"}, m.images())
	})
}

func TestADeploymentSubstitutesForALostNodeAndKeepsTheOriginal(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectDeployment, "web", three("v1"))
		before := m.View().Pods()
		m.cutOff("nyc")
		m.pass(time.Minute)
		require.Equal(t, before, m.View().Pods())
		m.pass(lostAfter)
		substituted := m.View().Pods()
		require.Len(t, substituted, 4)
		m.elect("fra")
		m.pass(2 * lostAfter)
		require.Equal(t, substituted, m.View().Pods())
		m.cutOff()
		m.pass(time.Minute)
		require.Equal(t, before, m.View().Pods())
	})
}

func TestPodsOfASlowOrLostNodeAreLeftAlone(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectStatefulSet, "db", three("v1"))
		m.apply(state.ObjectDaemonSet, "logs", templated(runs("v1")))
		m.apply(state.ObjectJob, "sum", templated(runs("v1")+"nodeName: nyc"))
		m.apply(state.ObjectDeployment, "wiki", templated(runs("v1")+claim+"nodeName: nyc"))
		pods, objects := m.View().Pods(), m.View().Objects(state.ObjectPod)
		m.locked(func() { m.silent = "fra" })
		m.cutOff("nyc")
		m.pass(3 * lostAfter)
		require.Equal(t, pods, m.View().Pods())
		require.Equal(t, objects, m.View().Objects(state.ObjectPod))

		m.must(state.ForgetNode{Name: "nyc", DeletePods: true})
		m.pass(time.Minute)
		require.Equal(t, []string{"db-0", "db-1", "db-2", "logs-ams", "logs-fra"}, m.names())
	})
}

func TestAMovingPodCountsAndIsNotRemoved(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectDeployment, "web", three("v1"))
		moving := m.View().Pods()[0]
		abort := m.beginMove(moving)
		require.Equal(t, Ready, m.apply(state.ObjectDeployment, "web", three("v1")).Phase)
		m.apply(state.ObjectDeployment, "web", "replicas: 0,"+templated(runs("v1")))
		require.Equal(t, []string{moving.Name}, m.names())
		require.False(t, m.pod(moving.Name).Deleting)
		abort()
		m.pass(time.Minute)
		require.Empty(t, m.names())
	})
}

func TestAStatefulSetKeepsOrderAndClaims(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		const claims = "volumeClaimTemplates: [{metadata: {name: data}}], ordinals: {start: 9},"
		m.apply(state.ObjectStatefulSet, "db", claims+three("unready"))
		require.Equal(t, []string{"db-9"}, m.names())
		m.apply(state.ObjectStatefulSet, "db", claims+three("unready")+"podManagementPolicy: Parallel")
		require.Equal(t, []string{"data-db-11"}, m.pod("db-11").Needs.Volumes)
		m.apply(state.ObjectStatefulSet, "db", claims+"replicas: 1,"+templated(runs("unready")), func() {
			require.False(t, m.pod("db-10").Deleting && m.pod("db-11").UID != "")
		})
		require.Equal(t, []string{"db-9"}, m.names())
		m.must(state.ChangeObjects{Delete: []state.ObjectRef{{Key: m.object(state.ObjectStatefulSet, "db").Key()}}})
		m.pass(time.Minute)
		require.Empty(t, m.names())
		require.Len(t, m.View().Objects(state.ObjectClaim), 3)
		require.Len(t, m.View().Volumes(), 3)
	})
}

func TestADaemonSetFollowsNodes(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.must(state.LabelNode{Name: "ams", Set: map[string]string{"disk": "ssd"}})
		m.apply(state.ObjectDaemonSet, "logs", templated(runs("v1")+"nodeSelector: {disk: ssd}"))
		require.Equal(t, []string{"logs-ams"}, m.names())
		m.join("sfo")
		m.must(state.CordonNode{Name: "sfo", Cordoned: true})
		m.must(state.LabelNode{Name: "sfo", Set: map[string]string{"disk": "ssd"}})
		m.must(state.LabelNode{Name: "ams", Remove: []string{"disk"}})
		m.pass(time.Minute)
		require.Equal(t, []string{"logs-sfo"}, m.names())
	})
}

func TestJobs(t *testing.T) {
	for name, c := range map[string]struct {
		spec, phase, reason             string
		succeeded, failed, kept, atOnce int
	}{
		"completions":   {"completions: 5, parallelism: 2," + templated(runs("succeeds")), Succeeded, "", 5, 0, 5, 2},
		"work queue":    {"parallelism: 3," + templated(runs("succeeds")), Succeeded, "", 3, 0, 3, 3},
		"shared volume": {"completions: 3," + templated(runs("succeeds")+claim), Succeeded, "", 3, 0, 1, 1},
		"failures":      {"backoffLimit: 2," + templated(runs("fails")), Failed, "backoffLimit", 0, 3, 3, 1},
		"back-off":      {templated(runs("fails")), Progressing, "back-off of 1m20s", 0, 4, 4, 1},
		"restarts":      {"backoffLimit: 2," + templated(runs("crashes")+"restartPolicy: OnFailure"), Failed, "backoffLimit", 0, 0, 0, 1},
		"deadline":      {"activeDeadlineSeconds: 30," + templated(runs("v1")), Failed, "activeDeadlineSeconds", 0, 0, 0, 1},
		"suspended":     {"suspend: true," + templated(runs("v1")), Progressing, "suspended", 0, 0, 0, 0},
		"time to live":  {"ttlSecondsAfterFinished: 10," + templated(runs("succeeds")), "", "", 0, 0, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, m *simMesh) {
				m.put(m.draft(state.ObjectJob, "sum", "", c.spec))
				atOnce := 0
				m.pass(2*time.Minute, func() { atOnce = max(atOnce, len(slices.DeleteFunc(m.View().Objects(state.ObjectPod), finished))) })
				s := m.object(state.ObjectJob, "sum").Status
				require.Equal(t, c.phase, s.Phase, s.Reason)
				require.Contains(t, s.Reason, c.reason)
				require.Equal(t, []int{c.succeeded, c.failed, c.kept, c.atOnce}, []int{s.Succeeded, s.Failed, len(m.names()), atOnce})
			})
		})
	}
}

func TestAFinishedJobNeverRunsAgain(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		done := m.apply(state.ObjectJob, "sum", templated(runs("succeeds")))
		m.elect("fra")
		m.must(state.ForgetNode{Name: "ams", DeletePods: true})
		m.pass(time.Minute)
		require.Empty(t, m.names())
		require.Equal(t, done, m.object(state.ObjectJob, "sum").Status)
	})
}

func TestAPodCountsAsReadyOnlyOnceServicesUseIt(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		for _, n := range m.View().Nodes() {
			n.Version = state.VersionWithLevel("test", state.LevelNetwork)
			m.must(state.RegisterNode{Node: n})
		}
		m.must(state.RaiseFeatureLevel{Level: state.LevelNetwork})
		require.Zero(t, m.apply(state.ObjectDeployment, "web", templated(runs("v1"))).Ready)
		p := m.View().Pods()[0]
		m.must(state.ReportReadiness{Node: p.Node, Pods: []state.Readiness{{UID: p.UID, Epoch: p.Epoch, Ready: true}}})
		m.pass(time.Minute)
		require.Equal(t, 1, m.object(state.ObjectDeployment, "web").Status.Ready)
	})
}
