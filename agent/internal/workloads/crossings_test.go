package workloads

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestAStoppedPodOfABadReleaseTakesNoPlace(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectDeployment, "web", templated(runs("v1")))
		m.apply(state.ObjectDeployment, "web", templated(runs("unready")))
		bad := m.View().Pods()[1]
		m.must(state.StopPod{Name: bad.Name, UID: bad.UID, Stopped: true})
		for _, image := range []string{"v1", "v3"} {
			require.Equal(t, Ready, m.apply(state.ObjectDeployment, "web", templated(runs(image)), m.keepsServing(1)).Phase)
			require.ElementsMatch(t, []string{image, "unready"}, m.images())
		}
	})
}

func TestAStatefulSetIsScaledDuringAReplacement(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectStatefulSet, "db", three("v1"))
		m.apply(state.ObjectStatefulSet, "db", three("missing"))
		require.Equal(t, Ready, m.apply(state.ObjectStatefulSet, "db", replicas(4, runs("v2"))).Phase)

		m.cutOff(m.pod("db-1").Node)
		m.apply(state.ObjectStatefulSet, "db", three("v2"))
		require.NotEmpty(t, awaitedMember(m.View(), m.object(state.ObjectPod, "db-2"), m.readiness()), "a surplus member makes up for none")
	})
}

func TestAPodThatHasLeftItsNodeNameCanStopFirst(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		const strategy = "strategy: {rollingUpdate: {maxUnavailable: 1}}"
		m.apply(state.ObjectDeployment, "web", templated(runs("v1")+"nodeName: fra")+strategy)
		m.move(m.View().Pods()[0], "nyc")
		m.cutOff("fra")
		m.apply(state.ObjectDeployment, "web", templated(runs("v2")+"nodeName: fra")+strategy)
		require.Equal(t, []string{"v2", "nyc"}, append(m.images(), m.nodes()...))
	})
}

func TestANewLeaderKeepsTheProvenVersion(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		const slow = "minReadySeconds: 200, progressDeadlineSeconds: 0"
		m.apply(state.ObjectDeployment, "web", templated(runs("v1"))+slow)
		m.apply(state.ObjectDeployment, "web", templated(runs("v2"))+slow)
		m.elect("fra")
		m.apply(state.ObjectDeployment, "web", templated(runs("v3"))+slow)
		require.Equal(t, []string{"v1", "v3"}, m.images())
		m.elect("nyc")
		m.pass(4*time.Minute, func() { require.NotEqual(t, Failed, m.object(state.ObjectDeployment, "web").Status.Phase) })
	})
}

func TestAnOutageCostsNoNodeItsWorkingDaemon(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		for _, image := range []string{"v1", "unready"} {
			m.apply(state.ObjectDaemonSet, "logs", templated(runs(image))+"updateStrategy: {rollingUpdate: {maxSurge: 1}}")
		}
		m.cutOff("ams")
		m.pass(time.Minute, m.keepsServing(3))
		m.apply(state.ObjectDaemonSet, "logs", templated(runs("crashes"))+"updateStrategy: {rollingUpdate: {maxSurge: 1}}", m.keepsServing(3))
		m.cutOff()
		m.pass(time.Minute, m.keepsServing(3))
	})
}

func TestTheYoungestPodIsSurplusBelowTheLevel(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectDeployment, "web", replicas(1, runs("v1")))
		oldest := m.uids()
		m.apply(state.ObjectDeployment, "web", replicas(2, runs("v1")))
		m.sicken(oldest...)
		m.apply(state.ObjectDeployment, "web", replicas(1, runs("v1")))
		require.Equal(t, oldest, m.uids())
	})
}

func TestAPodThatWaitsForASharedClaimIsUnavailable(t *testing.T) {
	simulateLatest(t, func(t *testing.T, m *simMesh) {
		const mount = ", volumeMounts: [{name: data, mountPath: /data}]"
		m.apply(state.ObjectClaim, "data", "")
		require.Equal(t, Ready, m.apply(state.ObjectDeployment, "web", replicas(2, runs("v1"+mount)+claim)).Phase)
		m.must(state.ChangeObjects{Delete: []state.ObjectRef{{Key: m.object(state.ObjectPod, m.names()[1]).Key()}}})
		m.apply(state.ObjectDeployment, "web", replicas(2, runs("unready"+mount)+claim), m.keepsServing(1))
		require.Equal(t, Ready, m.apply(state.ObjectDeployment, "web", replicas(2, runs("v3"+mount)+claim), m.keepsServing(1)).Phase)
	})
}
