package drivertest

import (
	"os"
	"path/filepath"
	"strconv"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/internal/runc"
)

// checkpoint is a dumped pod that has been removed but for its directories, as if those had arrived from another node.
type checkpoint struct {
	*subject
	images  string
	history driver.History
}

func (s *subject) dumpAndRemove() checkpoint {
	l, images := s.layout(), s.TempDir()
	require.NoError(s, s.freeze())
	for _, c := range l.Containers {
		dir := filepath.Join(images, c.Name)
		require.NoError(s, os.Mkdir(dir, 0o700))
		dump, err := criu.StartDump(s.Context(), criu.DumpOptions{
			Pid: c.Pid, Root: c.Root, NetNS: l.NetNS, Freezer: c.Cgroup, External: c.External, Skipped: c.Skipped,
			Descriptors: c.Descriptors, Images: dir, Work: s.TempDir(), Apart: l.Detach,
		})
		require.NoError(s, err)
		nothing := func() error { return nil }
		require.NoError(s, dump.Run(s.Context(), nothing, nothing))
	}
	require.NoError(s, criu.PackTmpfs(filepath.Join(images, "app"), l.Tmpfs, nil))
	require.NoError(s, s.driver.Remove(s.Context(), s.pod.UID))
	require.NoError(s, s.driver.Unmount(s.pod))
	s.pod.Epoch = 2
	return checkpoint{s, images, l.History}
}

func (c checkpoint) options(b driver.Bundle) criu.RestoreOptions {
	return criu.RestoreOptions{
		Images: filepath.Join(c.images, b.Name), Work: c.TempDir(), Gate: b.Gate, Command: b.Command, Env: b.Env, MonitorPid: b.MonitorPid,
		CRIUConfig: b.CRIUConfig, Cgroup: b.Cgroup, RuntimeLog: b.RuntimeLog, Mounts: b.Mounts, ReadOnly: b.ReadOnly,
	}
}

// bind fills the pod's tmpfs directories and makes its last mounts.
func (c checkpoint) bind(r driver.Restore) {
	require.NoError(c, criu.UnpackTmpfs(filepath.Join(c.images, "app"), r.Tmpfs(), c.TempDir()))
	require.NoError(c, r.Bind(runc.SubPath.Bind))
}

// restore restores the containers, and leaves them waiting to resume.
func (c checkpoint) restore() (parts []*criu.Restore) {
	r, err := c.driver.Stage(c.Context(), c.pod, c.netns, c.history)
	require.NoError(c, err)
	c.bind(r)
	for _, b := range r.Bundles() {
		o := c.options(b)
		o.LeaveIPC = b.Name != c.history.IPC
		part, err := criu.StartRestore(c.Context(), o)
		require.NoError(c, err)
		parts = append(parts, part)
	}
	c.await(parts)
	return parts
}

func (c checkpoint) await(parts []*criu.Restore) {
	require.Len(c, parts, 2)
	for _, part := range parts {
		require.NoError(c, part.Restored(c.Context()))
	}
}

// resume resumes the containers, and checks that the pod has all that it had.
func (c checkpoint) resume(parts []*criu.Restore) {
	twice(c, func() error { return c.driver.Finish(c.pod.UID) })
	for _, part := range parts {
		require.NoError(c, part.Resume(c.Context()))
	}
	c.awaitProgress()
	require.NoError(c, c.driver.ApplyLimits(c.Context(), c.pod.UID))
	require.InDelta(c, 0.2, c.cores(), 0.001)

	c.driver = c.node.Open()
	c.requireStatus(driver.Running, true)
	info, err := c.driver.Info(c.pod.UID)
	require.NoError(c, err)
	require.EqualValues(c, 2, info.Epoch)
	l := c.layout()
	c.requireHistory(l.History)
	require.Equal(c, "once", c.read(c.dir("volume/data"), "init"))
	require.Equal(c, "root", c.read(l.Containers[0].Root, "file"))
	require.Equal(c, "memory", c.read(l.Tmpfs["/volume/memory"], "file"))
}

func testRestore(s *subject) {
	for range 2 { // a restored pod can move again
		c := s.dumpAndRemove()
		c.resume(c.restore())
	}
}

func testEarlyRestore(s *subject) {
	c := s.dumpAndRemove()
	r, err := c.driver.StageEarly(c.Context(), c.pod, c.netns)
	require.NoError(c, err)
	if r == nil { // allowed; the agent then stages the restore after the dump
		c.resume(c.restore())
		return
	}
	dumped := c.images
	c.images = c.TempDir() // the images arrive after the launch
	var waiting []*criu.Ready
	for _, b := range r.Bundles() {
		require.NoError(c, os.Mkdir(filepath.Join(c.images, b.Name), 0o700))
		require.NoError(c, r.Launch(b, func() error {
			ready, err := criu.ReadyRestore(c.Context(), c.options(b))
			waiting = append(waiting, ready)
			return err
		}))
		require.NoError(c, os.Rename(filepath.Join(dumped, b.Name, criu.FirstImage), filepath.Join(c.images, b.Name, criu.FirstImage)))
		require.NoError(c, waiting[len(waiting)-1].Begin(c.Context()))
	}
	require.NoError(c, os.WriteFile(filepath.Join(c.dir("root/app"), "late"), []byte("arrived"), 0o600))
	require.NoError(c, os.CopyFS(c.images, os.DirFS(dumped)))
	require.NoError(c, r.Complete(c.Context(), c.history))
	c.bind(r)
	var parts []*criu.Restore
	for i, b := range r.Bundles() {
		part, err := waiting[i].Start(c.Context(), b.Name != c.history.IPC)
		require.NoError(c, err)
		parts = append(parts, part)
	}
	c.await(parts)
	c.resume(parts)
	require.Equal(c, "arrived", c.read("/proc", strconv.Itoa(c.layout().Containers[0].Pid), "root", "late"))
}

func testRepeatedRestore(s *subject) {
	c := s.dumpAndRemove()
	count := c.count()
	for _, part := range c.restore() {
		require.NoError(c, part.Cancel(c.Context()))
	}
	require.Equal(c, count, c.count(), "the pod has run before it was resumed")
	ghost := filepath.Join(c.dir("volume/data"), "deleted.cr.1f.ghost")
	require.NoError(c, os.WriteFile(ghost, nil, 0o600))
	twice(c, func() error { return c.driver.Reset(c.Context(), c.pod) })
	require.NoFileExists(c, ghost)
	c.resume(c.restore())
}
