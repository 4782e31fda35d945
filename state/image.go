package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/state/internal/table"
)

// maxImageKey allows for the longest repository and tag of the distribution specification, and an architecture.
const maxImageKey = 512

// A Build is what a name of an image means on the nodes of one architecture. The log orders the builds of a name, so no clock does.
type Build struct {
	// Name is fully qualified, and has a tag.
	Name string `json:"name"`
	Arch string `json:"arch"`
	// Digest identifies the image. It is "" if only Manifest is known, because a node of another architecture has pulled that.
	Digest Digest `json:"digest,omitempty"`
	// Manifest is what the name resolved to in a registry or a layout, or "".
	Manifest Digest `json:"manifest,omitempty"`
	// Node is where it was loaded, pulled or tagged.
	Node string `json:"node"`
}

func (b Build) key() string { return b.Name + " " + b.Arch }

// Build returns the build that new pods get for a name.
func (v View) Build(name, arch string) (Build, bool) {
	return table.Get(v.t.builds, Build{Name: name, Arch: arch}.key())
}

// Builds returns the builds of a name, sorted by architecture.
func (v View) Builds(name string) (all []Build) {
	prefix := Build{Name: name}.key()
	for key := range table.KeysFrom(v.t.builds, prefix) {
		if !strings.HasPrefix(key, prefix) {
			break
		}
		all = append(all, table.At(v.t.builds, key))
	}
	return all
}

// Architectures returns those of the nodes that get their pods' images from the mesh, sorted.
func (v View) Architectures() (all []string) {
	for _, n := range v.Nodes() {
		if n.Arch != "" && n.Kubernetes == nil && !slices.Contains(all, n.Arch) {
			all = append(all, n.Arch)
		}
	}
	slices.Sort(all)
	return all
}

func (m *Machine) putBuild(b Build) { table.Put(&m.t.builds, b.key(), b) }

// NameImage records the build of a name. Other architectures follow it to the new manifest if they shared the old one.
type NameImage struct {
	Build Build `json:"build"`
	// IfUnset keeps the build that the name has, if any.
	IfUnset bool `json:"ifUnset,omitempty"`
}

// Kind implements [Command].
func (NameImage) Kind() Kind { return KindNameImage }

func (NameImage) requires() (FeatureLevel, string) {
	return LevelWorkloads, "naming an image on all nodes"
}

func (c NameImage) apply(m *Machine) Result {
	b := c.Build
	if key := b.key(); b.Name == "" || strings.Count(key, " ") != 1 || clip(key, maxImageKey) != key {
		return refused("%.80q is not a name of an image and an architecture", key)
	}
	if err := cmp.Or(b.Digest.Validate(), cmp.Or(b.Manifest, b.Digest).Validate()); err != nil {
		return refused("image %s: %v", b.Name, err)
	}
	if reason := checkName("name of the node", b.Node); reason != "" {
		return refused("%s", reason)
	}
	old, named := m.View().Build(b.Name, b.Arch)
	if named && c.IfUnset {
		return Result{OK: true}
	}
	if old.Manifest != "" && b.Manifest != "" && old.Manifest != b.Manifest {
		for _, other := range m.View().Builds(b.Name) {
			if other.Manifest == old.Manifest {
				m.putBuild(Build{Name: b.Name, Arch: other.Arch, Manifest: b.Manifest, Node: b.Node})
			}
		}
	}
	m.putBuild(b)
	return Result{OK: true}
}

// ForgetImage removes the record of a build that no node has. It does nothing if the name has another build by now.
type ForgetImage struct {
	Build Build `json:"build"`
}

// Kind implements [Command].
func (ForgetImage) Kind() Kind { return KindForgetImage }

func (ForgetImage) requires() (FeatureLevel, string) { return NameImage{}.requires() }

func (c ForgetImage) apply(m *Machine) Result {
	if b, ok := table.Get(m.t.builds, c.Build.key()); ok && b == c.Build {
		table.Remove(&m.t.builds, b.key())
	}
	return Result{OK: true}
}
