package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
	"github.com/drover-mesh/drover/state"
)

// Files in [shim.Container.RunFile].
const (
	criuConfigFile = "criu.conf"
	restoredFile   = "restored" // of the sandbox: CRIU has restored all containers
)

// restore implements [driver.EarlyRestore].
//
// The bundles have no mounts, and CRIU gets their sources through its own configuration. So runc doesn't look at the pod's files,
// and can start before they have arrived.
type restore struct {
	driver     *Driver
	pod        local
	containers []shim.Container
	bundles    []driver.Bundle
	early      bool
}

// Stage implements [driver.Restorer]. The network namespace is that of the sandbox.
func (d *Driver) Stage(ctx context.Context, p state.Pod, _ string, h driver.History) (driver.Restore, error) {
	l, err := d.present(p.UID)
	if err != nil {
		return nil, err
	}
	if missing, err := l.missing(); err != nil || missing != "" {
		return nil, cmp.Or(err, fmt.Errorf("the kubelet has not started %s of pod %s/%s", missing, l.Namespace, l.Name))
	}
	var names []string
	for _, c := range h.Containers {
		if c.Live {
			names = append(names, c.Name)
		}
	}
	r, err := d.stage(p, l, names)
	if err != nil {
		return nil, err
	}
	return r, r.Complete(ctx, h)
}

// StageEarly implements [driver.Restorer]. It needs the placeholders.
func (d *Driver) StageEarly(_ context.Context, p state.Pod, _ string) (driver.EarlyRestore, error) {
	l, err := d.present(p.UID)
	if err != nil {
		return nil, err
	}
	if missing, err := l.missing(); err != nil || missing != "" {
		return nil, err
	}
	var names []string
	for _, m := range l.Members {
		if !m.Once {
			names = append(names, m.Name)
		}
	}
	r, err := d.stage(p, l, names)
	if err != nil {
		return nil, err
	}
	r.early = true
	d.showLogs(l) // so that little is left for the freeze
	return r, nil
}

func (d *Driver) stage(p state.Pod, l local, names []string) (*restore, error) {
	if l.Phase != shim.Arriving || l.Ran {
		return nil, fmt.Errorf("pod %s/%s is already running on this node", l.Namespace, l.Name)
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("none of the containers of pod %s/%s was running", l.Namespace, l.Name)
	}
	err := errors.Join(
		d.change(p.UID, func(l *local) error { l.MeshName, l.Epoch = p.Name, p.Epoch; return nil }),
		// The restore runs in the pod's cgroup, and needs CPU time and memory of its own.
		d.changeLimits(p.UID, true, func(pod cgroup.Group, _ savedLimits) error { return errors.Join(pod.LiftCPU(), pod.LiftMemory()) }),
		os.RemoveAll(l.sandbox.RunFile(restoredFile)),
	)
	if err != nil {
		return nil, err
	}
	r := &restore{driver: d, pod: l}
	for _, name := range names {
		c := l.containers[name]
		if member, _ := l.Member(name); c.Monitor == 0 || member.Once {
			return nil, fmt.Errorf("pod %s/%s has no placeholder for container %.80q", l.Namespace, l.Name, name)
		}
		bundle, err := d.bundle(l, c)
		if err != nil {
			return nil, fmt.Errorf("container %s: %w", name, err)
		}
		r.containers, r.bundles = append(r.containers, c), append(r.bundles, bundle)
	}
	return r, nil
}

