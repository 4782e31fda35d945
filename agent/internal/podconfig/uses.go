package podconfig

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
)

// Ref names a ConfigMap or a Secret in a pod's namespace.
type Ref struct {
	Kind state.ObjectKind
	Name string
}

func (r Ref) String() string { return string(r.Kind) + " " + r.Name }

// Use is one place where a pod refers to an object.
type Use struct {
	Ref
	Keys     []string // none means all
	Optional bool     // the object and the keys may be missing
}

func use(kind state.ObjectKind, name string, optional *bool, items ...corev1.KeyToPath) Use {
	u := Use{Ref: Ref{kind, name}, Optional: optional != nil && *optional}
	for _, item := range items {
		u.Keys = append(u.Keys, item.Key)
	}
	return u
}

// Uses lists what the variables and mounted volumes of a pod refer to. Image pull secrets are not among them: the pod never
// sees those, and does not wait for them.
func Uses(spec *corev1.PodSpec) (all []Use) {
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		for _, from := range c.EnvFrom {
			all = append(all, envFromUse(from))
		}
		for _, v := range c.Env {
			all = append(all, envUse(v.ValueFrom))
		}
	}
	for _, v := range Volumes(spec) {
		for _, source := range v.Sources {
			u, _ := sourceUse(source)
			all = append(all, u)
		}
	}
	return slices.DeleteFunc(all, func(u Use) bool { return u.Kind == "" })
}

// UsesAtStart lists those of the [Uses] that a running container never sees change: variables, and volumes that it mounts with a subPath.
func UsesAtStart(spec *corev1.PodSpec) []Use {
	spec = spec.DeepCopy()
	spec.InitContainers = slices.DeleteFunc(spec.InitContainers, func(c corev1.Container) bool { return c.RestartPolicy == nil })
	for _, list := range [][]corev1.Container{spec.InitContainers, spec.Containers} {
		for i := range list {
			list[i].VolumeMounts = slices.DeleteFunc(list[i].VolumeMounts, func(m corev1.VolumeMount) bool { return m.SubPath+m.SubPathExpr == "" })
		}
	}
	return Uses(spec)
}

func envFromUse(from corev1.EnvFromSource) Use {
	if r := from.SecretRef; r != nil {
		return use(state.ObjectSecret, r.Name, r.Optional)
	}
	if r := from.ConfigMapRef; r != nil {
		return use(state.ObjectConfigMap, r.Name, r.Optional)
	}
	return Use{}
}

func envUse(from *corev1.EnvVarSource) Use {
	if from == nil {
		return Use{}
	}
	if r := from.SecretKeyRef; r != nil {
		return use(state.ObjectSecret, r.Name, r.Optional, corev1.KeyToPath{Key: r.Key})
	}
	if r := from.ConfigMapKeyRef; r != nil {
		return use(state.ObjectConfigMap, r.Name, r.Optional, corev1.KeyToPath{Key: r.Key})
	}
	return Use{}
}

func sourceUse(source corev1.VolumeProjection) (Use, []corev1.KeyToPath) {
	if r := source.Secret; r != nil {
		return use(state.ObjectSecret, r.Name, r.Optional, r.Items...), r.Items
	}
	if r := source.ConfigMap; r != nil {
		return use(state.ObjectConfigMap, r.Name, r.Optional, r.Items...), r.Items
	}
	return Use{}, nil
}

// Decode reads the manifest of a pod that the mesh has accepted. The result has a namespace.
func Decode(manifest []byte) (*corev1.Pod, error) {
	var p corev1.Pod
	if err := json.Unmarshal(manifest, &p); err != nil {
		return nil, fmt.Errorf("reading the pod's manifest: %w", err)
	}
	p.Namespace = cmp.Or(p.Namespace, corev1.NamespaceDefault)
	return &p, nil
}

// Missing returns an error that names the first object or key that a pod needs and the mesh lacks.
func Missing(v state.View, manifest []byte) error {
	p, err := Decode(manifest)
	if err == nil {
		_, err = stored(v, p, nil)
	}
	return err
}
