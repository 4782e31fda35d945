package pod

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/runc"
)

// sysctls returns the sysctls that a pod may set: those that Kubernetes calls safe, and the namespaced System V IPC
// settings. Those that drover itself sets in a pod's network namespace are excluded.
func sysctls() []string {
	return []string{
		shmRmidForced, "kernel.shmmax", "kernel.shmall", "kernel.shmmni", "kernel.sem", "kernel.msgmax", "kernel.msgmnb", "kernel.msgmni",
		"net.ipv4.ip_local_port_range", "net.ipv4.ip_local_reserved_ports", "net.ipv4.ip_unprivileged_port_start", "net.ipv4.ping_group_range",
		"net.ipv4.tcp_fin_timeout", "net.ipv4.tcp_keepalive_intvl", "net.ipv4.tcp_keepalive_probes", "net.ipv4.tcp_keepalive_time",
		"net.ipv4.tcp_rmem", "net.ipv4.tcp_syncookies", "net.ipv4.tcp_wmem",
	}
}

// sysctls returns the manifest's sysctls, by their dotted names.
func (m *Manifest) sysctls() map[string]string {
	values := map[string]string{}
	if s := m.pod.Spec.SecurityContext; s != nil {
		for _, v := range s.Sysctls {
			values[strings.ReplaceAll(v.Name, "/", ".")] = v.Value
		}
	}
	return values
}

// shmRmidForced destroys a System V segment at its last detach. During a restore that would happen when the process
// that fills the segment detaches, before the pod has attached again.
const shmRmidForced = "kernel.shm_rmid_forced"

// applySysctls sets the default sysctls and the manifest's in the pod's namespaces, which each node creates anew.
// shmRmidForced is set only once the restore is over.
func (r *Runtime) applySysctls(s Spec, settled bool) error {
	values := s.Manifest.sysctls()
	if !settled {
		delete(values, shmRmidForced)
	}
	if len(values) == 0 && !exists(s.NetNS) { // Start reports that
		return nil
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits and is not reused
		done <- setSysctls(values, map[string]int{s.NetNS: unix.CLONE_NEWNET, r.IPC(s.UID): unix.CLONE_NEWIPC})
	}()
	return <-done
}

// setSysctls moves the calling thread into the namespaces, because /proc/sys shows those of the thread that opens it.
func setSysctls(values map[string]string, namespaces map[string]int) error {
	for path, kind := range namespaces {
		if err := runc.Enter(path, kind); err != nil {
			return err
		}
	}
	// As in containerd and Docker, every user may bind any port and ping. In a user namespace the kernel rejects groups
	// that are not mapped.
	if err := setSysctl("net.ipv4.ping_group_range", "0 2147483647"); err != nil && !errors.Is(err, unix.EINVAL) {
		return err
	}
	if err := setSysctl("net.ipv4.ip_unprivileged_port_start", "0"); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if err := setSysctl(name, values[name]); err != nil {
			return err
		}
	}
	return nil
}

func setSysctl(name, value string) error {
	if err := os.WriteFile(filepath.Join("/proc/sys", strings.ReplaceAll(name, ".", "/")), []byte(value), 0); err != nil {
		return fmt.Errorf("setting sysctl %s to %q: %w", name, value, err)
	}
	return nil
}
