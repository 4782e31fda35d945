package pod

import (
	"fmt"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
)

// maxItemPath limits the path of a file in a projected volume, in bytes.
const maxItemPath = 255

func leavesDir(name string) bool {
	return path.IsAbs(name) || slices.Contains(strings.Split(name, "/"), "..")
}

// exactlyOne reports a field that has none or several of its alternatives.
func (e *ManifestError) exactlyOne(at, names string, set ...bool) {
	if i := slices.Index(set, true); i < 0 || slices.Contains(set[i+1:], true) {
		e.add(at, "it needs exactly one of %s", names)
	}
}

func (e *ManifestError) validateKeyRefs(at string, from *corev1.EnvVarSource) {
	if r := from.ConfigMapKeyRef; r != nil {
		e.check(at+".configMapKeyRef.name", validation.IsDNS1123Subdomain(r.Name))
		e.check(at+".configMapKeyRef.key", validation.IsConfigMapKey(r.Key))
	}
	if r := from.SecretKeyRef; r != nil {
		e.check(at+".secretKeyRef.name", validation.IsDNS1123Subdomain(r.Name))
		e.check(at+".secretKeyRef.key", validation.IsConfigMapKey(r.Key))
	}
	if isKeyRef(from) {
		e.exactlyOne(at, "configMapKeyRef, secretKeyRef, fieldRef and resourceFieldRef",
			from.ConfigMapKeyRef != nil, from.SecretKeyRef != nil, from.FieldRef != nil, from.ResourceFieldRef != nil)
	}
}

func (e *ManifestError) validateEnvFrom(at string, from corev1.EnvFromSource) {
	e.exactlyOne(at, "configMapRef and secretRef", from.ConfigMapRef != nil, from.SecretRef != nil)
	if from.Prefix != "" {
		e.check(at+".prefix", validation.IsRelaxedEnvVarName(from.Prefix))
	}
	if r := from.ConfigMapRef; r != nil {
		e.check(at+".configMapRef.name", validation.IsDNS1123Subdomain(r.Name))
	}
	if r := from.SecretRef; r != nil {
		e.check(at+".secretRef.name", validation.IsDNS1123Subdomain(r.Name))
	}
}

// validateProjections checks the pod's configMap, secret, downwardAPI and projected volumes.
func (e *ManifestError) validateProjections(m *Manifest) {
	for i, v := range m.pod.Spec.Volumes {
		projected, paths := podconfig.AsProjected(&v), map[string]bool{}
		if projected == nil {
			continue
		}
		at := fmt.Sprintf("spec.volumes[%d]", i)
		e.exactlyOne(at, "the volume types", v.ConfigMap != nil, v.Secret != nil, v.DownwardAPI != nil, v.Projected != nil,
			v.EmptyDir != nil, v.HostPath != nil, v.PersistentVolumeClaim != nil)
		if projected != v.Projected {
			e.validateMode(e.validateSource(at, "secretName", m, projected.Sources[0], paths)+".defaultMode", projected.DefaultMode)
			continue
		}
		e.validateMode(at+".projected.defaultMode", projected.DefaultMode)
		for j, source := range projected.Sources {
			e.validateSource(fmt.Sprintf("%s.projected.sources[%d]", at, j), "name", m, source, paths)
		}
	}
}

// validateSource checks one source of a volume, and returns its field. nameField is the field that names a Secret.
func (e *ManifestError) validateSource(at, nameField string, m *Manifest, source corev1.VolumeProjection, paths map[string]bool) string {
	c, s, d := source.ConfigMap, source.Secret, source.DownwardAPI
	var items []corev1.KeyToPath
	if c != nil || s != nil {
		e.exactlyOne(at, "configMap, secret and downwardAPI", c != nil, s != nil, d != nil)
	}
	switch {
	case c != nil:
		at, items = at+".configMap", c.Items
		e.check(at+".name", validation.IsDNS1123Subdomain(c.Name))
	case s != nil:
		at, items = at+".secret", s.Items
		e.check(at+"."+nameField, validation.IsDNS1123Subdomain(s.Name))
	case d != nil:
		at += ".downwardAPI"
		for i, item := range d.Items {
			field := fmt.Sprintf("%s.items[%d]", at, i)
			e.validateFile(field, item.Path, item.Mode, paths)
			e.validateDownwardFile(field, m, item)
		}
	}
	for i, item := range items {
		field := fmt.Sprintf("%s.items[%d]", at, i)
		e.check(field+".key", validation.IsConfigMapKey(item.Key))
		e.validateFile(field, item.Path, item.Mode, paths)
	}
	return at
}

func (e *ManifestError) validateDownwardFile(at string, m *Manifest, item corev1.DownwardAPIVolumeFile) {
	e.exactlyOne(at, "fieldRef and resourceFieldRef", item.FieldRef != nil, item.ResourceFieldRef != nil)
	if ref := item.FieldRef; ref != nil && ref.FieldPath != allLabels && ref.FieldPath != allAnnotations {
		e.validateFieldRef(at+".fieldRef", ref)
	}
	if ref := item.ResourceFieldRef; ref != nil && ref.ContainerName == "" {
		e.add(at+".resourceFieldRef.containerName", "required")
	} else if ref != nil {
		e.validateResourceRef(at+".resourceFieldRef", m, nil, ref)
	}
}

func (e *ManifestError) validateFile(at, name string, mode *int32, paths map[string]bool) {
	clean := path.Clean(name)
	if leavesDir(name) || clean == "." || strings.HasPrefix(clean, "..") || len(name) > maxItemPath || strings.Contains(name, "\x00") {
		e.add(at+".path", "%.80q is not a relative path without .. of at most %d bytes", name, maxItemPath)
	}
	e.unique(at+".path", clean, paths)
	e.validateMode(at+".mode", mode)
}

func (e *ManifestError) validateMode(at string, mode *int32) {
	if mode != nil && (*mode < 0 || *mode > 0o777) {
		e.add(at, "%d is not between 0 and 0777; an octal number needs its leading 0", *mode)
	}
}
