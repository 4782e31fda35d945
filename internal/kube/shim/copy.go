package shim

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/drover-mesh/drover/internal/runc"
)

// Phase says what the wrapper allows for a copy.
type Phase string

// The phases of a copy. A pod without a copy has the zero Phase, and is treated as Running.
const (
	Arriving  Phase = "arriving"  // protected; each container is created once, as a placeholder
	Running   Phase = "running"   // like any other pod
	Protected Phase = "protected" // the kubelet can't stop it, start a container in it, or run a command in it
	Left      Phase = "left"      // it may be stopped, and never starts again
)

// Copy is the agent's record of a Pod object on this node that is moving, or has moved.
type Copy struct {
	Key   string `json:"key"`
	Phase Phase  `json:"phase"`
	// UID, MeshName and Epoch are the pod's in the mesh. UID is empty when the mesh has forgotten the pod.
	UID      string `json:"uid,omitempty"`
	MeshName string `json:"meshName,omitempty"`
	Epoch    uint64 `json:"epoch,omitempty"`
	// Namespace and Name are those of the Pod object.
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Sandbox is the ID of the sandbox to which UID refers. It is empty while the pod arrives.
	Sandbox string `json:"sandbox,omitempty"`

	// Move is the move that has created the Pod object, and Addr is the address that the pod has brought.
	Move string     `json:"move,omitempty"`
	Addr netip.Addr `json:"addr,omitzero"`
	// Ran means that the pod has run here since that move, so its copied claims must never be deleted.
	Ran bool `json:"ran,omitempty"`

	Members []Member `json:"members"`
	Volumes []Volume `json:"volumes,omitempty"`
}

// Member is a container in the pod's spec.
type Member struct {
	Name string `json:"name"`
	// Once means that it is an init container that runs to completion.
	Once bool `json:"once,omitempty"`
	// Commands are those of its probes and hooks.
	Commands [][]string `json:"commands,omitempty"`
	Mounts   []Mount    `json:"mounts,omitempty"`
}

// Mount is a volumeMount of a container.
type Mount struct {
	Volume      string `json:"volume"`
	Destination string `json:"destination"`
	SubPath     string `json:"subPath,omitempty"`
}

// Kind says how a volume moves.
type Kind string

// The kinds of volumes. The target's kubelet provides those of the zero Kind again.
const (
	Disk      Kind = "disk"      // an emptyDir on disk
	Memory    Kind = "memory"    // an emptyDir in memory
	Claim     Kind = "claim"     // a claim that is copied
	Projected Kind = "projected" // a ConfigMap, a Secret, the downward API, or several of those
)

// Volume is a volume in the pod's spec.
type Volume struct {
	Name   string `json:"name"`
	Kind   Kind   `json:"kind,omitempty"`
	Plugin string `json:"plugin,omitempty"` // the kubelet's, such as empty-dir
	// Dir holds its files, unless the kubelet's directory for the plugin does.
	Dir string `json:"dir,omitempty"`
	// Received means that the agent has created Dir. Containers mount that in place of what the kubelet provides.
	Received bool `json:"received,omitempty"`
}

// Path returns the directory that holds the volume's files, given the kubelet's directory for the pod.
func (v Volume) Path(kubeletDir string) string {
	return cmp.Or(v.Dir, v.KubeletPath(kubeletDir))
}

// KubeletPath returns the kubelet's directory for a volume that is not a claim.
func (v Volume) KubeletPath(kubeletDir string) string {
	return filepath.Join(kubeletDir, "volumes", "kubernetes.io~"+v.Plugin, v.Name)
}

// MoveKey returns the key of the copy that a move creates.
func MoveKey(id string) string { return "move." + id }

// Member returns a container of the pod's spec. Ephemeral containers are not among them.
func (c Copy) Member(name string) (Member, bool) {
	if i := slices.IndexFunc(c.Members, func(m Member) bool { return m.Name == name }); i >= 0 {
		return c.Members[i], true
	}
	return Member{}, false
}

// Volume returns a volume of the pod's spec, or the zero Volume.
func (c Copy) Volume(name string) Volume {
	if i := slices.IndexFunc(c.Volumes, func(v Volume) bool { return v.Name == name }); i >= 0 {
		return c.Volumes[i]
	}
	return Volume{}
}

// Guarded reports whether the kubelet must not stop the pod.
func (c Copy) Guarded() bool { return c.Phase == Arriving || c.Phase == Protected }

// CopyPath returns a path in the directory of a copy.
func (s Store) CopyPath(c Copy, elem ...string) string {
	return s.Path("copies", c.Key, filepath.Join(elem...))
}

// Overlay returns the directories of the root file system into which a container is restored. The parent of upper and work may
// become a file system of its own; see package inodes.
func (s Store) Overlay(c Copy, container string) (root, upper, work string) {
	dir := s.CopyPath(c, "containers", container)
	return filepath.Join(dir, "rootfs"), filepath.Join(dir, "layer", "upper"), filepath.Join(dir, "layer", "work")
}

