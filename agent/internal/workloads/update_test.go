package workloads

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// simulateLatest is simulate at the level from which workloads follow Kubernetes.
func simulateLatest(t *testing.T, test func(*testing.T, *simMesh)) {
	t.Helper()
	simulate(t, func(t *testing.T, m *simMesh) {
		m.must(state.RaiseFeatureLevel{Level: state.LevelWorkloads})
		test(t, m)
	})
}

func replicas(n int, spec string) string { return fmt.Sprintf("replicas: %d, %s", n, templated(spec)) }

func (m *simMesh) nodes() []string       { return m.each(func(p state.Pod) string { return p.Node }) }
func (m *simMesh) uids() []string        { return m.each(func(p state.Pod) string { return p.UID }) }
func (m *simMesh) sicken(uids ...string) { m.locked(func() { m.sick = uids }) }

func (m *simMesh) move(p state.Pod, to string) {
	m.must(state.Reserve{Migration: p.UID, Pod: p.Name, Source: p.Node, Target: to})
	m.must(state.Activate{Migration: p.UID, Node: to, Epoch: p.Epoch + 1})
	m.must(state.Complete{Migration: p.UID, Node: to})
}

func TestOldPodsServeUntilTheirSuccessorsDo(t *testing.T) {
	for n := 1; n <= 3; n++ {
		simulateLatest(t, func(t *testing.T, m *simMesh) {
			m.apply(state.ObjectDeployment, "web", replicas(n, runs("v1")))
			nodes, uids := m.nodes(), m.uids()
			for _, image := range []string{"missing", "unready", "v1"} {
				m.apply(state.ObjectDeployment, "web", replicas(n, runs(image)), m.keepsServing(n))
			}
			require.Equal(t, uids, m.uids())
			m.put(m.draft(state.ObjectDeployment, "web", "", replicas(n, runs("v2"))))
			for _, leader := range slices.Repeat([]string{"fra", "nyc", "ams"}, 6) {
				m.pass(4*time.Second, m.keepsServing(n), func() { require.LessOrEqual(t, len(m.View().Objects(state.ObjectPod)), n+1) })
				m.elect(leader)
			}
			require.Equal(t, slices.Repeat([]string{"v2"}, n), m.images())
			require.ElementsMatch(t, nodes, m.nodes())
		})
	}
}

func TestRaisingTheLevelReplacesNoPod(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectDeployment, "web", replicas(2, runs("v1")))
		uids := m.uids()
		m.must(state.RaiseFeatureLevel{Level: state.LevelWorkloads})
		require.Equal(t, Ready, m.apply(state.ObjectDeployment, "web", three("v1")).Phase)
		require.Equal(t, uids, m.uids()[:2])
		require.ElementsMatch(t, []string{"ams", "fra", "nyc"}, m.nodes())
	})
}

func TestASuccessorStartsWhereItsPredecessorHasMoved(t *testing.T) {
	for _, spec := range []string{"", "nodeName: ams"} {
		simulateLatest(t, func(t *testing.T, m *simMesh) {
			m.apply(state.ObjectDeployment, "web", templated(runs("v1")+spec))
			m.move(m.View().Pods()[0], "nyc")
			m.apply(state.ObjectDeployment, "web", templated(runs("v2")+spec), m.keepsServing(1))
			require.Equal(t, []string{"v2", "nyc"}, append(m.images(), m.nodes()...))
		})
	}
}

func TestAnUpdateWaitsForAMovingOrStoppedPod(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectDeployment, "web", replicas(2, runs("v1")))
		pods := m.View().Pods()
		abort := m.beginMove(pods[0])
		m.must(state.StopPod{Name: pods[1].Name, UID: pods[1].UID, Stopped: true})
		require.Equal(t, Progressing, m.apply(state.ObjectDeployment, "web", replicas(2, runs("v2"))).Phase)
		require.Equal(t, []string{"v1", "v1", "v2", "v2"}, m.images())
		abort()
		m.must(state.StopPod{Name: pods[1].Name, UID: pods[1].UID})
		m.pass(time.Minute)
		require.Equal(t, []string{"v2", "v2"}, m.images())
	})
}

func TestAPodWithAClaimOrAHostPortStopsFirst(t *testing.T) {
	const port = ", ports: [{containerPort: 80, hostPort: 80}]"
	for _, c := range []struct {
		kind state.ObjectKind
		spec string
	}{
		{state.ObjectDeployment, templated(runs("%s") + claim)},
		{state.ObjectDeployment, replicas(2, runs("%s"+port))}, // the second can never start
		{state.ObjectDaemonSet, templated(runs("%s"+port)) + "updateStrategy: {rollingUpdate: {maxSurge: 1}}"},
	} {
		simulateLatest(t, func(t *testing.T, m *simMesh) {
			m.apply(c.kind, "web", fmt.Sprintf(c.spec, "v1"))
			places := m.places()
			m.apply(c.kind, "web", fmt.Sprintf(c.spec, "v2"))
			require.Equal(t, []string{"v2"}, slices.Compact(m.images()), c.spec)
			require.Equal(t, places, m.places())
		})
	}
}

