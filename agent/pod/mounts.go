package pod

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	securejoin "github.com/cyphar/filepath-securejoin"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/internal/runc"
)

// binds returns a container's bind mounts: its volumes, and the pod's /dev/shm unless a volume replaces it. A dump
// leaves them out and a restore binds them again. CRIU dumps every mount that is not listed here.
func (r *Runtime) binds(s Spec, c Container) ([]specs.Mount, error) {
	containerSpec, err := s.containerSpec(c)
	if err != nil {
		return nil, err
	}
	p := r.pod(s.UID)
	shm := specs.Mount{Destination: shmMount, Type: "bind", Source: p.shm(), Options: []string{"bind", "nosuid", "noexec", "nodev", "rprivate"}}
	var mounts []specs.Mount
	for i, m := range containerSpec.VolumeMounts {
		v, ok := s.Manifest.volume(m.Name)
		if !ok {
			return nil, fmt.Errorf("the pod has no volume %s", m.Name)
		}
		// Resolve the path as runc does, so that it matches the mount that CRIU sees.
		destination, err := securejoin.SecureJoin(c.Root, m.MountPath)
		if err != nil {
			return nil, fmt.Errorf("mounting volume %s: %w", v.Name, err)
		}
		bind := specs.Mount{Destination: strings.TrimPrefix(destination, path.Clean(c.Root)), Type: "bind", Source: r.volumeDir(s, v)}
		bind.Options = []string{"bind", "rprivate"}
		if v.Kind == HostVolume {
			bind.Options[0] = "rbind" // such a pod never moves, so its submounts need not be known
		}
		if hasSubPath(m) {
			bind.Source = p.subPath(c.Name, strconv.Itoa(i))
		}
		if m.ReadOnly || v.ReadOnly {
			bind.Options = append(bind.Options, "ro")
		}
		if bind.Destination == shmMount {
			shm = bind
			continue
		}
		mounts = append(mounts, bind)
	}
	mounts = append(mounts, shm)
	// A nested mount must come after its parent.
	slices.SortStableFunc(mounts, func(a, b specs.Mount) int {
		return cmp.Compare(strings.Count(a.Destination, "/"), strings.Count(b.Destination, "/"))
	})
	return mounts, nil
}

// containerSpec returns a container's entry in the manifest.
func (s Spec) containerSpec(c Container) (*corev1.Container, error) {
	if containerSpec := s.Manifest.container(c.Name); containerSpec != nil {
		return containerSpec, nil
	}
	return nil, fmt.Errorf("the manifest has no container %q", c.Name)
}

// prepareStart runs before each start of a container. It writes the files in /etc and prepares the sources of its
// mounts.
func (r *Runtime) prepareStart(s Spec, c Container) error {
	containerSpec, err := s.containerSpec(c)
	if err != nil {
		return err
	}
	s.clusterDNS = r.clusterDNS != nil && r.clusterDNS(s.UID)
	if err := s.writeEtcFiles(c.Root); err != nil {
		return err
	}
	for _, m := range containerSpec.VolumeMounts {
		if v, ok := s.Manifest.volume(m.Name); ok && v.Kind == HostVolume {
			if err := prepareHostPath(v); err != nil {
				return fmt.Errorf("volume %s: %w", v.Name, err)
			}
		}
	}
	if err := r.eachSubPath(s, c, runc.SubPath.Bind); err != nil {
		return err
	}
	return r.makeNestedMountPoints(s, c)
}

// eachSubPath visits a container's subPath mounts. They are staged in a directory that the agent owns. Passing runc a path would be
// unsafe: between the check and the mount, another container could swap in a symbolic link and expose the host's files.
func (r *Runtime) eachSubPath(s Spec, c Container, visit func(runc.SubPath) error) error {
	containerSpec, err := s.containerSpec(c)
	if err != nil || !slices.ContainsFunc(containerSpec.VolumeMounts, hasSubPath) {
		return err
	}
	if s, err = r.asStarted(s, c.Name); err != nil {
		return err
	}
	for i, m := range containerSpec.VolumeMounts {
		if !hasSubPath(m) {
			continue
		}
		v, _ := s.Manifest.volume(m.Name)
		dir := r.volumeDir(s, v)
		name, err := s.subPath(containerSpec, m)
		if err != nil {
			return err
		}
		if s.Manifest.isProjected(m.Name) {
			dir, name = r.pod(s.UID).inputs(), pinnedName(c.Name, i)
		}
		at := r.pod(s.UID).subPath(c.Name, strconv.Itoa(i))
		if err := visit(runc.SubPath{Container: c.Name, Index: i, Point: m.MountPath, Dir: dir, Name: name, At: at}); err != nil {
			return fmt.Errorf("path %s of volume %s: %w", m.SubPath+m.SubPathExpr, v.Name, err)
		}
	}
	return nil
}

// prepareHostPath checks that a hostPath has the type that the manifest requires. A missing path without a type is
// created as a directory, as containerd does.
func prepareHostPath(v Volume) error {
	info, err := os.Stat(v.Path)
	missing := errors.Is(err, os.ErrNotExist)
	if err != nil && !missing {
		return err
	}
	kind := corev1.HostPathType(v.Type)
	switch {
	case missing && (kind == corev1.HostPathUnset || kind == corev1.HostPathDirectoryOrCreate):
		return os.MkdirAll(v.Path, 0o755)
	case missing && kind == corev1.HostPathFileOrCreate:
		return os.WriteFile(v.Path, nil, 0o644)
	case missing:
		return fmt.Errorf("%s does not exist on this node", v.Path)
	}
	is := true
	switch kind {
	case corev1.HostPathDirectoryOrCreate, corev1.HostPathDirectory:
		is = info.IsDir()
	case corev1.HostPathFileOrCreate, corev1.HostPathFile:
		is = info.Mode().IsRegular()
	case corev1.HostPathSocket:
		is = info.Mode()&fs.ModeSocket != 0
	}
	if !is {
		return fmt.Errorf("%s on this node is not a %s", v.Path, strings.TrimSuffix(v.Type, "OrCreate"))
	}
	return nil
}
