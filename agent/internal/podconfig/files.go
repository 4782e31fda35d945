package podconfig

import (
	"cmp"
	"fmt"
	"io/fs"
	"iter"
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// AsProjected returns a configMap, secret, downwardAPI or projected volume in the form of the last. It returns nil for others.
func AsProjected(v *corev1.Volume) *corev1.ProjectedVolumeSource {
	var source corev1.VolumeProjection
	var mode *int32
	switch c, s, d := v.ConfigMap, v.Secret, v.DownwardAPI; {
	case c != nil:
		mode, source.ConfigMap = c.DefaultMode, &corev1.ConfigMapProjection{LocalObjectReference: c.LocalObjectReference, Items: c.Items, Optional: c.Optional}
	case s != nil:
		mode, source.Secret = s.DefaultMode, &corev1.SecretProjection{Items: s.Items, Optional: s.Optional}
		source.Secret.Name = s.SecretName
	case d != nil:
		mode, source.DownwardAPI = d.DefaultMode, &corev1.DownwardAPIProjection{Items: d.Items}
	default:
		return v.Projected
	}
	return &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{source}, DefaultMode: mode}
}

// Volume is a volume whose files come from a pod's inputs.
type Volume struct {
	Name string
	*corev1.ProjectedVolumeSource
}

// Volumes returns those that a container mounts. As in Kubernetes, a pod does not wait for the others.
func Volumes(spec *corev1.PodSpec) (all []Volume) {
	mounted := map[string]bool{}
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		for _, m := range c.VolumeMounts {
			mounted[m.Name] = true
		}
	}
	for _, v := range spec.Volumes {
		if source := AsProjected(&v); source != nil && mounted[v.Name] {
			all = append(all, Volume{v.Name, source})
		}
	}
	return all
}

// Tree is the contents of a volume.
type Tree struct {
	files map[string]file // by path
	group int             // the pod's fsGroup, or -1
}

type file struct {
	data []byte
	mode fs.FileMode
}

// Downward returns the contents of a downward API file.
type Downward func(corev1.DownwardAPIVolumeFile) string

// Trees returns the contents of a pod's [Volumes], by name. Of two sources with the same path, the later wins.
func (in Inputs) Trees(spec *corev1.PodSpec, downward Downward) (map[string]Tree, error) {
	group, groupBits := -1, fs.FileMode(0)
	if c := spec.SecurityContext; c != nil && c.FSGroup != nil {
		group, groupBits = int(*c.FSGroup), 0o440
	}
	trees, size, count := map[string]Tree{}, 0, 0
	for _, v := range Volumes(spec) {
		trees[v.Name] = Tree{files: map[string]file{}, group: group}
		for _, source := range v.Sources {
			for item, data := range in.items(source, downward) {
				if size, count = size+len(data), count+1; size > maxBytes || count > maxFiles {
					return nil, fmt.Errorf("the pod's ConfigMap, Secret and projected volumes exceed %d MiB or %d files", maxBytes>>20, maxFiles)
				}
				mode := *cmp.Or(item.Mode, v.DefaultMode, new(corev1.ProjectedVolumeSourceDefaultMode))
				trees[v.Name].files[path.Clean(item.Path)] = file{data, fs.FileMode(mode).Perm() | groupBits}
			}
		}
	}
	return trees, nil
}

// items yields the files of one source with their contents.
func (in Inputs) items(source corev1.VolumeProjection, downward Downward) iter.Seq2[corev1.KeyToPath, []byte] {
	return func(yield func(corev1.KeyToPath, []byte) bool) {
		for _, item := range cmp.Or(source.DownwardAPI, &corev1.DownwardAPIProjection{}).Items {
			if !yield(corev1.KeyToPath{Path: item.Path, Mode: item.Mode}, []byte(downward(item))) {
				return
			}
		}
		u, items := sourceUse(source)
		values := in.Objects[u.String()].Data
		if len(items) == 0 {
			for key := range values {
				items = append(items, corev1.KeyToPath{Key: key, Path: key})
			}
		}
		for _, item := range items {
			if data, ok := values[item.Key]; ok && !yield(item, data) {
				return
			}
		}
	}
}