// bundle writes the configuration for the restore of a container, from the one that containerd has made for its placeholder.
func (d *Driver) bundle(l local, c shim.Container) (driver.Bundle, error) {
	spec, err := shim.ReadJSON[specs.Spec](filepath.Join(c.Bundle, "config.json"))
	if err != nil {
		return driver.Bundle{}, err
	}
	view, err := d.store.CgroupView(c)
	if err != nil {
		return driver.Bundle{}, err
	}
	b := driver.Bundle{
		Name: c.Name, Command: []string{c.Wrapper, shim.RestoreCommand, c.ID}, Env: detached.Environ(), MonitorPid: c.RunFile(shim.AttemptFile),
		CRIUConfig: c.RunFile(criuConfigFile), Gate: filepath.Join(filepath.Dir(c.Root), "gate.sh"), Cgroup: freezerOf(c).Path(),
		Config: c.RunFile("config.json"), RuntimeLog: c.RunFile(shim.RuncLogFile), ReadOnly: spec.Linux.ReadonlyPaths, Mounts: view.Sources(),
		KeepCgroup: true, // containerd opens it only once, for statistics and OOM events
	}
	for destination, source := range c.Binds {
		b.Mounts[mountName(destination)] = source
	}
	spec.Root.Path, spec.Mounts, spec.Hooks = c.Root, nil, nil
	spec.Annotations = map[string]string{"org.criu.config": b.CRIUConfig}
	spec.Linux.MaskedPaths = append(spec.Linux.MaskedPaths, runc.ClockSource) // with a masked path, runc gives CRIU /dev/null
	if !slices.ContainsFunc(spec.Linux.Namespaces, func(ns specs.LinuxNamespace) bool { return ns.Type == specs.CgroupNamespace }) {
		spec.Linux.Namespaces = append(spec.Linux.Namespaces, specs.LinuxNamespace{Type: specs.CgroupNamespace})
	}
	if r := spec.Linux.Resources; r != nil {
		if err := shim.ReplaceJSON(c.RunFile(shim.LimitsFile), r); err != nil {
			return b, err
		}
		if r.Memory = nil; r.CPU != nil {
			r.CPU = &specs.LinuxCPU{Cpus: r.CPU.Cpus, Mems: r.CPU.Mems}
		}
	}
	// An earlier attempt may have mounted the overlay, under which no file may change.
	return b, errors.Join(runc.Unmount(c.Root), os.MkdirAll(c.Root, 0o700), shim.ReplaceJSON(b.Config, spec))
}

func (r *restore) Bundles() []driver.Bundle { return r.bundles }

func (r *restore) Tmpfs() map[string]string { return r.pod.tmpfs() }

// Launch takes the empty root away that runc has bound for CRIU. Bind puts the real one in its place.
func (r *restore) Launch(b driver.Bundle, start func() error) error {
	if err := start(); err != nil {
		return err
	}
	c := r.pod.containers[b.Name]
	return runc.Unmount(runc.CRIURoot(c.RuncRoot, c.ID))
}

func (r *restore) Complete(context.Context, driver.History) error {
	r.driver.showLogs(r.pod)
	for _, c := range r.containers {
		if err := r.driver.mountRoot(r.pod, c); err != nil {
			return fmt.Errorf("container %s: mounting its root file system: %w", c.Name, err)
		}
	}
	return nil
}

func (r *restore) Bind(bind func(runc.SubPath) error) error {
	for _, c := range r.containers {
		err := r.driver.store.BindSubPaths(r.pod.Copy, c, bind)
		if err == nil && r.early {
			err = unix.Mount(c.Root, runc.CRIURoot(c.RuncRoot, c.ID), "", unix.MS_BIND|unix.MS_REC, "")
		}
		if err != nil {
			return fmt.Errorf("container %s: binding its files: %w", c.Name, err)
		}
	}
	return nil
}

// Finish implements [driver.Restorer]. It masks the directories that runc masks at a start.
func (d *Driver) Finish(uid string) error {
	l, err := d.present(uid)
	if err != nil {
		return err
	}
	live, err := l.live()
	if err != nil {
		return err
	}
	for _, c := range live {
		s, alive := c.State()
		if !alive {
			return fmt.Errorf("container %s has exited during its restore", c.Name)
		}
		if err := runc.InMountNamespace(s.Pid, func() error { return runc.Mask(c.Masked) }); err != nil {
			return fmt.Errorf("container %s: %w", c.Name, err)
		}
	}
	return os.WriteFile(l.sandbox.RunFile(restoredFile), nil, 0o600)
}

// SetEpoch implements [driver.Restorer].
func (d *Driver) SetEpoch(uid string, epoch uint64) error {
	return d.change(uid, func(l *local) error { l.Epoch = epoch; return nil })
}

// Reset implements [driver.Restorer]. The sandbox stays, so its System V objects are removed one by one. Unpacking empties a tmpfs.
func (d *Driver) Reset(_ context.Context, p state.Pod) error {
	l, err := d.present(p.UID)
	if err != nil || l.Phase != shim.Arriving || l.Ran || l.sandboxPid() == 0 {
		return ignoreNotFound(err)
	}
	dirs, err := d.MakeDirs(p)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		through := dir.Path
		if c, ok := l.containers[strings.TrimPrefix(dir.Name, driver.RootPrefix)]; ok { // overlayfs forbids changes under it
			through, err = c.Root, d.mountRoot(l, c)
		}
		if err == nil {
			err = disk.RemoveGhostFiles(dir.Path, through)
		}
		if err != nil {
			return err
		}
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits and is not reused
		err := runc.Enter(l.ipc(), unix.CLONE_NEWIPC)
		if err == nil {
			err = runc.RemoveSysV()
		}
		done <- err
	}()
	return <-done
}
