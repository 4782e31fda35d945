package pod

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/internal/manifest/schema"
	"github.com/drover-mesh/drover/internal/yamlfile"
	"github.com/drover-mesh/drover/state"
)

// maxManifest limits the size of a manifest in bytes. Kubernetes itself stores at most 1.5 MiB per object.
const maxManifest = 1 << 20

// maxGrace is about 68 years, in seconds.
const maxGrace = 1 << 31

// Manifest is a validated Kubernetes v1 Pod, without the fields that drover ignores.
type Manifest struct {
	pod corev1.Pod
}

// ParseManifest decodes a v1 Pod from YAML or JSON. It rejects fields that Kubernetes does not know, fields that drover
// does not support yet, and values that cannot work. The error is a *ManifestError that lists all of them.
func ParseManifest(data []byte) (*Manifest, error) {
	return ParseManifestAt(data, state.MaxFeatureLevel)
}

// ParseManifestAt is ParseManifest for a new pod in a mesh of that feature level. It drops what older agents would ignore.
func ParseManifestAt(data []byte, level state.FeatureLevel) (*Manifest, error) {
	if len(data) > maxManifest {
		return nil, problem("", "the manifest has %d bytes; the limit is %d", len(data), maxManifest)
	}
	documents, err := yamlfile.Parse("manifest", data, maxManifest)
	switch {
	case err != nil:
		return nil, problem("", "%s", err)
	case len(documents) == 0:
		return nil, problem("", "the manifest is empty")
	case len(documents) > 1:
		return nil, problem("", "expected one Pod, but found several documents")
	}
	switch version, kind := documents[0].Text("apiVersion"), documents[0].Text("kind"); {
	case kind == "":
		return nil, problem("", "a Pod is expected, a mapping with apiVersion, kind, metadata and spec")
	case version != "v1" || kind != "Pod":
		return nil, problem("", "apiVersion v1 and kind Pod are expected, not %.64s %.64s", version, kind)
	}
	var found ManifestError
	decoded := schema.DecodeAt(documents[0], level)
	for _, p := range decoded.Problems {
		found.Problems = append(found.Problems, Problem(p))
	}
	pod, ok := decoded.Object.(*corev1.Pod)
	if !ok {
		return nil, &found
	}
	m := &Manifest{pod: *pod}
	if found.validate(m); len(found.Problems) > 0 {
		return nil, &found
	}
	return m, nil
}

// ManifestError lists all problems of a manifest.
type ManifestError struct {
	Problems []Problem
}

// Problem is one error in a manifest.
type Problem struct {
	Field  string // path of the field, such as spec.containers[0].image, or "" for the whole document
	Reason string
}

func (p Problem) String() string {
	if p.Field == "" {
		return p.Reason
	}
	return p.Field + ": " + p.Reason
}

func (e *ManifestError) Error() string {
	lines := make([]string, len(e.Problems))
	for i, p := range e.Problems {
		lines[i] = p.String()
	}
	return "the pod's manifest can't be used: " + strings.Join(lines, "; ")
}

func (e *ManifestError) add(field, format string, args ...any) {
	if len(e.Problems) < schema.MaxProblems {
		e.Problems = append(e.Problems, Problem{Field: field, Reason: fmt.Sprintf(format, args...)})
	}
}

func problem(field, format string, args ...any) error {
	e := &ManifestError{}
	e.add(field, format, args...)
	return e
}

// Name returns the pod's name in the mesh, which includes any namespace but the default.
func (m *Manifest) Name() string { return m.qualified(m.pod.Name) }

// NodeName returns the node that the manifest requests, or "".
func (m *Manifest) NodeName() string { return m.pod.Spec.NodeName }

// Hostname returns the pod's host name: the manifest's hostname, or else the pod's name.
func (m *Manifest) Hostname() string {
	if m.pod.Spec.Hostname != "" {
		return m.pod.Spec.Hostname
	}
	return podconfig.Hostname(m.pod.Name)
}

// RestartPolicy returns Always, OnFailure or Never. The default is Always, as in Kubernetes.
func (m *Manifest) RestartPolicy() string {
	if m.pod.Spec.RestartPolicy == "" {
		return string(corev1.RestartPolicyAlways)
	}
	return string(m.pod.Spec.RestartPolicy)
}

// GracePeriod returns the time between SIGTERM and SIGKILL. The default is 30 s, as in Kubernetes.
func (m *Manifest) GracePeriod() time.Duration {
	if grace := m.pod.Spec.TerminationGracePeriodSeconds; grace != nil {
		return time.Duration(min(*grace, maxGrace)) * time.Second
	}
	return corev1.DefaultTerminationGracePeriodSeconds * time.Second
}

// MarshalJSON encodes the manifest as a v1 Pod.
func (m *Manifest) MarshalJSON() ([]byte, error) { return json.Marshal(&m.pod) }

// UnmarshalJSON decodes the output of MarshalJSON. It does not validate again: the manifest was already accepted,
// perhaps by an agent of another version.
func (m *Manifest) UnmarshalJSON(data []byte) error {
	var pod corev1.Pod
	if err := json.Unmarshal(data, &pod); err != nil {
		return fmt.Errorf("reading a manifest: %w", err)
	}
	m.pod = pod
	return nil
}

// Wanted is a container as the manifest specifies it.
type Wanted struct {
	Name       string
	Init       bool   // an init container: runs to completion before the others
	Image      string // as written in the manifest
	PullPolicy string // Always, IfNotPresent, Never, or "" for the default
}

// Containers returns the pod's containers, init containers first.
func (m *Manifest) Containers() []Wanted {
	var all []Wanted
	for i, list := range [][]corev1.Container{m.pod.Spec.InitContainers, m.pod.Spec.Containers} {
		for _, c := range list {
			all = append(all, Wanted{Name: c.Name, Init: i == 0, Image: c.Image, PullPolicy: string(c.ImagePullPolicy)})
		}
	}
	return all
}

// container returns the container with that name, or nil.
func (m *Manifest) container(name string) *corev1.Container {
	for _, list := range [][]corev1.Container{m.pod.Spec.InitContainers, m.pod.Spec.Containers} {
		for i := range list {
			if list[i].Name == name {
				return &list[i]
			}
		}
	}
	return nil
}
