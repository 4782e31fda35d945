package pod

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/internal/runc"
)

// Freezer returns the freezer of a container's cgroup.
func (r *Runtime) Freezer(uid, container string) Freezer {
	return newFreezer(r.cgroups.container(uid, container))
}

// Freeze freezes every container of the pod that has a process. See Freezer.Freeze.
//
// It freezes each container's cgroup, not their common parent. CRIU briefly thaws the container that it dumps, which
// would have no effect under a frozen parent.
func (r *Runtime) Freeze(ctx context.Context, uid string) error {
	return r.eachLive(uid, func(f Freezer) error { return f.Freeze(ctx) })
}

// BeginFreeze requests a freeze, so that the pod runs no more of its own code. Unlike Freeze it does not wait: the
// processes need CPU time to reach the frozen state.
func (r *Runtime) BeginFreeze(uid string) error {
	return r.eachLive(uid, func(f Freezer) error { return f.cgroup.BeginFreeze() })
}

// Thaw resumes the pod. See Freezer.Thaw.
func (r *Runtime) Thaw(_ context.Context, uid string) error {
	return r.eachLive(uid, Freezer.Thaw)
}

func (r *Runtime) eachLive(uid string, do func(Freezer) error) error {
	status, err := r.Status(uid)
	if err != nil {
		return err
	}
	var errs []error
	for _, c := range status.Live() {
		if err := do(r.Freezer(uid, c.Name)); err != nil {
			errs = append(errs, fmt.Errorf("container %s: %w", c.Name, err))
		}
	}
	return errors.Join(errs...)
}

// Stop stops the pod as Kubernetes does: it runs preStop hooks, sends stop signals (to sidecars last), waits for the grace
// period, then calls Kill. A frozen pod can't handle the signal and is killed at once. A negative grace means the
// manifest's grace period.
func (r *Runtime) Stop(ctx context.Context, uid string, grace time.Duration) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	status, err := r.Status(uid)
	if err != nil {
		return err
	}
	for _, c := range status.Containers {
		r.markStopped(uid, c.Name)
	}
	if status.Phase == Running {
		if err := r.terminate(ctx, s, status.Live(), grace); err != nil {
			return fmt.Errorf("stopping pod %s: %w", s.Name, err)
		}
	}
	return r.Kill(ctx, uid)
}

// StopContainer is Stop for one container, which it kills after grace. A negative grace means the manifest's
// grace period.
func (r *Runtime) StopContainer(ctx context.Context, uid, container string, grace time.Duration) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	status, err := r.containerStatus(s, container)
	if err != nil {
		return err
	}
	if status.Phase == Running && status.Pid != 0 {
		if err := r.terminate(ctx, s, []ContainerStatus{status}, grace); err != nil {
			return fmt.Errorf("stopping container %s: %w", container, err)
		}
	}
	return r.discard(ctx, uid, container)
}

// container returns the container with that name, or the zero Container.
func (s Spec) container(name string) Container {
	for _, c := range s.Containers {
		if c.Name == name {
			return c
		}
	}
	return Container{}
}

