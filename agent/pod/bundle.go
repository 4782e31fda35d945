package pod

import (
	"encoding/json"
	"path/filepath"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"github.com/drover-mesh/drover/agent/internal/cgroup"
	"github.com/drover-mesh/drover/durable"
)

// nobody is the ID that the kernel shows for an unknown user or group (/proc/sys/kernel/overflowuid).
const nobody = 65534

// bundle builds the OCI configuration of a container.
//
// It has few mounts on purpose, because everything that CRIU dumps and restores adds downtime. /dev is not a mount: its
// nodes are in the root file system and move with it, as do /etc/hosts and similar files. /dev/shm and volumes are
// created outside and bind-mounted, so that CRIU does not run tar and gzip for each. Directories that Docker masks are
// read-only instead, since each mask would be another tmpfs.
func (r *Runtime) bundle(s Spec, c Container, restored bool) (*specs.Spec, error) {
	containerSpec, err := s.containerSpec(c)
	if err != nil {
		return nil, err
	}
	security := s.Manifest.security(containerSpec)
	env, values := s.environment(containerSpec, c.Image)
	args, err := arguments(containerSpec, c.Image, values)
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
	binds, err := r.binds(s, c)
	if err != nil {
		return nil, err
	}
	mounts := append(kernelMounts(), binds...)
	if !restored {
		mounts = append(mounts, r.newCgroupMounts(s.UID, c.Name, binds)...)
	}
	caps := security.capabilities
	bundle := &specs.Spec{
		Version: "1.0.2",
		Root:    &specs.Root{Path: c.Root, Readonly: security.readOnlyRoot},
		Process: &specs.Process{
			Args: args, Env: env, Cwd: workingDir(containerSpec.WorkingDir, c.Image.WorkingDir), User: user,
			Capabilities:    &specs.LinuxCapabilities{Bounding: caps, Effective: caps, Permitted: caps},
			NoNewPrivileges: security.noNewPrivs,
			// Don't inherit the agent's low score: under memory pressure a pod must be killed before the agent.
			OOMScoreAdj: ptr(0),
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
	bundle.Linux.Seccomp, err = r.seccomp(security.seccomp, bundle)
	return bundle, err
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

// maskedFiles returns those of Docker's masked paths that are files, plus the name of the kernel's clock source. If
// that names the CPU's cycle counter, Redis and Valkey read the counter directly (src/monotonic.c). No namespace
// offsets it, so their clock would jump after a move.
func maskedFiles() []string {
	return []string{
		"/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug",
		"/sys/devices/system/clocksource/clocksource0/current_clocksource",
	}
}

// readOnlyPaths returns Docker's read-only paths, plus those of its masked paths that are directories. Through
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