// DisturbedFile returns the file that the wrapper creates when the kubelet tries to stop a pod that is arriving.
func (s Store) DisturbedFile(c Copy) string { return s.CopyPath(c, "disturbed") }

// SaveCopy durably records a copy.
func (s Store) SaveCopy(c Copy) error { return writeJSON(s.CopyPath(c, "copy.json"), c) }

// Copy returns the copy with a key.
func (s Store) Copy(key string) (Copy, error) {
	if err := CheckNames(key); err != nil {
		return Copy{}, err
	}
	c, err := ReadJSON[Copy](s.Path("copies", key, "copy.json"))
	if err == nil && (c.Key != key || !slices.Contains([]Phase{Arriving, Running, Protected, Left}, c.Phase)) {
		return Copy{}, fmt.Errorf("the record in %s is damaged", s.Path("copies", key))
	}
	return c, err
}

// CopyOf returns the copy that a Pod object is, or the zero Copy.
func (s Store) CopyOf(pod string) (Copy, error) {
	key, err := os.Readlink(s.Path("pods", pod, "copy"))
	if Missing(err) {
		return Copy{}, nil
	}
	if err != nil {
		return Copy{}, err
	}
	c, err := s.Copy(key)
	if Missing(err) {
		return Copy{Key: key, Phase: Left}, nil
	}
	return c, err
}

// PodOf returns the UID of a copy's Pod object, or "" if the kubelet has not begun to start one.
func (s Store) PodOf(c Copy) string {
	pod, _ := os.Readlink(s.CopyPath(c, "pod"))
	return pod
}

// Bind makes a Pod object the one of a copy. It fails with [fs.ErrExist] if either has another already.
func (s Store) Bind(c Copy, pod string) error {
	if err := Link(s.CopyPath(c, "pod"), pod); err != nil {
		return err
	}
	return Link(s.Path("pods", pod, "copy"), c.Key)
}

// Expected returns the arriving copy that a Pod object is, or that waits for an object of that name. It skips damaged records, so
// that those keep no other pod from starting.
func (s Store) Expected(namespace, name, pod string) (Copy, bool) {
	keys, _ := s.List("copies")
	for _, key := range keys {
		c, err := s.Copy(key)
		if err != nil || c.Phase != Arriving || c.Namespace != namespace || c.Name != name {
			continue
		}
		if bound := s.PodOf(c); bound == "" || bound == pod {
			return c, true
		}
	}
	return Copy{}, false
}

// Redirect returns the container's binds, with the sources of the volumes that the pod has brought. The sources for a subPath
// exist only after [Store.BindSubPaths].
func (s Store) Redirect(c Copy, container Container) map[string]string {
	binds, kubeletDir := maps.Clone(container.Binds), container.KubeletDir()
	for destination, source := range binds { // this finds the emptyDirs of an ephemeral container too
		for _, v := range c.Volumes {
			if v.Received && source == v.KubeletPath(kubeletDir) {
				binds[destination] = v.Dir
			}
		}
	}
	member, _ := c.Member(container.Name)
	for i, m := range member.Mounts {
		switch v := c.Volume(m.Volume); {
		case binds[m.Destination] == "":
		case c.stages(m):
			binds[m.Destination] = s.subPath(c, member, i)
		case v.Received:
			binds[m.Destination] = v.Dir
		}
	}
	return binds
}

// stages reports whether a mount is of a subPath that the kubelet has resolved before the volume's files were there.
func (c Copy) stages(m Mount) bool {
	v := c.Volume(m.Volume)
	return m.SubPath != "" && (v.Received || v.Kind == Memory && c.Move != "")
}

func (s Store) subPath(c Copy, m Member, index int) string {
	return s.CopyPath(c, "containers", m.Name, "subpaths", strconv.Itoa(index))
}

// BindSubPaths mounts the sources that [Store.Redirect] names for a subPath.
func (s Store) BindSubPaths(c Copy, container Container, bind func(runc.SubPath) error) error {
	member, _ := c.Member(container.Name)
	for i, m := range member.Mounts {
		if !c.stages(m) {
			continue
		}
		if err := bind(c.subPathAt(container, i, m, s.subPath(c, member, i))); err != nil {
			return fmt.Errorf("path %s of volume %s: %w", m.SubPath, m.Volume, err)
		}
	}
	return nil
}

// SubPaths returns the subPath mounts of a running container, except those of projected volumes.
func (c Copy) SubPaths(container Container) (all []runc.SubPath) {
	member, _ := c.Member(container.Name)
	for i, m := range member.Mounts {
		if at := container.Binds[m.Destination]; at != "" && m.SubPath != "" && c.Volume(m.Volume).Kind != Projected {
			all = append(all, c.subPathAt(container, i, m, at))
		}
	}
	return all
}

func (c Copy) subPathAt(container Container, index int, m Mount, at string) runc.SubPath {
	s := runc.SubPath{Container: container.Name, Index: index, Point: m.Destination, Name: m.SubPath, At: at}
	if v := c.Volume(m.Volume); v.Kind != "" {
		s.Dir = v.Path(container.KubeletDir())
	}
	return s
}
