//go:build root

package pod

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// busy returns a container with that limit, whose processes would use four cores.
func busy(t *testing.T, r *Runtime, root, limits string) Spec {
	t.Helper()
	s := specOf(t, root, "", "resources: {limits: "+limits+"}", "for i in 1 2 3 4; do while :; do :; done & done; wait", ImageConfig{})
	start(t, r, s)
	return s
}

// quotas returns the kernel's quotas for the pod and its container: "quota period" with the default period omitted, or
// -1 for none.
func quotas(t *testing.T, r *Runtime) [2]string {
	t.Helper()
	var all [2]string
	for i, path := range []string{r.cgroups.pod(uid), r.cgroups.container(uid, main)} {
		both := strings.Fields(shell(t, "cd %s; cat cpu.max 2>/dev/null || cat cpu.cfs_quota_us cpu.cfs_period_us", cgroup.At(path).Dir("cpu")))
		if all[i] = strings.TrimSuffix(strings.Join(both, " "), " 100000"); both[0] == "max" || both[0] == "-1" {
			all[i] = "-1"
		}
	}
	return all
}

// quotasOn picks the expected quotas for this host: on v2 a container's may exceed its pod's, on v1 it can't.
func quotasOn(pod, containerV1, containerV2 string) [2]string {
	if cgroup.Unified(cgroup.Root) {
		return [2]string{pod, containerV2}
	}
	return [2]string{pod, containerV1}
}

// uses measures the pod's CPU usage over several periods.
func uses(t *testing.T, r *Runtime) float64 {
	t.Helper()
	at := time.Now()
	before, err := r.CPUTime(uid)
	require.NoError(t, err)
	shell(t, "sleep 1")
	after, err := r.CPUTime(uid)
	require.NoError(t, err)
	return (after - before).Seconds() / time.Since(at).Seconds()
}

func TestThrottleBoundsAllContainersTogether(t *testing.T) {
	r, s := newRuntime(t, "")
	busy(t, r, s.Containers[0].Root, "{cpu: 700m}")
	require.Equal(t, [2]string{"-1", "70000"}, quotas(t, r))

	for range 2 { // idempotent
		require.NoError(t, r.Throttle(uid, 0.2))
		require.Equal(t, quotasOn("2000 10000", "20000", "70000"), quotas(t, r))
	}
	require.False(t, r.Settled(uid))
	require.Less(t, uses(t, r), 0.3, "of the four processors that it wants")
	require.NoError(t, r.Throttle(uid, 0.03), "a step down")
	require.Equal(t, quotasOn("1000 33333", "3000", "70000"), quotas(t, r))
	require.NoError(t, r.Throttle(uid, 5), "a step up, beyond the container's own limit")
	require.Equal(t, quotasOn("50000 10000", "70000", "70000"), quotas(t, r))
	require.NoError(t, r.Throttle(uid, 0), "hardly anything, and more than the kernel takes for none")
	require.Equal(t, quotasOn("1000", "1000", "70000"), quotas(t, r))

	for range 2 {
		require.NoError(t, r.Unthrottle(uid))
		require.Equal(t, [2]string{"-1", "70000"}, quotas(t, r))
		require.True(t, r.Settled(uid))
	}
}

func TestAThrottleIsLiftedByWhoFindsIt(t *testing.T) {
	r, s := newRuntime(t, "")
	busy(t, r, s.Containers[0].Root, "{memory: 64Mi}")
	require.NoError(t, r.Throttle(uid, 0.3))
	require.Equal(t, [2]string{"3000 10000", "-1"}, quotas(t, r))

	weight := func() string {
		return shell(t, "cat /sys/fs/cgroup/cpu%[1]s/cpu.shares 2>/dev/null || cat /sys/fs/cgroup%[1]s/cpu.weight", r.cgroups.parent)
	}
	usual := weight()
	require.NoError(t, errors.Join(r.Precede("one"), r.Precede("other"), r.Cede("one")))
	require.NotEqual(t, usual, weight(), "for the other")
	overtaken, err := r.Overtake()
	require.NoError(t, errors.Join(err, r.Precede("third")))
	require.Equal(t, usual, weight(), "while a pod is dumped")
	require.NoError(t, overtaken())
	require.NotEqual(t, usual, weight())

	next, err := Open(testConfig()) // what a killed agent leaves behind
	require.NoError(t, err)
	require.Equal(t, usual, weight())
	require.False(t, next.Settled(uid))
	require.NoError(t, next.Settle(limited(t), uid))
	require.Equal(t, [2]string{"-1", "-1"}, quotas(t, next))
	require.True(t, next.Settled(uid))

	// The agent was killed between two writes: the marker exists, and the limits are half changed.
	require.NoError(t, os.WriteFile(next.pod(uid).throttled(), nil, 0o600))
	require.NoError(t, cgroup.At(next.cgroups.container(uid, main)).SetQuota(30000))
	require.NoError(t, next.Unthrottle(uid))
	require.Equal(t, [2]string{"-1", "-1"}, quotas(t, next))
}

func TestAPodIsDumpedWithoutItsThrottle(t *testing.T) {
	r, s := newRuntime(t, "")
	busy(t, r, s.Containers[0].Root, "{cpu: 700m}")
	require.NoError(t, r.Throttle(uid, 0.2))
	require.NoError(t, r.Hurry(uid))
	require.Equal(t, [2]string{"-1", "-1"}, quotas(t, r))
	require.NoError(t, r.Unthrottle(uid), "the dump still wants all that there is")
	require.Equal(t, [2]string{"-1", "-1"}, quotas(t, r))
	require.NoError(t, r.Settle(limited(t), uid), "the move was undone")
	require.Equal(t, [2]string{"-1", "70000"}, quotas(t, r))
	require.NoError(t, r.Throttle(uid, 0.2))
	require.NoError(t, r.Settle(limited(t), uid), "it was undone before the dump")
	require.Equal(t, [2]string{"-1", "70000"}, quotas(t, r))
}

func TestAThrottleEndsWithThePod(t *testing.T) {
	r, s := newRuntime(t, "")
	s = busy(t, r, s.Containers[0].Root, "{cpu: 700m}")
	require.NoError(t, r.Throttle(uid, 0.2))
	require.NoError(t, r.Remove(limited(t), uid))
	require.ErrorContains(t, r.Throttle(uid, 0.2), "throttling pod "+uid)
	start(t, r, s)
	require.True(t, r.Settled(uid))
	require.Equal(t, [2]string{"-1", "70000"}, quotas(t, r))
	require.NoFileExists(t, filepath.Join(r.bundles(), uid, "throttled"))
}

// A process needs CPU time to reach the frozen state.
func TestAPodThatHasUsedUpItsTimeFreezesWhenItIsHurried(t *testing.T) {
	r, s := newRuntime(t, "")
	busy(t, r, s.Containers[0].Root, "{cpu: 700m}")
	require.NoError(t, r.Throttle(uid, 0))
	require.NoError(t, r.BeginFreeze(uid))
	require.NoError(t, r.Hurry(uid))
	require.Eventually(t, func() bool {
		frozen, err := r.Freezer(uid, main).Frozen()
		return err == nil && frozen
	}, time.Minute, time.Millisecond)
	require.NoError(t, r.Thaw(limited(t), uid))
}
