package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Where below its state directory a node keeps the files of pods that are no overlay.
const (
	emptyDirs    = "emptydirs" // UID/VOLUME/data: ends with its pod
	namedVolumes = "named"     // VOLUME/data: outlives its pods
	keptFiles    = "kept"      // UID: see kept
	replicaFiles = "replicas"  // UID: see replicas
)

// rootID names the root file system of a container in the store of layers.
func rootID(uid, container string) string { return uid + "." + container }

// tree is a directory that moves with its pod.
type tree struct {
	name string // the same at every site
	dir  string
}

// rootTrees begins the names of those that are the writable layers of containers.
const rootTrees = "root/"

func (t tree) isRoot() bool { return strings.HasPrefix(t.name, rootTrees) }

// trees are the pod's directories on this host: the writable layers of its containers, and its volumes on disk. They need
// not exist yet.
func (h *host) trees(p state.Pod) ([]tree, error) {
	var all []tree
	for _, c := range p.Containers {
		root, err := h.layers.Prepare(context.Background(), rootID(p.UID, c.Name), c.Layers)
		if err != nil {
			return nil, err
		}
		all = append(all, tree{rootTrees + c.Name, root.Upper})
	}
	dirs, err := h.volumeDirs(p)
	if err != nil {
		return nil, err
	}
	for name, dir := range dirs {
		all = append(all, tree{"volume/" + name, dir})
	}
	slices.SortFunc(all, func(a, b tree) int {
		if a.name < b.name {
			return -1
		}
		return 1
	})
	return all, nil
}

// places are where trees are, whether they are there or not, and the names of those that are named volumes, by the volumes' own.
func (h *host) places(p state.Pod) (all []tree, named map[string]string, err error) {
	named = map[string]string{}
	for _, c := range p.Containers {
		upper, err := h.layers.Upper(rootID(p.UID, c.Name))
		if err != nil {
			return nil, nil, err
		}
		all = append(all, tree{rootTrees + c.Name, upper})
	}
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return nil, nil, err
	}
	for _, v := range m.Volumes() {
		if dir, _ := h.volumeDir(p, v); dir != "" {
			all = append(all, tree{"volume/" + v.Name, dir})
		}
		if v.Kind == pod.NamedVolume {
			named[v.Claim] = "volume/" + v.Name
		}
	}
	return all, named, nil
}

// volumeDirs are the directories of the pod's volumes on disk, by their names in the pod; they are made where they are
// missing.
func (h *host) volumeDirs(p state.Pod) (map[string]string, error) {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return nil, err
	}
	dirs := map[string]string{}
	for _, v := range m.Volumes() {
		dir, mode := h.volumeDir(p, v)
		if dir == "" {
			continue
		}
		if err := makeDir(dir, mode); err != nil {
			return nil, err
		}
		dirs[v.Name] = dir
	}
	return dirs, nil
}

// volumeDir is where a volume is, and with which mode it is made; "" if it isn't on this host's disk, or not drover's.
func (h *host) volumeDir(p state.Pod, v pod.Volume) (string, os.FileMode) {
	switch v.Kind {
	case pod.DiskVolume:
		return filepath.Join(h.stateDir, emptyDirs, p.UID, v.Name, "data"), 0o777 // as the kubelet makes an emptyDir
	case pod.NamedVolume:
		return h.namedDir(v.Claim), 0o755
	case pod.MemoryVolume, pod.HostVolume:
	}
	return "", 0
}

// namedDir is where a named volume is.
func (h *host) namedDir(name string) string {
	return filepath.Join(h.stateDir, namedVolumes, name, "data")
}

// makeDir makes a directory with that mode, whatever the umask, unless there is one.
func makeDir(dir string, mode os.FileMode) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return err
	}
	draft := dir + durable.Draft // an agent that is killed must not leave it with another mode
	if err := errors.Join(os.MkdirAll(draft, mode), os.Chmod(draft, mode)); err != nil {
		return err
	}
	return os.Rename(draft, dir)
}

// spec mounts the pod's root file systems and says what the runtime needs to know of the pod.
func (h *host) spec(ctx context.Context, p state.Pod, netns string) (pod.Spec, error) {
	return h.specOn(ctx, p, netns, h.layers.Mount)
}

// specOn is spec with root file systems as root makes them.
func (h *host) specOn(
	ctx context.Context, p state.Pod, netns string, root func(context.Context, string, []state.Digest) (volumes.Root, error),
) (pod.Spec, error) {
	m, err := pod.ParseManifest(p.Manifest)
	if err != nil {
		return pod.Spec{}, err
	}
	s := pod.Spec{UID: p.UID, Name: p.Name, Epoch: p.Epoch, Manifest: m, NetNS: netns, Address: p.Addr, Address6: p.Addr6}
	if s.Volumes, err = h.volumeDirs(p); err != nil {
		return s, err
	}
	for _, c := range p.Containers {
		root, err := root(ctx, rootID(p.UID, c.Name), c.Layers)
		if err != nil {
			return s, err
		}
		image, err := pod.ParseImageConfig(c.Config)
		if err != nil {
			return s, err
		}
		s.Containers = append(s.Containers, pod.Container{Name: c.Name, Init: c.Init, Root: root.Path, Image: image})
	}
	return s, nil
}

// removePod removes a pod and everything of it, without a packet of its connections leaving. If it has left, its named volumes are
// removed too, and its files are kept for its return. Idempotent.
func (h *host) removePod(ctx context.Context, p state.Pod, left bool) error {
	return h.fenced.without(ctx, p.UID, func() error { return h.removeAll(ctx, p, left) })
}

func (h *host) removeAll(ctx context.Context, p state.Pod, left bool) error {
	// Its network goes first, or the kernel would end its connections as its processes die.
	if err := h.router.RemovePod(ctx, p.UID); err != nil {
		return err
	}
	if err := h.runtime.Remove(ctx, p.UID); err != nil && !errors.Is(err, pod.ErrNotFound) {
		return err
	}
	if err := h.pagers.end(ctx, p.UID); err != nil {
		return err
	}
	for _, c := range p.Containers {
		if err := h.layers.Unmount(rootID(p.UID, c.Name)); err != nil {
			return err
		}
	}
	if left {
		if err := h.replicas.takeBack(p); err != nil {
			return err
		}
		h.kept.keep(h, p)
	} else if err := h.kept.drop(p.UID); err != nil {
		return err
	}
	for _, c := range p.Containers {
		if err := h.layers.RemoveRoot(rootID(p.UID, c.Name)); err != nil {
			return err
		}
	}
	if left {
		for _, name := range p.Needs.Volumes {
			if err := removeTree(filepath.Join(h.stateDir, namedVolumes, name)); err != nil {
				return err
			}
		}
	}
	if err := errors.Join(h.unbereave(p.UID), h.forgetCheckpointing(p.UID)); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(h.stateDir, emptyDirs, p.UID))
}
