package drivertest

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/driver"
)

func (s *subject) freeze() error { return s.driver.Freeze(s.Context(), s.pod.UID) }
func (s *subject) thaw() error   { return s.driver.Thaw(s.Context(), s.pod.UID) }

// requireFrozen asks the kernel, not the driver.
func (s *subject) requireFrozen(cgroup driver.Cgroup) {
	s.Helper()
	if state, err := os.ReadFile(filepath.Join(cgroup.Path(), "freezer.state")); err == nil {
		require.Equal(s, "FROZEN\n", string(state))
		return
	}
	require.Contains(s, s.read(cgroup.Path(), "cgroup.events"), "frozen 1")
}

func testFreeze(s *subject) {
	twice(s, func() error { return s.driver.BeginFreeze(s.pod.UID) })
	twice(s, s.freeze)
	for _, c := range s.layout().Containers {
		s.requireFrozen(c.Cgroup)
	}
	s.driver = s.node.Open()
	s.requireStatus(driver.Frozen, true)
	fenced, err := s.driver.PodFrozen(s.pod.UID)
	require.NoError(s, err)
	require.False(s, fenced, "a move does not freeze the pod's own cgroup")

	twice(s, s.thaw)
	s.requireStatus(driver.Running, true)
	s.awaitProgress()
}

func testFence(s *subject) {
	require.NoError(s, s.driver.KillFenced(s.pod.UID))
	s.awaitProgress() // it was not fenced

	fence, err := s.driver.PodCgroup(s.Context(), s.pod.UID)
	require.NoError(s, err)
	require.NoError(s, s.freeze())
	require.NoError(s, fence.Freeze(s.Context()))
	require.NoError(s, s.thaw())
	fenced, err := s.driver.PodFrozen(s.pod.UID)
	require.NoError(s, err)
	require.True(s, fenced)
	for _, c := range s.layout().Containers {
		s.requireFrozen(c.Cgroup)
	}

	require.NoError(s, fence.Thaw())
	s.awaitProgress()

	require.NoError(s, fence.Freeze(s.Context()))
	count := s.count()
	require.NoError(s, s.driver.KillFenced(s.pod.UID))
	require.Eventually(s, func() bool {
		status, err := s.driver.Status(s.pod.UID)
		return err == nil && !status.Live
	}, timeout, pollInterval)
	require.Equal(s, count, s.count(), "a fenced pod has run again")
}

// cores returns the CPU limit that the kernel enforces on the app: the lowest of its cgroup and that cgroup's ancestors.
func (s *subject) cores() float64 {
	root, dir := "/sys/fs/cgroup", ""
	for line := range strings.Lines(s.read(fmt.Sprintf("/proc/%d/cgroup", s.layout().Containers[0].Pid))) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if slices.Contains(strings.Split(fields[1], ","), "cpu") { // cgroup v1
			root, dir = "/sys/fs/cgroup/cpu", fields[2]
			break
		}
		dir = fields[2]
	}
	lowest := math.Inf(1)
	for ; dir != "/"; dir = filepath.Dir(dir) {
		var text string
		for _, file := range []string{"cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"} { // either the first or the others exist
			content, _ := os.ReadFile(filepath.Join(root, dir, file))
			text += strings.TrimSpace(string(content)) + " "
		}
		var quota, period float64
		if _, err := fmt.Sscan(text, &quota, &period); err == nil && quota > 0 {
			lowest = min(lowest, quota/period)
		}
	}
	return lowest
}

func testLimits(s *subject) {
	uid := s.pod.UID
	apply := func() error { return s.driver.ApplyLimits(s.Context(), uid) }
	require.InDelta(s, 0.2, s.cores(), 0.001)

	twice(s, func() error { return s.driver.Throttle(uid, 0.15) })
	require.InDelta(s, 0.15, s.cores(), 0.001)
	s.driver = s.node.Open()
	twice(s, func() error { return s.driver.Unthrottle(uid) })
	require.InDelta(s, 0.2, s.cores(), 0.001)

	twice(s, func() error { return s.driver.LiftLimits(uid) })
	require.True(s, math.IsInf(s.cores(), 1))
	twice(s, apply)
	require.InDelta(s, 0.2, s.cores(), 0.001)

	require.NoError(s, s.driver.Throttle(uid, 0.15))
	require.NoError(s, apply())
	require.InDelta(s, 0.2, s.cores(), 0.001, "applying the limits ends a throttle")

	twice(s, func() error { return s.driver.Prioritize("job") })
	resume, err := s.driver.SuspendPriority()
	require.NoError(s, err)
	require.NoError(s, resume())
	twice(s, func() error { return s.driver.Deprioritize("job") })

	before, err := s.driver.CPUTime(uid)
	require.NoError(s, err)
	require.Eventually(s, func() bool {
		now, err := s.driver.CPUTime(uid)
		return err == nil && now > before
	}, timeout, pollInterval)
}

func testRemove(s *subject) {
	root, emptyDir, claim := s.dir("root/app"), s.dir("volume/data"), s.dir("volume/claim")
	require.NoError(s, s.freeze())
	count := s.count()
	twice(s, func() error { return s.driver.Kill(s.Context(), s.pod.UID) })
	s.requireStatus(driver.Exited, false)
	require.Equal(s, count, s.count(), "a frozen pod has run before it died")

	twice(s, func() error { return s.driver.Remove(s.Context(), s.pod.UID) })
	uids, err := s.driver.UIDs()
	require.NoError(s, err)
	require.Empty(s, uids)
	twice(s, func() error { return s.driver.Unmount(s.pod) })
	require.FileExists(s, filepath.Join(root, "file"), "the agent may cache the pod's files")
	require.FileExists(s, s.netns)

	twice(s, func() error { return s.driver.RemoveDirs(s.pod) })
	require.NoDirExists(s, root)
	require.NoDirExists(s, emptyDir)
	require.FileExists(s, filepath.Join(claim, "file"), "a named volume outlives its pod")
}
