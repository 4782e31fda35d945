package pod

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
)

// A pod that needs inputs has two tmpfs mounts that its containers don't see. One holds its current inputs and, for each container,
// the inputs and subPath files that it started with. It moves like a memory volume, so neither a restore nor a restart needs a
// server. The other holds the containers' OCI configurations, which contain their variables.
const inputsMount = "/inputs"

func (p podPaths) inputs() string        { return p.memory("_inputs") }
func (p podPaths) configs() string       { return p.memory("_configs") }
func (p podPaths) currentInputs() string { return p.inputsOf("_current") }

func (p podPaths) inputsOf(container string) string {
	return filepath.Join(p.inputs(), container+".json")
}

// pinnedName names the copy that a subPath mount of a projected volume shows. Updates don't touch it.
func pinnedName(container string, mount int) string { return container + "." + strconv.Itoa(mount) }

// needsInputs reports whether the pod depends on a ConfigMap, a Secret, or anything else that may change while it runs.
func (m *Manifest) needsInputs() bool {
	spec := &m.pod.Spec
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		if slices.ContainsFunc(c.Env, namesNode) || slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.SubPathExpr != "" }) {
			return true
		}
	}
	return len(podconfig.Volumes(spec)) > 0 || len(podconfig.Uses(spec)) > 0
}

func (m *Manifest) isProjected(volume string) bool {
	return slices.ContainsFunc(podconfig.Volumes(&m.pod.Spec), func(v podconfig.Volume) bool { return v.Name == volume })
}

func (r *Runtime) mountInputs(s Spec) error {
	if !s.Manifest.needsInputs() {
		return nil
	}
	p := r.pod(s.UID)
	return errors.Join(mountTmpfs(p.inputs(), 0, 0), mountTmpfs(p.configs(), 0, unix.MS_NOEXEC))
}

// Inputs returns what [Runtime.SetInputs] last gave a pod, on any node. needed is false if the pod uses no ConfigMap, Secret or
// similar. Otherwise its containers can't start while the result is nil.
func (r *Runtime) Inputs(uid string) (in *podconfig.Inputs, needed bool) {
	s, err := r.spec(uid)
	if err != nil || !s.Manifest.needsInputs() {
		return nil, false
	}
	current, err := r.inputs.read(r.pod(uid).currentInputs())
	if err != nil {
		return nil, true
	}
	return &current, true
}

// SetInputs updates the projected volumes of a pod that is Ready. Variables and subPath mounts change when their container next
// starts. It refuses inputs with which a container could not start.
func (r *Runtime) SetInputs(uid string, in podconfig.Inputs) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	s.inputs = &in
	spec := &s.Manifest.pod.Spec
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		if err := s.checkEnvironment(&c); err != nil {
			return fmt.Errorf("container %s: %w", c.Name, err)
		}
	}
	trees, err := in.Trees(spec, s.downwardFile)
	if err != nil {
		return err
	}
	for name, tree := range trees {
		if err := tree.Publish(r.pod(uid).memory(name)); err != nil {
			return fmt.Errorf("volume %s: %w", name, err)
		}
	}
	return writeJSON(r.pod(uid).currentInputs(), in) // last, so that an interrupted update is repeated
}

// pinInputs gives a container that is about to start the pod's current inputs and Services.
func (r *Runtime) pinInputs(s Spec, c Container) error {
	in, needed := r.Inputs(s.UID)
	if !needed && s.linksServices() {
		return r.writeBundle(s, c, true)
	}
	if !needed {
		return nil
	}
	if in == nil {
		return errors.New("its ConfigMaps and Secrets have not arrived")
	}
	s.inputs = in
	p := r.pod(s.UID)
	if err := errors.Join(os.RemoveAll(p.inputsOf(c.Name)), os.Link(p.currentInputs(), p.inputsOf(c.Name))); err != nil {
		return err
	}
	containerSpec, err := s.containerSpec(c)
	if err != nil {
		return err
	}
	trees, err := in.Trees(&s.Manifest.pod.Spec, s.downwardFile)
	if err != nil {
		return err
	}
	for i, m := range containerSpec.VolumeMounts {
		if tree, ok := trees[m.Name]; ok && hasSubPath(m) {
			subPath, err := s.subPath(containerSpec, m)
			if err == nil {
				err = tree.Copy(subPath, p.inputs(), pinnedName(c.Name, i))
			}
			if err != nil {
				return fmt.Errorf("volume %s: %w", m.Name, err)
			}
		}
	}
	return r.writeBundle(s, c, true)
}

// asStarted returns s with the inputs that a container last started with, if it has any.
func (r *Runtime) asStarted(s Spec, container string) (Spec, error) {
	in, err := new(jsonCache[*podconfig.Inputs]).read(r.pod(s.UID).inputsOf(container))
	if errors.Is(err, os.ErrNotExist) {
		return s, nil
	}
	s.inputs = in
	return s, err
}

// writeConfig writes a container's OCI configuration. If that may hold Secret values, the bundle gets only a link to it.
func (r *Runtime) writeConfig(s Spec, container string, config *specs.Spec) error {
	inBundle := r.container(s.UID, container).config()
	if !s.Manifest.needsInputs() {
		return writeJSON(inBundle, config)
	}
	inMemory := filepath.Join(r.pod(s.UID).configs(), container+".json")
	if old, _ := os.Readlink(inBundle); old != inMemory {
		if err := errors.Join(os.RemoveAll(inBundle), os.Symlink(inMemory, inBundle)); err != nil {
			return err
		}
	}
	return writeJSON(inMemory, config)
}

func hasSubPath(m corev1.VolumeMount) bool { return m.SubPath != "" || m.SubPathExpr != "" }

// subPath returns a mount's subPath, or its expanded subPathExpr. The error leaves out the value, which may be a Secret's.
func (s Spec) subPath(c *corev1.Container, m corev1.VolumeMount) (string, error) {
	if m.SubPathExpr == "" {
		return m.SubPath, nil
	}
	s.services = nil // a restore must find the same path, and they may have changed by then
	_, values := s.environment(c, ImageConfig{})
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	expanded := s.expand(m.SubPathExpr, values)
	if strings.Contains(expanded, "$(") || leavesDir(expanded) {
		return "", fmt.Errorf("subPathExpr %q uses an empty or unknown variable, or leads out of the volume", m.SubPathExpr)
	}
	return expanded, nil
}

// makeNestedMountPoints creates the mount points that lie in a projected volume. runc can't, because the volume is read-only.
func (r *Runtime) makeNestedMountPoints(s Spec, c Container) error {
	binds, err := r.binds(s, c)
	if err != nil {
		return err
	}
	p, projected := r.pod(s.UID), map[string]bool{} // by the source of the bind mount
	for i, m := range s.Manifest.container(c.Name).VolumeMounts {
		if s.Manifest.isProjected(m.Name) {
			projected[p.memory(m.Name)], projected[p.subPath(c.Name, strconv.Itoa(i))] = true, true
		}
	}
	for _, outer := range binds {
		for _, inner := range binds {
			if name, nested := strings.CutPrefix(inner.Destination, outer.Destination+"/"); nested && projected[outer.Source] {
				if err := podconfig.MakeMountPoint(outer.Source, name, inner.Source); err != nil {
					return fmt.Errorf("creating the mount point %s: %w", inner.Destination, err)
				}
			}
		}
	}
	return nil
}
