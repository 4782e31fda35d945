package pod

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/runc"
)

// sharedNamespaces returns the namespaces that a pod's containers share, other than the network. No container owns
// them, so each container can exit and restart.
func sharedNamespaces() map[specs.LinuxNamespaceType]string {
	return map[specs.LinuxNamespaceType]string{specs.IPCNamespace: "ipc", specs.UTSNamespace: "uts"}
}

// IPC returns the path of a pod's IPC namespace. It exists once the pod is prepared, that is, once [Runtime.Memory]
// returns entries.
func (r *Runtime) IPC(uid string) string { return r.pod(uid).namespace("ipc") }

// makeNamespaces creates the pod's shared namespaces if they are missing, and binds them to files. A restore fills them
// from the pod's images.
func makeNamespaces(p podPaths, hostname string) error {
	missing := false
	for _, kind := range sharedNamespaces() {
		mounted, err := runc.IsMount(p.namespace(kind))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		missing = missing || !mounted
	}
	if !missing {
		return nil
	}
	if err := removeNamespaces(p); err != nil {
		return err
	}
	if err := os.MkdirAll(p.namespaces(), 0o700); err != nil {
		return err
	}
	for _, kind := range sharedNamespaces() {
		f, err := os.OpenFile(p.namespace(kind), os.O_CREATE|os.O_RDONLY, 0o400)
		if err != nil {
			return err
		}
		f.Close()
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread exits, and the bind mounts keep the namespaces alive
		done <- bindNamespaces(p, hostname)
	}()
	return <-done
}

// bindNamespaces moves the calling thread into new namespaces and binds them to their files.
func bindNamespaces(p podPaths, hostname string) error {
	if err := unix.Unshare(unix.CLONE_NEWIPC | unix.CLONE_NEWUTS); err != nil {
		return fmt.Errorf("creating namespaces: %w", err)
	}
	if err := unix.Sethostname([]byte(hostname)); err != nil {
		return fmt.Errorf("setting the pod's host name to %s: %w", hostname, err)
	}
	for _, kind := range sharedNamespaces() {
		if err := unix.Mount("/proc/thread-self/ns/"+kind, p.namespace(kind), "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("binding the %s namespace: %w", kind, err)
		}
	}
	return nil
}

func removeNamespaces(p podPaths) error {
	for _, kind := range sharedNamespaces() {
		if err := runc.Unmount(p.namespace(kind)); err != nil {
			return err
		}
	}
	return os.RemoveAll(p.namespaces())
}
