package pod

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
)

// keyed matches a field path that selects one label or annotation.
var keyed = regexp.MustCompile(`^metadata\.(labels|annotations)\['([^']+)'\]$`)

// Field paths that only a volume may use.
const (
	allLabels      = "metadata.labels"
	allAnnotations = "metadata.annotations"
)

// namesNode reports whether a variable describes the node. It keeps its value in a move, until its container restarts.
func namesNode(v corev1.EnvVar) bool {
	return v.ValueFrom != nil && v.ValueFrom.FieldRef != nil &&
		slices.Contains([]string{"spec.nodeName", "status.hostIP", "status.hostIPs"}, v.ValueFrom.FieldRef.FieldPath)
}

// known returns the pod's inputs, or else the part of them that its manifest has.
func (s Spec) known() *podconfig.Inputs {
	return cmp.Or(s.inputs, &podconfig.Inputs{Labels: s.Manifest.pod.Labels, Annotations: s.Manifest.pod.Annotations})
}

// downwardFile returns the contents of a file of a downward API volume.
func (s Spec) downwardFile(item corev1.DownwardAPIVolumeFile) string {
	return s.downward(nil, &corev1.EnvVarSource{FieldRef: item.FieldRef, ResourceFieldRef: item.ResourceFieldRef})
}

// formatMap writes labels or annotations as Kubernetes does: one key="value" a line.
func formatMap(all map[string]string) string {
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(all)) {
		lines = append(lines, fmt.Sprintf("%s=%q", key, all[key]))
	}
	return strings.Join(lines, "\n")
}

// downward resolves an environment variable from the downward API. The source has already been validated.
func (s Spec) downward(c *corev1.Container, from *corev1.EnvVarSource) string {
	if ref := from.ResourceFieldRef; ref != nil {
		quantity, _ := s.Manifest.resourceOf(c, ref)
		return strconv.FormatInt(divide(quantity, ref.Divisor), 10)
	}
	if from.FieldRef == nil {
		return ""
	}
	meta, in := &s.Manifest.pod.ObjectMeta, s.known()
	if match := keyed.FindStringSubmatch(from.FieldRef.FieldPath); match != nil {
		if match[1] == "labels" {
			return in.Labels[match[2]]
		}
		return in.Annotations[match[2]]
	}
	switch from.FieldRef.FieldPath {
	case "metadata.name":
		return meta.Name
	case "metadata.namespace":
		return cmp.Or(meta.Namespace, corev1.NamespaceDefault)
	case "metadata.uid":
		return s.UID
	case allLabels:
		return formatMap(in.Labels)
	case allAnnotations:
		return formatMap(in.Annotations)
	case "spec.nodeName":
		return in.Node
	case "status.hostIP", "status.hostIPs":
		return in.HostIP
	case "status.podIPs":
		return strings.Join(s.addresses(), ",")
	}
	return s.Address.String() // status.podIP
}

// resourceOf returns a limit or request that the manifest sets. An unset one would be the node's capacity, which
// changes when the pod moves.
func (m *Manifest) resourceOf(c *corev1.Container, ref *corev1.ResourceFieldSelector) (q resource.Quantity, ok bool) {
	if ref.ContainerName != "" {
		c = m.container(ref.ContainerName)
	}
	if c == nil {
		return q, false
	}
	limits, requests := c.Resources.Limits, c.Resources.Requests
	switch ref.Resource {
	case "limits.cpu":
		q, ok = limits[corev1.ResourceCPU]
	case "limits.memory":
		q, ok = limits[corev1.ResourceMemory]
	case "requests.cpu":
		if q, ok = requests[corev1.ResourceCPU]; !ok {
			q, ok = limits[corev1.ResourceCPU]
		}
	case "requests.memory":
		if q, ok = requests[corev1.ResourceMemory]; !ok {
			q, ok = limits[corev1.ResourceMemory]
		}
	}
	return q, ok
}

// divide rounds up, as Kubernetes does. It counts in thousandths if the divisor is less than one.
func divide(q, by resource.Quantity) int64 {
	if by.IsZero() {
		by = resource.MustParse("1")
	}
	if by.MilliValue() < 1000 {
		return ceil(q.MilliValue(), by.MilliValue())
	}
	return ceil(q.Value(), by.Value())
}

func ceil(a, b int64) int64 { return (a + b - 1) / b }

func (e *ManifestError) validateEnv(at string, m *Manifest, c *corev1.Container, v *corev1.EnvVar) {
	e.check(at+".name", validation.IsRelaxedEnvVarName(v.Name))
	from := v.ValueFrom
	if from == nil {
		return
	}
	if v.Value != "" {
		e.add(at, "value and valueFrom are mutually exclusive")
	}
	if ref := from.FieldRef; ref != nil {
		e.validateFieldRef(at+".valueFrom.fieldRef", ref)
	}
	if ref := from.ResourceFieldRef; ref != nil {
		e.validateResourceRef(at+".valueFrom.resourceFieldRef", m, c, ref)
	}
	e.validateKeyRefs(at+".valueFrom", from)
}

func (e *ManifestError) validateResourceRef(at string, m *Manifest, c *corev1.Container, ref *corev1.ResourceFieldSelector) {
	if _, ok := m.resourceOf(c, ref); !ok {
		e.add(at+".resource", "%q is not set for that container: limits.cpu, limits.memory, requests.cpu and requests.memory are supported, "+
			"and must be set, since the default would change when the pod moves", ref.Resource)
	}
	if ref.Divisor.Sign() < 0 || !ref.Divisor.IsZero() && ref.Divisor.MilliValue() == 0 {
		e.add(at+".divisor", "%s is not a valid divisor", ref.Divisor.String())
	}
	e.checkMax(at+".divisor", corev1.ResourceMemory, ref.Divisor)
}

func (e *ManifestError) validateFieldRef(at string, ref *corev1.ObjectFieldSelector) {
	if ref.APIVersion != "" && ref.APIVersion != "v1" {
		e.add(at+".apiVersion", "%q is not v1", ref.APIVersion)
	}
	if keyed.MatchString(ref.FieldPath) {
		return
	}
	switch ref.FieldPath {
	case "metadata.name", "metadata.namespace", "metadata.uid", "status.podIP", "status.podIPs", "spec.nodeName", "status.hostIP", "status.hostIPs":
	case "spec.serviceAccountName":
		e.add(at+".fieldPath", "%s is not supported: %s", ref.FieldPath, noAccounts)
	default:
		e.add(at+".fieldPath", "%s", fmt.Sprintf("%q is not supported; use one of: metadata.name, metadata.namespace, metadata.uid, "+
			"metadata.labels['KEY'], metadata.annotations['KEY'], status.podIP, status.podIPs, spec.nodeName, status.hostIP, status.hostIPs", ref.FieldPath))
	}
}
