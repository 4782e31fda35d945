package pod

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/runc"
)

// runc masks a directory with a tmpfs, which CRIU would archive with tar during the freeze. And which of these
// directories exist depends on the host. So drover masks them itself, before a container starts or resumes, and a dump
// leaves the masks out.

const (
	// emptyDirectory exists in every procfs, as a mount point that stays empty (proc_root_init in fs/proc/root.c).
	emptyDirectory = "/proc/fs/nfsd"
	// interrupts is masked in exactly those containers whose directories are. Older releases masked neither.
	interrupts = "/proc/interrupts"
)

// maskedFiles returns those of the kubelet's masked paths that are files, plus the name of the kernel's clock source.
func maskedFiles() []string {
	return []string{
		interrupts, "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug",
		runc.ClockSource,
	}
}

// maskedDirectories returns those of the kubelet's masked paths that are directories (pkg/securitycontext/util.go in
// kubernetes/kubernetes). This host may lack some.
func maskedDirectories() []string {
	perCPU, _ := filepath.Glob("/sys/devices/system/cpu/cpu[0-9]*/thermal_throttle") // fails only for a bad pattern
	return append(perCPU, "/proc/acpi", "/proc/asound", "/proc/scsi", "/sys/devices/virtual/powercap", "/sys/firmware")
}

// maskDirectories hides those directories in the container of a process that does not run yet. It leaves a container of
// an older release as it is. It is idempotent.
func maskDirectories(pid int) error {
	dirs := maskedDirectories()
	return runc.InMountNamespace(pid, func() error {
		if masked, err := runc.IsMount(interrupts); !masked && (err == nil || errors.Is(err, unix.ENOENT)) {
			return nil
		}
		for _, dir := range dirs {
			var fs unix.Statfs_t
			err := unix.Statfs(dir, &fs)
			if kernels := fs.Type == unix.PROC_SUPER_MAGIC || fs.Type == unix.SYSFS_MAGIC; err == nil && kernels && !isMasked("/", dir) {
				err = unix.Mount(emptyDirectory, dir, "", unix.MS_BIND, "")
			}
			if err != nil && !errors.Is(err, unix.ENOENT) {
				return fmt.Errorf("masking %s: %w", dir, err)
			}
		}
		return nil
	})
}

// existingMasks returns the masked directories in the container of a process.
func existingMasks(pid int) (masks []string) {
	for _, dir := range maskedDirectories() {
		if isMasked(fmt.Sprintf("/proc/%d/root", pid), dir) {
			masks = append(masks, dir)
		}
	}
	return masks
}

func isMasked(root, dir string) bool {
	empty, err := os.Stat(filepath.Join(root, emptyDirectory))
	if err != nil {
		return false
	}
	found, err := os.Stat(filepath.Join(root, dir))
	return err == nil && os.SameFile(empty, found)
}
