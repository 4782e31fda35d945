package preflight

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// mount is one mount of a container (proc_pid_mountinfo(5)).
type mount struct {
	id, parent     uint64
	dev            uint64
	root, point    string
	kind           string // type of its file system
	shared, master string // peer groups, "" if in none
}

func readMounts(pid int) (map[uint64]mount, error) {
	f, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", pid))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return parseMounts(f)
}

// parseMounts reads a mountinfo file and returns its mounts by ID.
func parseMounts(r io.Reader) (map[uint64]mount, error) {
	infos, err := mountinfo.GetMountsFromReader(r, nil)
	if err != nil {
		return nil, err
	}
	mounts := make(map[uint64]mount, len(infos))
	for _, i := range infos {
		m := mount{
			id: uint64(i.ID), parent: uint64(i.Parent), dev: unix.Mkdev(uint32(i.Major), uint32(i.Minor)),
			root: i.Root, point: i.Mountpoint, kind: i.FSType,
		}
		for tag := range strings.FieldsSeq(i.Optional) {
			switch name, group, _ := strings.Cut(tag, ":"); name {
			case "shared":
				m.shared = group
			case "master":
				m.master = group
			}
		}
		mounts[m.id] = m
	}
	return mounts, nil
}

// recreatedByCRIU reports whether CRIU mounts a file system type again, and refills it if it is in memory (criu/filesystems.c).
func recreatedByCRIU(kind string) bool {
	return slices.Contains([]string{"proc", "sysfs", "devpts", "tmpfs", "mqueue", "cgroup", "cgroup2"}, kind)
}

// checkMounts finds mounts that a move would lose (criu/mount.c, validate_mounts and resolve_shared_mounts).
func (sc *scanner) checkMounts(c *container) {
	for _, m := range c.sortedMounts() {
		if slices.Contains(c.Mounts, m.point) {
			sc.countMemory(c, m)
			continue
		}
		sc.checkReplaced(c, m)
		const fix = "unmount it, or make it a volume of the pod"
		switch {
		case c.migrates(m):
		case !recreatedByCRIU(m.kind):
			sc.refuseContainer(c, fix, "it has an extra mount, %s (%s), that is not a volume of the pod", m.point, m.kind)
		case m.root != "/" && !c.any(func(o mount) bool { return o.dev == m.dev && o.root == "/" }):
			sc.refuseContainer(c, fix, "it has a bind mount of an outside file system on %s", m.point)
		default:
			sc.countMemory(c, m)
		}
		if m.master != "" && !c.any(func(o mount) bool { return o.shared == m.master }) && !c.migrates(m) {
			sc.refuseContainer(c, "make the mount private (mount --make-private)", "it receives the host's mounts under %s", m.point)
		}
	}
}

// checkReplaced finds a deleted file that the pod has mounted by itself. CRIU mounts an empty one (criu/mount.c, do_bind_mount).
func (sc *scanner) checkReplaced(c *container, m mount) {
	if !strings.HasSuffix(m.root, "//deleted") {
		return
	}
	if f, err := statFile(fmt.Sprintf("/proc/%d/root%s", c.Init, m.point)); err == nil && f.is(unix.S_IFREG) && f.length > 0 {
		sc.harm(nil, preserve.Finding(preserve.ReplacedMounts), "", "container %s has mounted a file at %s that is now replaced or deleted: its content would be lost", c.Name, m.point)
	}
}

// sortedMounts lists mounts in the order of their creation.
func (c *container) sortedMounts() []mount {
	var all []mount
	for _, m := range c.mounts {
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b mount) int { return int(a.id) - int(b.id) })
	return all
}

// migrates reports whether a mount is the root, or shows a part of the root or of a mount that the move recreates.
func (c *container) migrates(m mount) bool {
	return m.point == "/" || c.any(func(o mount) bool {
		return o.dev == m.dev && within(m.root, o.root) && (o.point == "/" || slices.Contains(c.Mounts, o.point))
	})
}

// within reports whether path is dir or is under it.
func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

func (c *container) any(is func(mount) bool) bool {
	for _, m := range c.mounts {
		if is(m) {
			return true
		}
	}
	return false
}

// countMemory counts the files of a tmpfs, which are sent with the memory. A tmpfs that containers share counts once.
func (sc *scanner) countMemory(c *container, m mount) {
	if m.kind != "tmpfs" || sc.counted[m.dev] {
		return
	}
	sc.counted[m.dev] = true
	sc.checkAttributes(fmt.Sprintf("/proc/%d/root%s", c.Init, m.point))
	var st unix.Statfs_t
	if err := unix.Statfs(fmt.Sprintf("/proc/%d/root%s", c.Init, m.point), &st); err == nil {
		sc.report.Memory += int64(st.Blocks-st.Bfree) * st.Bsize
	}
}
