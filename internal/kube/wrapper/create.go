package wrapper

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
)

// The annotations that containerd puts on a container (internal/cri/annotations in containerd).
const (
	criPrefix        = "io.kubernetes.cri."
	criType          = criPrefix + "container-type"
	criName          = criPrefix + "container-name"
	criSandbox       = criPrefix + "sandbox-id"
	criPodUID        = criPrefix + "sandbox-uid"
	criPodName       = criPrefix + "sandbox-name"
	criPodNamespace  = criPrefix + "sandbox-namespace"
	criPodLogDirName = criPrefix + "sandbox-log-directory"
)

// create creates a container or a sandbox, unless its pod is moving.
func (w Wrapper) create(c call) error {
	bundle, err := filepath.Abs(c.values["bundle"])
	if err != nil {
		return err
	}
	config := filepath.Join(bundle, "config.json")
	spec, err := shim.ReadJSON[specs.Spec](config)
	if err != nil {
		return err
	}
	if shim.CheckNames(spec.Annotations[criPodUID]) != nil || spec.Linux == nil || spec.Root == nil || spec.Process == nil {
		if spec.Annotations[annotation.Move] != "" {
			return errors.New("containerd doesn't say to which pod the container belongs: use containerd 1.7 or later")
		}
		return w.become(c.all)
	}
	container := describe(c, bundle, &spec)
	moving, err := w.copyOf(container, spec.Annotations)
	if err != nil {
		return err
	}
	switch moving.Phase {
	case shim.Left:
		return errors.New("the pod has left this node, or its migration to this node has failed, so it doesn't start here: delete this Pod object")
	case shim.Protected:
		return fmt.Errorf("pod %s/%s is being migrated, so no container starts in it until the migration has ended", moving.Namespace, moving.Name)
	case shim.Arriving:
		return w.arrive(c, moving, container, &spec)
	}
	if moving.Move != "" {
		if err := w.rejoin(moving, &container, &spec); err != nil {
			return err
		}
	}
	if err := w.adapt(&container, &spec); err != nil {
		container.Unmovable = "preparing it has failed: " + err.Error()
	}
	if err := shim.ReplaceJSON(config, spec); err != nil {
		if moving.Move != "" { // it would start without its volumes
			return err
		}
		container.Unmovable = "preparing it has failed: " + err.Error()
	}
	if err := w.Store.SaveContainer(container); err != nil {
		c.log("warning", fmt.Errorf("the pod can't be migrated, because its container was not recorded: %w", err))
	}
	return w.become(c.all)
}

// copyOf returns the copy to which a new container belongs, or the zero Copy. The annotation counts only for a pod's first
// sandbox: anybody who may edit the Pod object can change it later.
func (w Wrapper) copyOf(container shim.Container, annotations map[string]string) (shim.Copy, error) {
	moving, err := w.Store.CopyOf(container.Pod)
	if err != nil || moving.Key != "" || container.Name != shim.Sandbox {
		return moving, err
	}
	id := annotations[annotation.Move]
	moving, expected := w.Store.Expected(annotations[criPodNamespace], annotations[criPodName], container.Pod)
	switch {
	case expected && moving.Move == id:
		return moving, w.Store.Bind(moving, container.Pod)
	case expected:
		return moving, fmt.Errorf("migration %s is bringing a pod of this name here, and this one lacks its annotation %s: "+
			"check that containerd's runtime %s has pod_annotations = [\"drover.dev/*\"]", moving.Move, annotation.Move, annotation.RuntimeClass)
	case id != "":
		return moving, fmt.Errorf("the pod was created for migration %.80q, which is not in progress on this node: "+
			"delete it, or create it without the annotation %s to start it from its image", id, annotation.Move)
	}
	return moving, nil
}

// arrive creates the sandbox or a placeholder of a pod that will be restored. Each is created only once: a second one would count
// as a restart, and the agent may be restoring into the first.
func (w Wrapper) arrive(c call, moving shim.Copy, container shim.Container, spec *specs.Spec) error {
	earlier, err := w.Store.Containers(container.Pod)
	if err != nil {
		return err
	}
	delete(earlier, shim.Sandbox)
	_, again := earlier[container.Name]
	_, member := moving.Member(container.Name)
	if sandbox := container.Name == shim.Sandbox; again || sandbox && len(earlier) > 0 || !sandbox && !member {
		return fmt.Errorf("pod %s/%s is being migrated to this node, so no container starts in it until the migration has ended", moving.Namespace, moving.Name)
	}
	if container.Unmovable != "" {
		return fmt.Errorf("the pod can't be restored on this node: %s", container.Unmovable)
	}
	container.Placeholder = true
	if container.Name != shim.Sandbox {
		container.Binds = w.Store.Redirect(moving, container)
		container.Root, container.Upper, _ = w.Store.Overlay(moving, container.Name)
		return w.createPlaceholder(c, container, spec.Process.User)
	}
	if err := w.adapt(&container, spec); err != nil {
		return err
	}
	if err := errors.Join(shim.ReplaceJSON(filepath.Join(container.Bundle, "config.json"), spec), w.Store.SaveContainer(container)); err != nil {
		return err
	}
	return w.become(c.all)
}

// rejoin lets a new container of a pod that has moved here find the pod's volumes and processes.
func (w Wrapper) rejoin(moving shim.Copy, container *shim.Container, spec *specs.Spec) error {
	for _, v := range moving.Volumes {
		if v.Received {
			if err := inodes.Mount(v.Dir); err != nil { // after a reboot
				return err
			}
		}
	}
	if err := w.Store.BindSubPaths(moving, *container, runc.SubPath.Bind); err != nil {
		return err
	}
	container.Binds = w.Store.Redirect(moving, *container)
	for i, m := range spec.Mounts {
		if source, ok := container.Binds[path.Join("/", m.Destination)]; ok && isBind(m) {
			spec.Mounts[i].Source = source
		}
	}
	others, err := w.Store.Containers(container.Pod)
	if err != nil {
		return err
	}
	// An ephemeral container joins the PID namespace of its target. containerd names the monitor's, which is the host's.
	for _, other := range others {
		for i, ns := range spec.Linux.Namespaces {
			kind, ok := strings.CutPrefix(ns.Path, fmt.Sprintf("/proc/%d/", other.Monitor))
			if !ok || other.Sandbox != container.Sandbox {
				continue
			}
			restored, alive := other.State()
			if !alive {
				return fmt.Errorf("container %s has no process", other.Name)
			}
			spec.Linux.Namespaces[i].Path = fmt.Sprintf("/proc/%d/%s", restored.Pid, kind)
		}
	}
	return nil
}
