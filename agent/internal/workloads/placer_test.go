package workloads

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestAMeshWithoutObjectsDoesNoWork(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.join("sfo")
		m.pass(time.Minute)
		require.Zero(t, m.calls)
	})
}

func TestAReplacedPodKeepsItsNodeAddressAndVolume(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectPod, "db", runs("v1")+claim+"nodeName: fra")
		old, places := m.pod("db"), m.places()
		require.Zero(t, m.apply(state.ObjectPod, "db", runs("v2")+claim))
		require.NotEqual(t, old.UID, m.pod("db").UID)
		require.Equal(t, places, m.places())
		require.Equal(t, []state.Volume{{Name: "data", Node: "fra", Pod: m.pod("db").UID}}, m.View().Volumes())
	})
}

func TestPodsAvoidArchitecturesWithoutTheirImage(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		for _, n := range m.View().Nodes() {
			n.Arch = map[bool]string{true: "arm64", false: "amd64"}[n.Name == "nyc"]
			m.must(state.RegisterNode{Node: n})
		}
		m.locked(func() { m.noImage = map[string]string{"amd64": "no image for amd64"} })
		m.apply(state.ObjectDeployment, "web", "replicas: 3,"+templated(runs("v1")))
		require.Equal(t, []string{"nyc", "nyc", "nyc"}, m.each(func(p state.Pod) string { return p.Node }))

		m.must(state.CordonNode{Name: "nyc", Cordoned: true})
		require.Contains(t, m.apply(state.ObjectPod, "db", runs("v1")).Reason, "no image for amd64")
		m.locked(func() { m.noImage = nil })
		m.pass(time.Minute)
		require.NotEmpty(t, m.pod("db").Node, "it notices a new image")
	})
}

func TestOnlyAVolumeKeepsAReplacementOnACordonedNode(t *testing.T) {
	for spec, stays := range map[string]bool{"": false, "nodeName: fra": false, claim: true} {
		simulate(t, func(t *testing.T, m *simMesh) {
			m.apply(state.ObjectPod, "db", runs("v1")+spec)
			old := m.pod("db")
			m.pass(time.Second) // or the old pod would be removed at the instant at which it is marked
			require.Zero(t, m.apply(state.ObjectPod, "db", runs("v2")+spec, func() {
				if m.pod("db").Deleting {
					m.must(state.CordonNode{Name: old.Node, Cordoned: true})
				}
			}))
			require.Equal(t, []string{"v2"}, m.images())
			require.Equal(t, stays, m.pod("db").Node == old.Node, spec)
		})
	}
}

func TestPlainNodesOfAStrictMeshCreateAndReplacePods(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.must(state.RaiseFeatureLevel{Level: state.LevelTrust})
		m.must(state.SetTrust{Strict: true})
		for _, image := range []string{"v1", "v2"} {
			require.Zero(t, m.apply(state.ObjectPod, "db", runs(image)+claim))
			require.Equal(t, []string{image}, m.images())
		}
	})
}

func TestTheOldPodRunsUntilTheNewOneCan(t *testing.T) {
	for why, spec := range map[string]string{
		"no such image":         runs("missing"),
		"no node fits":          runs("v2, resources: {requests: {cpu: 2}}"),
		"Secret key":            runs("v2, envFrom: [{secretRef: {name: key}}]"),
		"volume data is at ams": runs("v2") + claim + "nodeName: nyc",
	} {
		simulate(t, func(t *testing.T, m *simMesh) {
			m.apply(state.ObjectPod, "db", runs("v1")+claim)
			old := m.pod("db")
			require.Contains(t, m.apply(state.ObjectPod, "db", spec).Reason, why)
			require.Equal(t, old, m.pod("db"))
			require.Less(t, m.fetches, 8, "it backs off")
			require.Zero(t, m.apply(state.ObjectPod, "db", runs("v1")+claim))
			require.Equal(t, old.UID, m.pod("db").UID, "taking the change back restarts nothing")
		})
	}
}

func TestAReplacementWaitsForAMovingStoppedOrUnreachablePod(t *testing.T) {
	for why, hinder := range map[string]func(*simMesh, state.Pod) (undo func()){
		"its move": (*simMesh).beginMove,
		"node fra": func(m *simMesh, p state.Pod) func() { m.cutOff(p.Node); return func() { m.cutOff() } },
		"stopped": func(m *simMesh, p state.Pod) func() {
			m.must(state.StopPod{Name: p.Name, UID: p.UID, Stopped: true})
			return func() { m.must(state.StopPod{Name: p.Name, UID: p.UID}) }
		},
	} {
		simulate(t, func(t *testing.T, m *simMesh) {
			m.apply(state.ObjectPod, "db", runs("v1")+"nodeName: fra")
			m.put(m.draft(state.ObjectPod, "db", "", runs("v2")))
			m.pass(time.Second) // the image is being fetched
			undo := hinder(m, m.pod("db"))
			old := m.pod("db")
			m.pass(5 * time.Minute)
			require.Contains(t, m.object(state.ObjectPod, "db").Status.Reason, why)
			require.Equal(t, old, m.pod("db"))
			undo()
			m.pass(time.Minute)
			require.Equal(t, []string{"v2"}, m.images())
		})
	}
}

func TestAPodThatWasRunIsAdoptedOnlyByAPodObjectOfItsOwn(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		run := m.draft(state.ObjectPod, "db-0", "", "enableServiceLinks: true, "+runs("v1")) // as the first release stored it
		run.UID = ""
		require.NoError(t, m.Place(t.Context(), "nyc", run, false))
		old := m.pod("db-0")
		require.Contains(t, m.apply(state.ObjectStatefulSet, "db", templated(runs("v2"))).Reason, "the other pod called db-0")
		m.put(m.draft(state.ObjectPod, "db-0", "labels: {tier: gold}", runs("v1")))
		m.pass(time.Minute)
		require.Equal(t, old.UID, m.pod("db-0").UID)
		require.Contains(t, string(m.pod("db-0").Manifest), "gold")
	})
}

func TestAWaitingPodStartsWhenItCan(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.apply(state.ObjectPod, "web", runs("endless"))
		require.Contains(t, m.apply(state.ObjectPod, "web", runs("v1, envFrom: [{configMapRef: {name: env}}]")).Reason, "ConfigMap env")
		m.apply(state.ObjectConfigMap, "env", "")
		require.Equal(t, []string{"v1"}, m.images())
		require.Zero(t, m.object(state.ObjectPod, "web").Status)
	})
}

func TestConcurrentCreationsAreBoundedAndSeeEachOther(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		m.put(m.draft(state.ObjectDeployment, "web", "", "replicas: 30,"+templated(runs("v1, resources: {requests: {cpu: 100m}}"))))
		m.pass(2 * time.Second)
		require.Equal(t, maxRunning, m.fetches)
		m.pass(time.Minute)
		require.Equal(t, 30, m.serving())
		require.Equal(t, 30, m.fetches, "no node was offered more than it has room for")
	})
}

// BenchmarkPlacing measures the time from the commit of Pod objects until all are placed, with nodes that answer at once.
func BenchmarkPlacing(b *testing.B) {
	for _, n := range []int{100, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				m := newMesh(b, 0)
				objects := make([]state.Object, n)
				for i := range objects {
					objects[i] = m.draft(state.ObjectPod, fmt.Sprint("web-", i), "", runs("v1"))
				}
				m.put(objects...)
				changes, stop := m.Watch(b.Context()), m.start()
				for _, o := range objects {
					for m.pod(o.Name).UID == "" {
						<-changes
					}
				}
				stop()
			}
		})
	}
}
