package state

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func asleep(pod string, s Sleep) ReportSleep {
	s.Since = time.Unix(1e9, 0)
	return ReportSleep{Node: "ams", UID: pod, Epoch: 1, Sleep: &s}
}

func needing(name, node string, memory int64) CreatePod {
	c := creation(name, node)
	c.Needs.Memory = memory
	return c
}

func TestASleepingPodLendsItsMemoryOnlyIfItSaysSo(t *testing.T) {
	m := small(t)
	require.Contains(t, m.View().Gate(asleep("a", Sleep{})).Reason, "putting a pod to sleep needs feature level 14")
	m.t.level = LevelSleep
	for _, node := range []string{"ams", "fra"} {
		must(t, m, RegisterNode{Node{Name: node, Site: "eu", Capacity: Resources{Memory: 1 << 30}, Version: VersionWithLevel("v", LevelSleep)}})
	}
	requested := func(node string) int64 { return m.View().Allocations()[node].Requested.Memory }
	applyAll(t, m, needing("a", "ams", 1<<30), needing("c", "fra", 1<<30), asleep("a", Sleep{}))
	refuses(t, m, needing("b", "ams", 1<<30), "no room")

	applyAll(t, m, asleep("a", Sleep{Lends: true}), needing("b", "ams", 1<<30))
	m = reopened(t, m)
	require.EqualValues(t, 1<<30, requested("ams"))
	a, _ := m.View().Pod("a")
	require.Equal(t, "fra", Schedule(m.View(), Request{Pod: &a, To: "fra"}).Node, "it moves asleep to a full node")
	require.Empty(t, Schedule(m.View(), Request{Pod: &a, To: "fra", Fresh: true}).Node, "it would start awake")

	must(t, m, asleep("a", Sleep{Lends: true, NeedsRoom: true}))
	refuses(t, m, Reserve{Migration: "m-1", Pod: "a", Source: "ams", Target: "fra"}, "no room")
	require.Len(t, m.View().NeedingRoom(), 1)
	moved, _ := m.View().Try(Reserve{Migration: "m-2", Pod: "a", Source: "ams", Target: "nyc"})
	moved, _ = moved.Try(Activate{Migration: "m-2", Node: "nyc", Epoch: 2})
	moved, _ = moved.Try(Complete{Migration: "m-2", Node: "nyc"})
	a, _ = moved.Pod("a")
	require.True(t, a.Sleep.HasRoom && !a.LendsMemory())
	require.Empty(t, moved.NeedingRoom(), "a new leader would move it again")
	must(t, m, ReportSleep{Node: "ams", UID: "a", Epoch: 1})
	require.EqualValues(t, 2<<30, requested("ams"), "a node may wake a pod without asking")
}

func TestSleepIsFixedDuringAMoveAndEndsWithTheIncarnation(t *testing.T) {
	restartable := creation("web", "ams")
	restartable.Failover = FailoverRestart
	m := sharingMesh(t, restartable, creation("db", "ams"))
	m.t.level = LevelSleep
	sleeps := func(name string) bool { p, _ := m.View().Pod(name); return p.Sleep != nil }
	applyAll(t, m, asleep("web", Sleep{}), asleep("db", Sleep{}))
	refuses(t, m, ReportSleep{Node: "fra", UID: "db", Epoch: 1}, "is at ams in epoch 1")
	refuses(t, m, Replicate{UID: "db", Standby: &Standby{Every: time.Second}}, "pod db is asleep")

	must(t, m, Reserve{Migration: "m-1", Pod: "db", Source: "ams", Target: "fra"})
	refuses(t, m, ReportSleep{Node: "ams", UID: "db", Epoch: 1}, "is moving")
	applyAll(t, m, Activate{Migration: "m-1", Node: "fra", Epoch: 2}, Complete{Migration: "m-1", Node: "fra"})
	require.True(t, sleeps("db"))
	refuses(t, m, ReportSleep{Node: "ams", UID: "db", Epoch: 1}, "is at fra in epoch 2")

	applyAll(t, m, StopPod{Name: "db", UID: "db", Stopped: true}, Failover{UID: "web", Epoch: 1, From: "ams", To: "fra", Term: 3, At: time.Now()})
	require.False(t, sleeps("db") || sleeps("web"))
	refuses(t, m, ReportSleep{Node: "fra", UID: "db", Epoch: 2, Sleep: &Sleep{}}, "can't be asleep")
}

func TestAPodWithAStandbyOrASharedVolumeStaysAwake(t *testing.T) {
	m := sharingMesh(t, writing("a"), reading("b"), mounting("alone", false, "logs"), withStandby(creation("db", "ams")))
	for name, want := range map[string]string{"a": "shares a volume with pod b", "db": "has a standby"} {
		p, _ := m.View().Pod(name)
		require.Contains(t, m.View().CheckSleep(p), want)
	}
	p, _ := m.View().Pod("alone")
	require.Empty(t, m.View().CheckSleep(p))
}

func TestASleepingPodLosesNothingWithItsTarget(t *testing.T) {
	web := creation("web", "ams")
	web.Failover = FailoverRestart
	m := sharingMesh(t, web)
	m.t.level = LevelSleep
	applyAll(t, m, asleep("web", Sleep{}), Reserve{Migration: "m", Pod: "web", Source: "ams", Target: "fra"}, Activate{Migration: "m", Node: "fra", Epoch: 2},
		AbortAndFailover{Migration: "m", UID: "web", Epoch: 2, From: "fra", To: "ams", Term: 3, At: time.Unix(1, 0)})
	p, _ := m.View().Pod("web")
	require.Equal(t, OriginFrozen, p.Origin.Kind)
	require.NotNil(t, p.Sleep)
	require.Empty(t, p.Origin.Lost)
}