func TestAnUpdateToAnUnknownClaimWaits(t *testing.T) {
	const typo = "volumes: [{name: data, persistentVolumeClaim: {claimName: dada}}],"
	for kind, spec := range map[state.ObjectKind]string{
		state.ObjectPod: "%s", state.ObjectDeployment: templated("%s"), state.ObjectStatefulSet: templated("%s"), state.ObjectDaemonSet: templated("%s nodeName: fra"),
	} {
		simulateLatest(t, func(t *testing.T, m *simMesh) {
			m.apply(kind, "db", fmt.Sprintf(spec, runs("v1")+claim))
			uids := m.uids()
			require.Contains(t, m.apply(kind, "db", fmt.Sprintf(spec, runs("v2")+typo)).Reason, "claim dada does not exist, and would replace data")
			require.Equal(t, uids, m.uids())
			m.apply(state.ObjectClaim, "dada", "")
			require.Equal(t, []string{"v2"}, m.images(), kind)
		})
	}
}

func TestAStalledUpdateFailsAndRecovers(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		const deadline = "progressDeadlineSeconds: 90"
		m.apply(state.ObjectDeployment, "web", templated(runs("v1"))+deadline)
		require.Equal(t, Progressing, m.apply(state.ObjectDeployment, "web", templated(runs("crashes"))+deadline).Phase)
		m.elect("fra")
		m.pass(50*time.Second, m.keepsServing(1))
		s := m.object(state.ObjectDeployment, "web").Status
		require.Regexp(t, "^Failed no progress within its progressDeadlineSeconds of 90: pod web-", s.Phase+" "+s.Reason)
		require.Equal(t, Ready, m.apply(state.ObjectDeployment, "web", templated(runs("v2"))+deadline).Phase)
		m.sicken(m.uids()...)
		m.pass(2 * time.Minute)
		require.Equal(t, Progressing, m.object(state.ObjectDeployment, "web").Status.Phase, "the deadline is only for changes")
	})
}

func TestAnUpdateWithoutRoomSaysWhatToSet(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		const large = ", resources: {requests: {cpu: 600m}}"
		m.apply(state.ObjectDeployment, "web", three("v1"+large))
		require.Contains(t, m.apply(state.ObjectDeployment, "web", three("v2"+large), m.keepsServing(3)).Reason, "unless you set maxUnavailable")
		require.Equal(t, Ready, m.apply(state.ObjectDeployment, "web", three("v2"+large)+"strategy: {rollingUpdate: {maxUnavailable: 1}}", m.keepsServing(2)).Phase)
	})
}

func TestTheOldVersionFillsInDuringABadUpdate(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectDeployment, "web", templated(runs("v1")))
		m.apply(state.ObjectDeployment, "web", templated(runs("unready")))
		m.cutOff(m.nodes()[0])
		m.pass(lostAfter + time.Minute)
		require.Equal(t, 2, m.serving(), "the lost pod and its substitute")
		m.cutOff()
		m.pass(time.Minute)
		m.apply(state.ObjectDeployment, "web", three("unready"))
		require.ElementsMatch(t, []string{"v1", "v1", "v1", "unready"}, m.images())
	})
}

func TestNoReadyMemberStopsWhileAnotherIsUnavailable(t *testing.T) {
	for why, fail := range map[string]func(*simMesh, state.Pod) (undo func()){
		"lost": func(m *simMesh, p state.Pod) func() { m.cutOff(p.Node); return func() { m.cutOff() } },
		"stopped": func(m *simMesh, p state.Pod) func() {
			m.must(state.StopPod{Name: p.Name, UID: p.UID, Stopped: true})
			return func() { m.must(state.StopPod{Name: p.Name, UID: p.UID}) }
		},
	} {
		for _, change := range []string{"update", "scale", "fetch"} {
			t.Run(why+" "+change, func(t *testing.T) {
				simulateLatest(t, func(t *testing.T, m *simMesh) {
					m.apply(state.ObjectStatefulSet, "db", three("v1"))
					uids, n := m.uids(), map[bool]int{false: 3, true: 2}[change == "scale"]
					if change == "fetch" { // it fails while the image for the first replacement arrives
						m.put(m.draft(state.ObjectStatefulSet, "db", "", three("v2")))
						m.pass(2 * time.Second)
						require.EqualValues(t, 2, m.object(state.ObjectPod, "db-2").Generation)
					}
					undo := fail(m, m.pod("db-0"))
					m.apply(state.ObjectStatefulSet, "db", replicas(n, runs("v2")))
					m.pass(lostAfter)
					require.Equal(t, uids, m.uids())
					undo()
					m.pass(time.Minute, m.keepsServing(n-1))
					require.Equal(t, slices.Repeat([]string{"v2"}, n), m.images())
				})
			})
		}
	}
}