// containerDirs lists the containers that may have something on this node. It does not use the spec, because a
// half-created pod has none.
func (r *Runtime) containerDirs(uid string) ([]string, error) {
	entries, err := os.ReadDir(r.pod(uid).bundles)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Remove kills the pod and deletes its bundles, logs, exit codes, shared memory and namespaces. The caller removes its
// root file systems, disk volumes and network namespace. Remove is idempotent.
func (r *Runtime) Remove(ctx context.Context, uid string) error {
	if err := r.remove(ctx, uid); err != nil {
		return fmt.Errorf("removing pod %s: %w", uid, err)
	}
	return nil
}

// RemoveShared removes the namespaces and in-memory files that a pod's containers share. The pod must have no process.
// Restore creates them again.
func (r *Runtime) RemoveShared(uid string) error {
	p := r.pod(uid)
	r.inputs.forget(p.currentInputs())
	if err := removeNamespaces(p); err != nil {
		return err
	}
	mounts, err := filepath.Glob(p.memory("*"))
	if err != nil {
		return err
	}
	parts, err := filepath.Glob(p.subPath("*", "*"))
	if err != nil {
		return err
	}
	for _, at := range append(append(mounts, parts...), p.shm()) { // otherwise a removal would descend into them
		if err := runc.Unmount(at); err != nil {
			return err
		}
	}
	return nil
}

func (r *Runtime) remove(ctx context.Context, uid string) error {
	if err := r.Kill(ctx, uid); err != nil {
		return err
	}
	p := r.pod(uid)
	containers, err := r.containerDirs(uid)
	if err != nil {
		return err
	}
	if err := r.RemoveShared(uid); err != nil {
		return err
	}
	if err := r.cgroups.removePod(ctx, uid); err != nil {
		return err
	}
	paths := []string{p.run}
	for _, name := range containers {
		paths = append(paths, r.container(uid, name).exit)
	}
	for _, path := range append(paths, p.bundles) { // bundles go last: containerDirs reads them
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	r.specs.forget(p.spec())
	return nil
}

// RemoveAll removes every pod on this node, including half-created ones. It continues after a failure, and is
// idempotent.
func (r *Runtime) RemoveAll(ctx context.Context) error {
	entries, err := os.ReadDir(r.bundles())
	if err != nil {
		return fmt.Errorf("removing all pods: %w", err)
	}
	var errs []error
	for _, e := range entries {
		errs = append(errs, r.Remove(ctx, e.Name()))
	}
	return errors.Join(errs...)
}

// discard removes every process, mount, cgroup and runc state of a container.
func (r *Runtime) discard(ctx context.Context, uid, container string) error {
	p, id := r.container(uid, container), containerID(uid, container)
	conmon, _ := readPid(p.conmonPid())
	r.settleOOM(uid, container)
	if err := r.Freezer(uid, container).cgroup.KillAndWait(ctx); err != nil {
		return err
	}
	if isMonitor(conmon, id) { // conmon writes the exit code and exits after the container does
		limit, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := detached.Wait(limit, conmon)
		cancel()
		if err != nil && ctx.Err() == nil && isMonitor(conmon, id) {
			_ = unix.Kill(conmon, unix.SIGKILL)
			err = detached.Wait(ctx, conmon)
		}
		if err != nil {
			return fmt.Errorf("waiting for its monitor to exit: %w", err)
		}
	}
	if _, err := os.Stat(p.runcState()); err == nil {
		if _, err := os.Stat(p.exit); errors.Is(err, os.ErrNotExist) { // the monitor died first, so nobody else will write the exit code
			if err := os.WriteFile(p.exit, []byte(fmt.Sprint(128+int(unix.SIGKILL))), 0o600); err != nil {
				return err
			}
		}
	}
	// A failed restore leaves the root file system mounted in runc's directory, and runc would delete files through
	// that mount.
	if err := runc.Unmount(p.criuRoot()); err != nil {
		return err
	}
	if _, err := os.Stat(p.runc); err == nil {
		if err := r.run(ctx, "delete", "--force", id); err != nil && !errors.Is(err, exec.ErrNotFound) {
			if _, err := os.Stat(p.runcState()); err == nil {
				return err
			}
		}
		if err := os.RemoveAll(p.runc); err != nil { // a restore that failed early leaves a directory without a state file
			return err
		}
	}
	r.states.forget(p.runcState())
	if err := cgroup.At(r.cgroups.container(uid, container)).Remove(); err != nil {
		return err
	}
	for _, path := range []string{p.pid(), p.conmonPid(), p.runcLog()} {
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// isMonitor reports whether a process is the container's monitor, and not another process that has reused its PID.
func isMonitor(pid int, id string) bool {
	if !alive(pid) {
		return false
	}
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return err == nil && strings.Contains(string(line), "\x00--cid\x00"+id+"\x00")
}
