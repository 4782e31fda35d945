package pod

import (
	"encoding/json"
	"path/filepath"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/runc"
)

// nobody is the ID that the kernel shows for an unknown user or group (/proc/sys/kernel/overflowuid).
const nobody = 65534

// bundle builds the OCI configuration of a container.
//
// It has few mounts on purpose, because everything that CRIU dumps and restores adds downtime. /dev is in the root file
// system and moves with it, as do /etc/hosts and similar files. /dev/shm and volumes are created outside and
// bind-mounted, so that CRIU does not run tar and gzip for each. See also prepareRoot and maskDirectories.
func (r *Runtime) bundle(s Spec, c Container, restored bool) (*specs.Spec, error) {
	containerSpec, err := s.containerSpec(c)
	if err != nil {
		return nil, err
	}
	security := s.Manifest.security(containerSpec)
	env, values := s.environment(containerSpec, c.Image)
	args, err := s.arguments(containerSpec, c.Image, values)
	if err != nil {
		return nil, err
	}
	user, err := security.identity(c.Root, c.Image.User)
	if err != nil && restored { // the root may not be mounted yet; restored processes keep their user, and Settle looks it up again
		user, err = specs.User{UID: nobody, GID: nobody}, nil
	}
	if err != nil {
		return nil, err
	}
	mounts, err := r.mounts(s, c, restored)
	if err != nil {
		return nil, err
	}
	caps := security.capabilities
	bundle := &specs.Spec{
		Version: "1.0.2",
		Root:    &specs.Root{Path: c.Root, Readonly: security.readOnlyRoot},
		Process: &specs.Process{
			Args: args, Env: env, Cwd: workingDir(containerSpec.WorkingDir, c.Image.WorkingDir), User: user,
			Capabilities:    &specs.LinuxCapabilities{Bounding: caps, Effective: caps, Permitted: caps},
			NoNewPrivileges: security.noNewPrivs,
			// runc fails if it may not lower the score, so start does that.
			OOMScoreAdj: ptr(max(s.oomScore(c.Name), 0)),
		},
		Mounts:      mounts,
		Annotations: map[string]string{"org.criu.config": r.container(s.UID, c.Name).criuConfig()},
		Linux: &specs.Linux{
			CgroupsPath:       r.cgroups.forRuntime(s.UID, c.Name),
			Resources:         resources(containerSpec, limitsSwap(cgroup.Root)),
			RootfsPropagation: "private",
			Namespaces:        r.namespaces(s),
			MaskedPaths:       maskedFiles(),
			ReadonlyPaths:     readOnlyPaths(),
		},
	}
	if cgroup.Unified(cgroup.Root) && hasController(cgroup.Root, "memory") {
		bundle.Linux.Resources.Unified = map[string]string{"memory.oom.group": "1"} // an OOM kill ends the whole container
	}
	bundle.Linux.Seccomp, err = r.seccomp(security.seccomp, bundle)
	return bundle, err
}

// mounts returns the mounts of a container. A restore needs only those that come from outside.
func (r *Runtime) mounts(s Spec, c Container, restored bool) ([]specs.Mount, error) {
	binds, err := r.binds(s, c)
	if err != nil {
		return nil, err
	}
	mounts := append(kernelMounts(), binds...)
	if restored {
		return mounts, nil
	}
	queues := specs.Mount{Destination: "/dev/mqueue", Type: "mqueue", Source: "mqueue", Options: []string{"nosuid", "noexec", "nodev"}}
	if exists("/proc/sys/fs/mqueue") && !runc.Hidden(queues.Destination, binds) {
		mounts = append(mounts, queues)
	}
	return append(mounts, r.cgroupView(s.UID, c.Name).Mounts(binds)...), nil
}

// workingDir returns the first directory that is set. A relative one is taken from the root.
func workingDir(requested ...string) string {
	for _, dir := range requested {
		if dir != "" {
			return filepath.Join("/", dir)
		}
	}
	return "/"
}

// namespaces returns the container's own PID, mount and cgroup namespaces, and those shared by the pod.
func (r *Runtime) namespaces(s Spec) []specs.LinuxNamespace {
	all := []specs.LinuxNamespace{
		{Type: specs.PIDNamespace}, {Type: specs.MountNamespace}, {Type: specs.CgroupNamespace}, {Type: specs.NetworkNamespace, Path: s.NetNS},
	}
	for kind, name := range sharedNamespaces() {
		all = append(all, specs.LinuxNamespace{Type: kind, Path: r.pod(s.UID).namespace(name)})
	}
	return all
}

// kernelMounts returns the mounts whose content belongs to the container or the kernel.
func kernelMounts() []specs.Mount {
	return []specs.Mount{
		{Destination: "/proc", Type: "proc", Source: "proc", Options: []string{"nosuid", "noexec", "nodev"}},
		{Destination: "/dev/pts", Type: "devpts", Source: "devpts",
			Options: []string{"nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"}},
		{Destination: "/sys", Type: "sysfs", Source: "sysfs", Options: []string{"nosuid", "noexec", "nodev", "ro"}},
	}
}

// readOnlyPaths returns Docker's read-only paths, plus the masked directories, for containers without masks. Through
// /proc/scsi, root can detach the host's disks without any capability (proc_scsi_write in drivers/scsi/scsi_proc.c).
func readOnlyPaths() []string {
	return []string{
		"/proc/acpi", "/proc/asound", "/proc/bus", "/proc/fs", "/proc/irq", "/proc/scsi", "/proc/sys", "/proc/sysrq-trigger",
	}
}

// writeJSON replaces a file atomically, so that a killed agent leaves either the old or the new content.
func writeJSON(path string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return durable.Replace(path, data, 0o600)
}