func TestABrokenMemberIsCorrectedButABadVersionDoesNotSpread(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectStatefulSet, "db", three("v1"))
		m.apply(state.ObjectStatefulSet, "db", three("unready"))
		m.sicken(m.pod("db-1").UID)
		m.cutOff(m.pod("db-0").Node)
		m.pass(time.Minute)
		require.Equal(t, []string{"v1", "v1", "unready"}, m.images())
		m.apply(state.ObjectStatefulSet, "db", three("v1"))
		require.Equal(t, []string{"v1", "v1", "v1"}, m.images())
	})
}

func TestATemplatesLabelsReplaceItsPods(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectStatefulSet, "db", templated(runs("v1")))
		uids := m.uids()
		require.Equal(t, Ready, m.apply(state.ObjectStatefulSet, "db", "template: {metadata: {labels: {tier: gold}}, spec: {"+runs("v1")+"}}").Phase)
		require.NotEqual(t, uids, m.uids())
	})
}

func TestANewDiskLimitReachesAStoppedPodWithoutReplacingIt(t *testing.T) {
	for _, kind := range []state.ObjectKind{state.ObjectDeployment, state.ObjectStatefulSet, state.ObjectDaemonSet, state.ObjectJob} {
		simulateLatest(t, func(t *testing.T, m *simMesh) {
			m.apply(kind, "web", templated(runs("v1")))
			uids, p := m.uids(), m.View().Pods()[0]
			m.must(state.StopPod{Name: p.Name, UID: p.UID, Stopped: true})
			m.apply(kind, "web", templated(runs("v1, resources: {limits: {ephemeral-storage: 2Gi}}")))
			require.Contains(t, string(m.pod(p.Name).Manifest), "2Gi", kind)
			require.Equal(t, uids, m.uids(), kind)
		})
	}
}

func TestSurplusPodsGoInKubernetesOrder(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		for n := 1; n <= 4; n++ {
			m.apply(state.ObjectDeployment, "web", replicas(n, runs("v1")))
		}
		pods, uids := m.View().Pods(), m.uids()
		m.sicken(uids[0])
		m.move(pods[2], pods[1].Node)
		for _, left := range [][]string{uids[1:], {uids[1], uids[3]}, {uids[1]}} { // not ready, on a shared node, youngest
			m.apply(state.ObjectDeployment, "web", replicas(len(left), runs("v1")))
			require.Equal(t, left, m.uids())
		}
	})
}

func TestASubstituteStaysUnlessTheOriginalReturnsReady(t *testing.T) {
	for _, ready := range []bool{true, false} {
		simulateLatest(t, func(t *testing.T, m *simMesh) {
			m.apply(state.ObjectDeployment, "web", templated(runs("v1")))
			original := m.View().Pods()[0]
			m.cutOff(original.Node)
			m.pass(lostAfter + time.Minute)
			m.elect("fra")
			m.pass(time.Minute)
			require.Equal(t, Ready, m.object(state.ObjectDeployment, "web").Status.Phase)
			if !ready {
				m.sicken(original.UID)
			}
			m.cutOff()
			m.pass(time.Minute, m.keepsServing(1))
			require.Len(t, m.uids(), 1)
			require.Equal(t, ready, m.uids()[0] == original.UID)
		})
	}
}

func TestADaemonSetSurges(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		const surge = "updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}"
		m.apply(state.ObjectDaemonSet, "logs", templated(runs("v1"))+surge)
		for _, image := range []string{"unready", "v2", "v3"} {
			m.apply(state.ObjectDaemonSet, "logs", templated(runs(image))+surge, m.keepsServing(3))
		}
		require.Equal(t, []string{"v3", "v3", "v3", "ams", "fra", "nyc"}, append(m.images(), m.nodes()...))
	})
}

func TestADeletedNamespaceKeepsItsLabelsWhileItHasPods(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectPod, "web", runs("v1"))
		deleted := m.draft(state.ObjectNamespace, "default", "labels: {env: dev}", "")
		deleted.Status.Phase = "Terminating"
		m.put(deleted)
		m.cutOff(m.nodes()...)
		m.must(state.ChangeObjects{Delete: []state.ObjectRef{{Key: m.object(state.ObjectPod, "web").Key()}}})
		m.pass(time.Minute)
		require.Equal(t, "dev", m.View().NamespaceLabels("default")["env"])
		m.cutOff()
		m.pass(time.Minute)
		require.Empty(t, m.View().Objects(""))
	})
}
