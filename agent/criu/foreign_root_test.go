//go:build root

package criu

import (
	"path/filepath"
	"testing"

	core "github.com/checkpoint-restore/go-criu/v8/crit/images/criu-core"
	host "github.com/checkpoint-restore/go-criu/v8/crit/images/inventory"
	"github.com/checkpoint-restore/go-criu/v8/crit/images/mnt"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
)

// The pod comes from a host like Ubuntu 24.04: everything that runc starts there has runc's AppArmor profile, and
// containers mask a /proc file that this kernel doesn't have.
func TestPodFromAnotherKindOfHost(t *testing.T) {
	from, to := newSites(t)
	c := from.start(t)
	o := to.prepare(t, from, from.images(t))
	require.NoError(t, changeImage(filepath.Join(o.Images, inventory), &host.InventoryEntry{}, func(i *host.InventoryEntry) edit {
		i.Lsmtype = host.Lsmtype_APPARMOR.Enum()
		return changed
	}))
	threads := 0
	require.NoError(t, changeImages(o.Images, threadPrefix, &core.CoreEntry{}, func(c *core.CoreEntry) edit {
		c.GetThreadCore().GetCreds().LsmProfile = new("runc")
		threads++
		return changed
	}))
	require.Positive(t, threads)
	hide(t, o.Images, "/proc/latency_stats_of_another_kernel")
	to.takeOver(t, from, o, c)
	to.complete(t)
}

// A path that a pod must not write to is read-only on every host whose kernel has it, whether or not the pod's earlier
// hosts had it.
func TestReadOnlyPathsOfAnotherKernel(t *testing.T) {
	from, to := newSites(t)
	c := from.start(t)
	o := to.prepare(t, from, from.images(t))
	o.ReadOnly = []string{"/proc/fs", "/proc/irq", "/proc/scsi_of_another_kernel", "/proc/sys"}
	require.NoError(t, changeImages(o.Images, mountsPrefix, &mnt.MntEntry{}, func(m *mnt.MntEntry) edit {
		if filepath.Clean("/"+m.GetMountpoint()) != "/proc/irq" {
			return kept
		}
		m.Root, m.Mountpoint = new("/scsi_of_another_kernel"), new("./proc/scsi_of_another_kernel")
		return changed
	}))
	to.takeOver(t, from, o, c)
	mounts := shell(t, "cat /proc/$(head -n 1 %s/cgroup.procs)/mountinfo", string(to.freezer()))
	for _, path := range []string{"/fs", "/irq", "/sys"} {
		require.Regexp(t, path+" /proc"+path+" ro,", mounts)
	}
	require.NotContains(t, mounts, "another_kernel")

	// The mounts survive another move.
	from.takeOver(t, to, from.prepare(t, to, to.images(t)), c)
	require.Contains(t, shell(t, "cat /proc/$(head -n 1 %s/cgroup.procs)/mountinfo", string(from.freezer())), "/irq /proc/irq ro,")
}

// The images name the parent of the root mount, but don't have it. The kernel reuses IDs, so it may have the one after the highest.
func TestAnAddedMountDoesNotBecomeTheParentOfTheRoot(t *testing.T) {
	from, to := newSites(t)
	c := from.start(t)
	o := to.prepare(t, from, from.images(t))
	o.ReadOnly = []string{"/proc/irq"}
	var highest uint32
	require.NoError(t, changeImages(o.Images, mountsPrefix, &mnt.MntEntry{}, func(m *mnt.MntEntry) edit {
		if filepath.Clean("/"+m.GetMountpoint()) == "/proc/irq" { // as a dump leaves out a masked path
			return dropped
		}
		highest = max(highest, m.GetMntId())
		return kept
	}))
	require.NoError(t, changeImages(o.Images, mountsPrefix, &mnt.MntEntry{}, func(m *mnt.MntEntry) edit {
		if filepath.Clean("/"+m.GetMountpoint()) != "/" {
			return kept
		}
		m.ParentMntId = new(highest + 1)
		return changed
	}))
	to.takeOver(t, from, o, c)
	require.Contains(t, shell(t, "cat /proc/$(head -n 1 %s/cgroup.procs)/mountinfo", string(to.freezer())), "/irq /proc/irq ro,")
}

// hide adds a mount over a /proc file to the images, as runc's masks do.
func hide(t *testing.T, images, path string) {
	t.Helper()
	mounts, err := filepath.Glob(filepath.Join(images, mountsPrefix+"*"))
	require.NoError(t, err)
	require.Len(t, mounts, 1)
	header, messages, err := readImage(mounts[0])
	require.NoError(t, err)
	for _, message := range messages {
		var m mnt.MntEntry
		require.NoError(t, proto.Unmarshal(message, &m))
		if filepath.Clean("/"+m.GetMountpoint()) != "/proc" {
			continue
		}
		m.ParentMntId, m.MntId, m.Mountpoint = m.MntId, new(m.GetMntId()+10_000), new(m.GetMountpoint()+"/"+filepath.Base(path))
		m.ExtMount, m.ExtKey = new(true), new("/dev/null")
		hidden, err := proto.Marshal(&m)
		require.NoError(t, err)
		require.NoError(t, writeImage(mounts[0], header, append(messages, hidden)))
		return
	}
	t.Fatal("nothing is mounted at /proc")
}
