package probe

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pod"
)

type cpuTimes map[string]time.Duration

func (c cpuTimes) CPUTime(uid string) (time.Duration, error) { return c[uid], nil }

func TestTheMeterTellsWorkFromProbes(t *testing.T) {
	var m meter
	clock := cpuTimes{}
	use := func(used, work time.Duration, why string) {
		t.Helper()
		before, err := m.work(clock, "a")
		require.NoError(t, err)
		clock["a"] += used
		after, err := m.work(clock, "a")
		require.NoError(t, err)
		require.Equal(t, work, after-before, why)
	}
	use(30, 30, "no probe runs")
	endFirst := m.charge(clock, "a", 100)
	use(60, 0, "a probe that has not ended yet")
	endSecond := m.charge(clock, "a", 100)
	use(100, 0, "two probes share their allowances")
	use(100, 60, "both are spent")
	endFirst()
	endSecond()

	m.charge(clock, "a", 100)()
	defer m.charge(clock, "b", 100)()
	use(30, 30, "neither an ended probe nor another pod's is charged")
	use(-clock["a"], 0, "a new cgroup")
	use(30, 30, "in the new cgroup")

	m.keep(map[string]bool{"a": true})
	require.Len(t, m.accounts, 1)
	use(30, 30, "it is kept")
}

func TestOnlyExecProbesGetWhatTheyHaveCost(t *testing.T) {
	var cost execCost
	command := &pod.Probe{Exec: []string{"true"}}
	cost.note(time.Millisecond)
	require.Equal(t, minAllowance, cost.allowance(command))
	cost.note(time.Second)
	cost.note(time.Millisecond)
	require.Equal(t, time.Second, cost.allowance(command))
	require.Equal(t, minAllowance, cost.allowance(&pod.Probe{TCP: &pod.TCPProbe{}}))
}
