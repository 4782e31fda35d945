package drivertest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/state"
)

func testAbsent(t *testing.T, d driver.Driver) {
	p := state.Pod{Name: "absent", UID: "absent", Containers: []state.Container{{Name: "app"}}}
	uids, err := d.UIDs()
	require.NoError(t, err)
	require.Empty(t, uids)
	_, err = d.Info(p.UID)
	require.ErrorIs(t, err, driver.ErrNotFound)
	_, err = d.Status(p.UID)
	require.ErrorIs(t, err, driver.ErrNotFound)
	_, err = d.Layout(p.UID)
	require.Error(t, err)
	require.ErrorIs(t, d.Freeze(t.Context(), p.UID), driver.ErrNotFound)
	tmpfs, err := d.Tmpfs(p.UID)
	require.NoError(t, err)
	require.Nil(t, tmpfs)
	frozen, err := d.PodFrozen(p.UID)
	require.NoError(t, err)
	require.False(t, frozen)

	require.NoError(t, d.Kill(t.Context(), p.UID))
	require.NoError(t, d.Remove(t.Context(), p.UID))
	require.NoError(t, d.Unmount(p))
	require.NoError(t, d.RemoveDirs(p))
}

func testInventory(s *subject) {
	twice(s, func() error { return s.driver.SetEpoch(s.pod.UID, 7) })
	s.driver = s.node.Open()

	uids, err := s.driver.UIDs()
	require.NoError(s, err)
	require.Equal(s, []string{s.pod.UID}, uids)
	info, err := s.driver.Info(s.pod.UID)
	require.NoError(s, err)
	require.Equal(s, driver.Info{Name: s.pod.Name, Epoch: 7, Containers: []string{"init", "app", "sidecar"}}, info)
	s.requireStatus(driver.Running, true)

	settings, err := s.driver.Settings(s.pod)
	require.NoError(s, err)
	require.Equal(s, driver.Settings{Mode: "stop-copy", Budget: 50 * time.Millisecond, MemoryLimits: map[string]int64{"app": 64 << 20}}, settings)
	refusals, err := s.driver.Check(s.pod)
	require.NoError(s, err)
	require.Empty(s, refusals, "the pod runs here")
	version, err := s.driver.RuntimeVersion(s.Context())
	require.NoError(s, err)
	require.Regexp(s, `^\d+\.\d+`, version)
}

func testLayout(s *subject) {
	l := s.layout()
	require.Len(s, l.Containers, 2, "the init container has no process")
	for i, name := range []string{"app", "sidecar"} {
		c := l.Containers[i]
		require.Equal(s, name, c.Name)
		require.Equal(s, s.driver.Cgroup(s.pod.UID, name), c.Cgroup.Path())
		pids, err := cgroup.Processes(c.Cgroup.Path())
		require.NoError(s, err)
		require.Equal(s, []int{c.Pid}, pids)
		requireSameFile(s, l.NetNS, fmt.Sprintf("/proc/%d/ns/net", c.Pid))
		requireSameFile(s, l.IPC, fmt.Sprintf("/proc/%d/ns/ipc", c.Pid))
		requireSameFile(s, c.Root, fmt.Sprintf("/proc/%d/root", c.Pid))
		require.Len(s, c.Descriptors, 3)
		require.Contains(s, s.read(s.driver.ConfigFile(s.pod.UID, name)), `"ociVersion"`)
	}
	require.Equal(s, s.driver.IPC(s.pod.UID), l.IPC)
	requireSameFile(s, l.NetNS, s.netns)

	tmpfs, err := s.driver.Tmpfs(s.pod.UID)
	require.NoError(s, err)
	require.Equal(s, l.Tmpfs, tmpfs)
	require.Equal(s, "memory", s.read(tmpfs["/volume/memory"], "file"))
	s.requireHistory(l.History)
}

// requireHistory checks that the init container has succeeded, and that each container was started once.
func (s *subject) requireHistory(h driver.History) {
	require.Len(s, h.Containers, 3)
	require.Equal(s, []driver.ContainerHistory{
		{Name: "init", Starts: 1, Ended: true, Exited: h.Containers[0].Exited},
		{Name: "app", Starts: 1, Live: true},
		{Name: "sidecar", Starts: 1, Live: true},
	}, h.Containers)
	require.Equal(s, "app", h.IPC)
}

func requireSameFile(t testing.TB, a, b string) {
	t.Helper()
	infoA, err := os.Stat(a)
	require.NoError(t, err)
	infoB, err := os.Stat(b)
	require.NoError(t, err)
	require.True(t, os.SameFile(infoA, infoB), "%s is not %s", a, b)
}

func testFiles(s *subject) {
	dirs, err := s.driver.Dirs(s.pod)
	require.NoError(s, err)
	made, err := s.driver.MakeDirs(s.pod)
	require.NoError(s, err)
	require.ElementsMatch(s, dirs, made)
	var names []string
	for _, d := range made {
		names = append(names, d.Name+":"+d.Claim)
	}
	require.Equal(s, []string{"root/app:", "root/init:", "root/sidecar:", "volume/claim:tables", "volume/data:"}, names)

	require.Equal(s, "root", s.read(s.dir("root/app"), "file"))
	require.Equal(s, "claim", s.read(s.dir("volume/claim"), "file"))
	require.Eventually(s, func() bool {
		info, err := os.Stat(s.driver.LogFile(s.pod.UID, "app"))
		return err == nil && info.Size() > 0
	}, timeout, pollInterval)
	require.Contains(s, s.read(s.driver.LogFile(s.pod.UID, "app")), "started")
}
