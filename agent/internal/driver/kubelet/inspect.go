package kubelet

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	securejoin "github.com/cyphar/filepath-securejoin"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
)

// shmName is the name of the pod's shared memory among its in-memory directories, and where containers mount it.
const shmName = "/dev/shm"

// Layout implements [driver.Inspector].
func (d *Driver) Layout(uid string) (driver.Layout, error) {
	l, err := d.present(uid)
	if err != nil {
		return driver.Layout{}, err
	}
	layout := driver.Layout{NetNS: l.sandbox.NetNS, IPC: l.ipc(), Tmpfs: l.tmpfs(), SeesCgroups: true, Detach: d.detach}
	if layout.IPC == "" {
		return driver.Layout{}, fmt.Errorf("pod %s/%s is not running", l.Namespace, l.Name)
	}
	for _, m := range l.Members {
		c := l.containers[m.Name]
		s, alive := c.State()
		history := driver.ContainerHistory{Name: m.Name, Starts: 1, Live: alive && !m.Once}
		switch {
		case history.Live:
			container, err := inspect(c, s)
			if err != nil {
				return driver.Layout{}, fmt.Errorf("container %s: %w", m.Name, err)
			}
			layout.Containers, layout.History.IPC = append(layout.Containers, container), cmp.Or(layout.History.IPC, m.Name)
			layout.SubPaths = append(layout.SubPaths, l.SubPaths(c)...)
		case m.Once:
			history.Ended = true
		default: // only the kubelet learns its exit code
			return driver.Layout{}, fmt.Errorf("container %s of pod %s/%s has just exited", m.Name, l.Namespace, l.Name)
		}
		layout.History.Containers = append(layout.History.Containers, history)
	}
	if len(layout.Containers) == 0 {
		return driver.Layout{}, fmt.Errorf("pod %s/%s is not running", l.Namespace, l.Name)
	}
	return layout, nil
}

// inspect describes a container that has a process.
func inspect(c shim.Container, s runc.State) (driver.Container, error) {
	if c.Unmovable != "" {
		return driver.Container{}, errors.New(c.Unmovable)
	}
	out := driver.Container{Name: c.Name, Pid: s.Pid, Root: c.Root, Cgroup: freezerOf(c), Descriptors: s.Descriptors}
	var err error
	if out.External, err = runc.ExistingCgroupMounts(s.Pid, nil); err != nil {
		return out, err
	}
	root := fmt.Sprintf("/proc/%d/root", s.Pid)
	for destination := range c.Binds {
		point, err := securejoin.SecureJoin(root, destination) // as runc has resolved it
		if err != nil {
			return out, err
		}
		out.External[strings.TrimPrefix(point, root)] = mountName(destination)
	}
	table, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", s.Pid))
	if err != nil {
		return out, err
	}
	defer table.Close()
	mounts, err := mountinfo.GetMountsFromReader(table, nil)
	for _, m := range mounts {
		if !strings.HasPrefix(m.Mountpoint, "/proc/") && !strings.HasPrefix(m.Mountpoint, "/sys/") || out.External[m.Mountpoint] != "" {
			continue
		}
		var st unix.Stat_t
		switch {
		case unix.Stat(root+m.Mountpoint, &st) != nil:
		case st.Mode&unix.S_IFMT == unix.S_IFCHR && st.Rdev == unix.Mkdev(1, 3): // a masked file
			out.External[m.Mountpoint] = os.DevNull
		case m.FSType == "tmpfs" && slices.Contains(c.Masked, m.Mountpoint): // CRIU would archive it; Finish masks it again
			out.Skipped = append(out.Skipped, m.Mountpoint)
		}
	}
	return out, err
}

// mountName returns the name of a bind mount in a dump. CRIU's configuration can't hold every path.
func mountName(destination string) string {
	sum := sha256.Sum256([]byte(destination))
	return "bind-" + hex.EncodeToString(sum[:12])
}

// ipc returns the path of the pod's IPC namespace, or "" if its sandbox doesn't run.
func (l local) ipc() string {
	if pid := l.sandboxPid(); pid != 0 {
		return fmt.Sprintf("/proc/%d/ns/ipc", pid)
	}
	return ""
}

// tmpfs returns the in-memory directories that containerd and the kubelet have mounted for the pod.
func (l local) tmpfs() map[string]string {
	all := map[string]string{}
	if shm := l.sandbox.Binds[shmName]; shm != "" {
		all[shmName] = shm
	}
	for _, v := range l.Volumes {
		if v.Kind == shim.Memory && l.mounts(v.Name) {
			all["/volume/"+v.Name] = v.Path(l.kubeletDir)
		}
	}
	return all
}

// mounts reports whether a container mounts a volume. The kubelet sets up no other.
func (l local) mounts(volume string) bool {
	return slices.ContainsFunc(l.Members, func(m shim.Member) bool {
		return slices.ContainsFunc(m.Mounts, func(mount shim.Mount) bool { return mount.Volume == volume })
	})
}

// Cgroup implements [driver.Inspector].
func (d *Driver) Cgroup(uid, container string) string {
	if l, err := d.find(uid); err == nil && l.containers[container].Cgroup != "" && !l.replaced() {
		return freezerOf(l.containers[container]).Path()
	}
	return d.store.Path("no-cgroup")
}

// IPC implements [driver.Inspector].
func (d *Driver) IPC(uid string) string {
	l, _ := d.find(uid)
	return l.ipc()
}

// Tmpfs implements [driver.Inspector].
func (d *Driver) Tmpfs(uid string) (map[string]string, error) {
	l, err := d.present(uid)
	if err != nil || l.kubeletDir == "" || l.sandboxPid() == 0 {
		return nil, ignoreNotFound(err)
	}
	return l.tmpfs(), nil
}

// ConfigFile implements [driver.Inspector].
func (d *Driver) ConfigFile(uid, container string) string {
	l, _ := d.find(uid)
	return filepath.Join(l.containers[container].Bundle, "config.json")
}

// ProjectedDirs returns the kubelet's directories for a pod's ConfigMap, Secret, downward API and projected volumes, by name.
func (d *Driver) ProjectedDirs(uid string) (map[string]string, error) {
	l, err := d.present(uid)
	if err != nil {
		return nil, err
	}
	if l.kubeletDir == "" {
		return nil, fmt.Errorf("the kubelet has not started pod %s/%s", l.Namespace, l.Name)
	}
	dirs := map[string]string{}
	for _, v := range l.Volumes {
		if v.Kind == shim.Projected && l.mounts(v.Name) {
			dirs[v.Name] = v.Path(l.kubeletDir)
		}
	}
	return dirs, nil
}
