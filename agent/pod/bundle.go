package pod

import (
	"encoding/json"
	"path/filepath"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"github.com/drover-mesh/drover/agent/internal/cgroup"
	"github.com/drover-mesh/drover/durable"
)

// nobody is the kernel's id for a user or a group that it doesn't know: /proc/sys/kernel/overflowuid.
const nobody = 65534

// bundle is the OCI configuration of a container.
//
// It is lean on purpose: what CRIU has to dump and restore is downtime. /dev is no mount, its nodes lie in the root file
// system and move with it; so do /etc/hosts and the like. /dev/shm and volumes are made outside and bound in, so that CRIU
// doesn't pack them with a tar and a gzip each. Masked directories would each be one more tmpfs: they are read-only instead.
func (r *Runtime) bundle(s Spec, c Container, restored bool) (*specs.Spec, error) {
	wanted, err := s.wanted(c)
	if err != nil {
		return nil, err
	}
	security := s.Manifest.security(wanted)
	env, values := s.environment(wanted, c.Image)
	args, err := arguments(wanted, c.Image, values)
	if err != nil {
		return nil, err
	}
	user, err := security.identity(c.Root, c.Image.User)
	if err != nil && restored { // its root may not be mounted yet, and what is restored has its own: Settle looks again
		user, err = specs.User{UID: nobody, GID: nobody}, nil
	}
	if err != nil {
		return nil, err
	}
	binds, err := r.binds(s, c)
	if err != nil {
		return nil, err
	}
	mounts := append(ownMounts(), binds...)
	if !restored {
		mounts = append(mounts, r.showCgroup(s.UID, c.Name, binds)...)
	}
	caps := security.capabilities
	bundle := &specs.Spec{
		Version: "1.0.2",
		Root:    &specs.Root{Path: c.Root, Readonly: security.readOnlyRoot},
		Process: &specs.Process{
			Args: args, Env: env, Cwd: workingDir(wanted.WorkingDir, c.Image.WorkingDir), User: user,
			Capabilities:    &specs.LinuxCapabilities{Bounding: caps, Effective: caps, Permitted: caps},
			NoNewPrivileges: security.noNewPrivs,
			// The agent's own, which is low, would be inherited: when memory is short a pod has to go before it.
			OOMScoreAdj: ptr(0),
		},
		Mounts:      mounts,
		Annotations: map[string]string{"org.criu.config": r.container(s.UID, c.Name).criuConfig()},
		Linux: &specs.Linux{
			CgroupsPath:       r.cgroups.forRuntime(s.UID, c.Name),
			Resources:         resources(wanted, limitsSwap(cgroup.Root)),
			RootfsPropagation: "private",
			Namespaces:        r.namespaces(s),
			MaskedPaths:       maskedFiles(),
			ReadonlyPaths:     readOnlyPaths(),
		},
	}
	bundle.Linux.Seccomp, err = r.seccomp(security.seccomp, bundle)
	return bundle, err
}

// workingDir is the first of those directories that is one: relative ones count from the root.
func workingDir(asked ...string) string {
	for _, dir := range asked {
		if dir != "" {
			return filepath.Join("/", dir)
		}
	}
	return "/"
}

// namespaces are a PID, a mount and a cgroup namespace of the container's own, and those that the pod shares.
func (r *Runtime) namespaces(s Spec) []specs.LinuxNamespace {
	all := []specs.LinuxNamespace{
		{Type: specs.PIDNamespace}, {Type: specs.MountNamespace}, {Type: specs.CgroupNamespace}, {Type: specs.NetworkNamespace, Path: s.NetNS},
	}
	for kind, name := range shared() {
		all = append(all, specs.LinuxNamespace{Type: kind, Path: r.pod(s.UID).namespace(name)})
	}
	return all
}

// ownMounts are those whose content is the container's own, or the kernel's.
func ownMounts() []specs.Mount {
	return []specs.Mount{
		{Destination: "/proc", Type: "proc", Source: "proc", Options: []string{"nosuid", "noexec", "nodev"}},
		{Destination: "/dev/pts", Type: "devpts", Source: "devpts",
			Options: []string{"nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"}},
		{Destination: "/sys", Type: "sysfs", Source: "sysfs", Options: []string{"nosuid", "noexec", "nodev", "ro"}},
	}
}

// maskedFiles are those of Docker's masked paths that are files, and the name of the kernel's clock source. Where that is the processor's cycle
// counter, Redis and Valkey take the time from there (src/monotonic.c), which would jump with a move: no namespace shifts it.
func maskedFiles() []string {
	return []string{
		"/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug",
		"/sys/devices/system/clocksource/clocksource0/current_clocksource",
	}
}

// readOnlyPaths are Docker's, and those of its masked paths that are directories: the kernel lets root detach the host's disks by /proc/scsi,
// whatever capabilities he has (proc_scsi_write in drivers/scsi/scsi_proc.c).
func readOnlyPaths() []string {
	return []string{
		"/proc/acpi", "/proc/asound", "/proc/bus", "/proc/fs", "/proc/irq", "/proc/scsi", "/proc/sys", "/proc/sysrq-trigger",
	}
}

// writeJSON replaces a file in one step, so that a killed agent leaves the old one or the new one.
func writeJSON(path string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return durable.Replace(path, data, 0o600)
}
