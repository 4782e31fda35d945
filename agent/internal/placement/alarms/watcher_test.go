package alarms

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// curve is a node with 1,000 MiB of a resource. Its functions give the MiB in use at a second.
type curve struct {
	resource  string
	host, web func(second float64) float64
	stalls    map[string]float64
	began     time.Time
}

func (c curve) bytes(f func(float64) float64) int64 {
	if f == nil {
		return 0
	}
	return int64(f(time.Since(c.began).Seconds()) * (1 << 20))
}

func (c curve) Read() Reading {
	return Reading{Stalls: c.stalls, Gauges: []Gauge{{c.resource, "here", max(1000<<20-c.bytes(c.host)-c.bytes(c.web), 0), 1000 << 20}}}
}

func (c curve) PodMemory(p state.Pod) int64 {
	if p.Name != "web" {
		return 0
	}
	return c.bytes(c.web)
}

func (m *mesh) watcher(c curve) *Watcher {
	r := m.responder("b")
	c.began = time.Now()
	return &Watcher{Node: "b", Config: r.Config, Sensors: c, Proposer: r.Proposer, Emit: m.emit, Log: r.Log}
}

func watching(t *testing.T, c curve, test func(t *testing.T, m *mesh)) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t)
		go m.watcher(c).Run(t.Context())
		test(t, m)
	})
}

func TestOrdinaryUseRaisesNoAlarm(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for name, c := range map[string]curve{
		"full but steady":    {host: func(float64) float64 { return 990 }},
		"noise":              {host: func(float64) float64 { return 700 + 100*random.Float64() }},
		"a step":             {host: func(s float64) float64 { return min(max(100*(s-200), 100), 900) }},
		"garbage collection": {host: func(s float64) float64 { return 600 + 10*float64(int(s)%20) }},
		"a pod that starts":  {web: func(s float64) float64 { return min(15*s, 900) }},
		"growth with room":   {host: func(s float64) float64 { return min(5*s, 480) }},
	} {
		c.resource = memory
		watching(t, c, func(t *testing.T, m *mesh) {
			pass(2 * time.Hour)
			require.Empty(t, m.events(), name)
		})
	}
}

func TestAnArrivingPodIsNoLeak(t *testing.T) {
	watching(t, curve{resource: memory, host: func(s float64) float64 { return min(3*s, 900) }}, func(t *testing.T, m *mesh) {
		m.create("big", "a", "never")
		m.Commit(t, state.Reserve{Migration: "m", Pod: "big", Source: "a", Target: "b"})
		pass(5 * time.Minute)
		m.Commit(t, state.Activate{Migration: "m", Node: "b", Epoch: 2}, state.Complete{Migration: "m", Node: "b"})
		pass(time.Hour)
		require.Empty(t, m.events())
	})
}

func TestLeaksAreForecast(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, lasts := range []time.Duration{3 * time.Minute, 20 * time.Minute, 5 * time.Hour} {
		leak := func(s float64) float64 { return 1000*s/lasts.Seconds() + 4*random.Float64() }
		for c, suspects := range map[*curve][]string{
			{resource: memory, host: leak}: nil,
			{resource: disk, host: leak}:   {"plain", "web"},
			{resource: memory, web: func(s float64) float64 { return 1000 * s / lasts.Seconds() }}: {"web"},
		} {
			random = rand.New(rand.NewPCG(1, 2))
			watching(t, *c, func(t *testing.T, m *mesh) {
				end := time.Now().Add(lasts)
				pass(lasts - min(lasts/6, 3*time.Minute))
				require.Len(t, m.node("b").Alarms, 1, lasts)
				a := m.node("b").Alarms[0]
				require.True(t, a.Urgent, lasts)
				require.Equal(t, c.resource, a.Name)
				require.WithinDuration(t, end, a.Expected, lasts/10)
				require.ElementsMatch(t, suspects, a.Suspects)
				pass(time.Hour)
				require.True(t, m.node("b").Alarmed(), "nothing is free")
				require.LessOrEqual(t, len(m.events()), 2, "only changes are committed")
			})
		}
	}
}

func TestADiskThatFillsAtOnceRaisesAnAlarm(t *testing.T) {
	inSecondHour := func(s float64) float64 { return 100 + 900*float64(int(s)/3600%2) }
	watching(t, curve{resource: disk, host: inSecondHour}, func(t *testing.T, m *mesh) {
		pass(time.Hour + 2*sampleEvery)
		require.Len(t, m.node("b").Alarms, 1)
		require.Contains(t, m.node("b").Alarms[0].String(), "disk: became full, with 0 B free")
		pass(time.Hour + quietTime)
		require.Equal(t, []string{"Alarm", "AlarmEnded"}, m.events())
	})
}

func TestAStandbyThatMissesThreeUpdatesRaisesAnAlarm(t *testing.T) {
	watching(t, curve{resource: memory}, func(t *testing.T, m *mesh) {
		m.Commit(t, state.Replicate{UID: "web", Standby: &state.Standby{Every: time.Minute}})
		for _, name := range []string{"first", "second"} {
			m.Commit(t, state.KeepStandby{UID: "web", Epoch: 1, Owner: "b", Node: "a", Checkpoint: name, Taken: time.Now()})
			pass(3*time.Minute - time.Second)
			require.Empty(t, m.node("b").Alarms)
			pass(3 * sampleEvery)
			require.Len(t, m.node("b").Alarms, 1)
			require.Contains(t, m.node("b").Alarms[0].String(), "stale-standby: standby updates are overdue for pod web")
			require.False(t, mayFail(m.node("b")))
		}
	})
}

func TestAnAlarmEndsAfterAQuietTime(t *testing.T) {
	watching(t, curve{resource: memory, host: func(s float64) float64 { return min(10*s, 700) }}, func(t *testing.T, m *mesh) {
		pass(quietTime)
		require.True(t, m.node("b").Alarmed())
		pass(3 * time.Minute)
		require.Equal(t, []string{"Alarm", "AlarmEnded"}, m.events())
	})
}

func TestStallsRaiseAlarms(t *testing.T) {
	h := Host{Proc: t.TempDir(), StateDir: t.TempDir()}
	require.Empty(t, h.Read().Stalls)
	require.NoError(t, os.Mkdir(filepath.Join(h.Proc, "pressure"), 0o700))
	const stalls = "some avg10=99.00 avg60=99.00 avg300=1.00 total=1\nfull avg10=1.00 avg60=45.00 avg300=1.00 total=1\n"
	for file, text := range map[string]string{"pressure/memory": stalls, "pressure/io": stalls, "meminfo": "MemTotal: 4 kB\nMemAvailable: 1 kB\n"} {
		require.NoError(t, os.WriteFile(filepath.Join(h.Proc, file), []byte(text), 0o600))
	}
	r := h.Read()
	require.Equal(t, Gauge{memory, "on the host", 1024, 4096}, r.Gauges[0])
	require.Equal(t, disk, r.Gauges[1].Resource)
	watching(t, curve{stalls: r.Stalls}, func(t *testing.T, m *mesh) {
		pass(time.Minute)
		require.Len(t, m.node("b").Alarms, 1)
		require.Equal(t, "memory-pressure", m.node("b").Alarms[0].Name)
		require.True(t, m.node("b").Alarms[0].Urgent)
	})
}
